"""What an export must know about the checkpoints of earlier releases, without needing the learner's packages."""

import json
from pathlib import Path

from gvm_api.spec import JobSpec


def records_commits(checkpoint: Path) -> bool:
    """Whether a missing hub.json means that the run took nothing from the hub."""
    return _format(checkpoint) >= 3


def check_extractable(checkpoint: Path, spec: JobSpec) -> None:
    """Raise ValueError if the optimiser's state would give a wrong adapter."""
    if _format(checkpoint) < 2 and "round_robin_gradients" in str(spec.learner.deepspeed):
        raise ValueError("--format adapter: release 0.2.0 misnamed matrices with round_robin_gradients; use merged")


def _format(checkpoint: Path) -> int:
    """See `gvm_trainer.checkpoints.FORMAT`. 0 if the checkpoint states none."""
    return int(json.loads((checkpoint / "loop.json").read_bytes()).get("format", 0))
