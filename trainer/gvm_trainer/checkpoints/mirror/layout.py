"""Which files of a run directory are mirrored, and what a listing of the mirror says."""

import re
from collections.abc import Iterable
from pathlib import Path

from gvm_runs.disk.checksums import SUMS

OWNER = ".owner"
"""A file with a random ID. Only a run whose directory has the same ID as the mirror may write to it."""
HEARTBEAT = ".heartbeat"
"""Changes with every upload until there is a checkpoint, and so shows another job that this one is running."""

_RECORD = re.compile(
    r"job\.yaml|metrics\.jsonl|(history|inputs|latest_samples|services)\.json|[^./][^/]*-id"
    r"|training_prompts\.bin|training_rows\.npz"
    r"|(plans|samples|evaluations|tensorboard)(/[^./][^/]*)+"
)
_COMPLETE = re.compile(rf"checkpoints/iteration-([0-9]{{6}})/{SUMS}")
_CHECKPOINT_FILE = re.compile(r"checkpoints/iteration-([0-9]{6})/.+")


def is_owner(run_dir: Path, owner: str) -> bool:
    """Whether a run directory knows the ID that the mirror has."""
    file = run_dir / OWNER
    return file.exists() and owner in file.read_text(errors="replace").split()


def is_record(key: str) -> bool:
    """Whether a file is one of the run's records. Logs are not, and the allocator's state is in the checkpoints."""
    return _RECORD.fullmatch(key) is not None


def records(run_dir: Path) -> dict[str, Path]:
    """The records in a run directory, by key."""
    folders = (run_dir / name for name in ("plans", "samples", "evaluations", "tensorboard"))
    paths = [*run_dir.iterdir(), *(path for folder in folders for path in folder.rglob("*"))]
    by_key = {path.relative_to(run_dir).as_posix(): path for path in paths}
    return {key: path for key, path in sorted(by_key.items()) if is_record(key) and path.is_file()}


def complete_checkpoints(keys: Iterable[str]) -> list[int]:
    """Iterations, ascending, whose checkpoint has its checksums, which are uploaded last and deleted first."""
    return sorted(int(match[1]) for key in keys if (match := _COMPLETE.fullmatch(key)))


def iteration_of(key: str) -> int | None:
    """The iteration of the checkpoint that a file belongs to. None for other files."""
    return int(match[1]) if (match := _CHECKPOINT_FILE.fullmatch(key)) else None
