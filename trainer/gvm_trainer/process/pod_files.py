"""What a learner leaves behind for when its pod is gone: its output, and its final figures."""

import logging
import os
import socket
import subprocess
import sys
from pathlib import Path

from gvm_api import env
from gvm_api.load import one_line
from gvm_api.progress import Progress

logger = logging.getLogger(__name__)

_LONGEST_TEXT = 300  # characters: the kubelet keeps 4096 bytes, and less if the pod has many containers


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


def leave_result(last: Progress) -> None:
    """Make the last report the final message, from which the operator reads it even if the allocator is gone."""
    texts = {name: one_line(getattr(last, name), _LONGEST_TEXT) for name in ("message", "unjudged_message")}
    findings = tuple(finding.model_copy(update={"example": ""}) for finding in last.findings)
    shortened = last.model_copy(update={**texts, "findings": findings})
    short = shortened.model_dump_json(exclude_defaults=True, exclude={"troubles"})
    path = Path(os.environ.get(env.TERMINATION_LOG) or os.devnull)
    try:
        path.write_text(f"{env.SUCCEEDED}{short}", encoding="utf-8")
    except OSError as error:
        logger.warning("%s cannot be written: %s", path, error)
