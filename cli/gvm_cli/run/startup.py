"""Which step of its start-up a run is in."""

import os
from pathlib import Path

from gvm_api.env import NOT_READY
from gvm_api.progress import Progress

_SYNC = "sending the weights to vLLM"
_TAIL_BYTES = 1024


def startup_step(progress: Progress | None, learner_log: Path, *, is_colocated: bool) -> str:
    """For example: starting, step 2 of 3: waiting for vLLM to load the model."""
    steps = ["loading the model and the prompts", "waiting for vLLM to load the model"]
    if is_colocated:  # the servers load first, and then make room
        steps = ["loading the model into vLLM, then into the learner"]
    if progress is not None and progress.stage == "reading images":
        number, text = 1, f"reading a data set's images, {progress.stage_fraction or 0:.0%}"
    elif progress is not None and progress.max_iterations and (progress.stage or progress.phase != "Starting"):
        number, text = len(steps) + 1, "restoring the checkpoint" if progress.stage == "resuming" else _SYNC
    else:
        number = len(steps) if NOT_READY.encode() in _last_line(learner_log) else 1
        text = steps[number - 1]
    return f"starting, step {number} of {len(steps) + 1}: {text}"


def _last_line(log: Path) -> bytes:
    try:
        with log.open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - _TAIL_BYTES))
            return file.read().rstrip().rpartition(b"\n")[2]
    except FileNotFoundError:
        return b""
