"""The parts of a run that save their state to separate files in a checkpoint."""

import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from gvm_runs.disk.storage import writing


class Part(Protocol):
    """A stateful component that saves its state to a separate file in every checkpoint."""

    def save(self, directory: Path) -> None:
        """Write the file into a checkpoint, unless there is nothing to keep. Called in a thread between iterations."""

    def load(self, directory: Path) -> None:
        """Read the file when the run resumes. A checkpoint may lack it, for example if it had other settings."""


def save_parts(parts: Sequence[Part], directory: Path) -> None:
    """Write the files of all parts."""
    for part in parts:
        part.save(directory)


def copy_parts(parts: Sequence[Part]) -> Callable[[Path], None]:
    """A function that writes the files of all parts as they are now. It keeps them in memory."""
    place, remedy = Path(tempfile.gettempdir(), "parts"), "set TMPDIR to a folder on another disk"
    with writing(place, remedy=remedy), tempfile.TemporaryDirectory() as folder:
        save_parts(parts, Path(folder))
        files = {path.name: path.read_bytes() for path in Path(folder).iterdir()}

    def write(directory: Path) -> None:
        for name, content in files.items():
            (directory / name).write_bytes(content)

    return write
