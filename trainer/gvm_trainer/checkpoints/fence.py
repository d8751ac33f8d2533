"""Ends a learner that has been replaced, so that a run directory never has two writers.

A node that Kubernetes has given up may only be cut off from the API server, and still reach the volume. Each new pod
therefore writes its ID into a file before it loads anything, and a rank that finds another ID there exits.
"""

import os
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

from gvm_api import env

_FILE = "GVM_FENCE_FILE"
_EVERY_SECONDS = 0.5


def take_over(node_rank: int) -> None:
    """Fence off the earlier pod of this rank. Outside a cluster `gvm run` ends earlier learners itself."""
    folder, learner_id = os.environ.get(env.LOG_DIR), os.environ.get(env.LEARNER_ID)
    if not folder or not learner_id:
        return
    path = Path(folder) / f".writer-{node_rank}"
    try:
        path.write_text(learner_id)  # in place, because NFS clients would keep reading a replaced file for a minute
    except OSError as error:  # the run fails with a remedy when it writes its first record
        print(f"an earlier learner cannot be told to stop: {error}", file=sys.stderr)
    else:
        os.environ[_FILE] = str(path)


def exit_when_replaced() -> None:
    """Watch for a successor in the background, in a process that descends from the caller of `take_over`."""
    if path := os.environ.get(_FILE):
        threading.Thread(target=_watch, args=(Path(path), os.environ[env.LEARNER_ID]), daemon=True).start()


def _watch(path: Path, learner_id: str) -> None:
    while True:
        with suppress(OSError):  # says nothing about a successor
            if (writer := path.read_text(errors="replace")) not in ("", learner_id):
                try:
                    print(f"pod {writer} has taken over the run directory, so this learner ends", file=sys.stderr)
                finally:
                    os._exit(1)  # cleaning up would write
        time.sleep(_EVERY_SECONDS)
