"""What a learner leaves behind for when its pod is gone: its output."""

import os
import socket
import subprocess
import sys
from pathlib import Path

from gvm_api import env


def keep_output() -> None:
    """Copy the output of this process, and of those that it becomes or starts, to a file named after the pod."""
    if not (folder := os.environ.get(env.LOG_DIR)):
        return
    try:
        Path(folder).mkdir(parents=True, exist_ok=True)
        # tee goes on writing to the pod's log if the volume is full, and ends when the last writer has.
        command = ["tee", "-a", str(Path(folder) / f"{socket.gethostname()}.log")]
        tee = subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True)
    except OSError as error:
        print(f"no copy of this log is kept in {folder}: {error}", file=sys.stderr)
        return
    assert tee.stdin is not None
    for descriptor in (1, 2):
        os.dup2(tee.stdin.fileno(), descriptor)
