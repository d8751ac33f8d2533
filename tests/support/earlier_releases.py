"""What published releases left behind, as `tests/release/golden.py` recorded it."""

import json
import tarfile
from pathlib import Path

from gvm_runs.disk.checksums import SUMS, write_sums

ROOT = Path(__file__).parents[2]
ARCHIVES = sorted(
    (ROOT / "tests/golden/releases").glob("*.tar.gz"), key=lambda path: [int(n) for n in path.name.split(".")[:3]]
)
"""One per release, oldest first."""
KINDS = sorted((ROOT / "tests/golden/releases/kinds").glob("*.tar.gz"))
"""Runs of other kinds, as VERSION-KIND."""
FIRST, NEWEST = ARCHIVES[0], ARCHIVES[-1]
ADVICE = (
    "raise FORMAT in {module}, write a migration for files of earlier releases, and add a run directory of this one "
    "(make release-golden)"
)
"""What to do when a format has changed."""


def unpack(archive: Path, folder: Path) -> Path:
    """Unpack an archive into `folder`, and return `folder`."""
    with tarfile.open(archive) as packed:
        packed.extractall(folder)
    return folder


def release_of(archive: Path) -> str:
    """The version, as a test's ID."""
    return archive.name.removesuffix(".tar.gz")


def as_written_by_0_12_0(run_dir: Path) -> None:
    """Give a run's checkpoints the format number of that release, and its record in place of the pins."""
    for checkpoint in run_dir.glob("checkpoints/iteration-*"):
        loop, origin = checkpoint / "loop.json", checkpoint / "model/gvm_checkpoint.json"
        loop.write_text(json.dumps(json.loads(loop.read_text()) | {"format": 11}))
        earlier = {"pins": None, "isEarlierRun": False, "conventions": {"believesMarks": True}}
        origin.write_text(json.dumps(json.loads(origin.read_text()) | earlier))
        (checkpoint / SUMS).unlink()
        write_sums(checkpoint, {})
