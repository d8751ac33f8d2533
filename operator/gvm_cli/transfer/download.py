"""Puts a copy of a part of a run directory in its place, whole or not at all."""

import tempfile
from collections.abc import Callable
from pathlib import Path, PurePosixPath

FINAL_MODEL = "checkpoints/final"


def download_whole(path: str, destination: Path, copy: Callable[[str, Path], object]) -> bool:
    """Make `destination` a copy of `path`. Returns False if the run directory has nothing there.

    Args:
        path: a file or folder in the run directory.
        destination: must not exist.
        copy: copies what is at a path of the run directory, if anything, to the same path in a folder.

    Raises:
        FileExistsError: `destination` exists.
        ValueError: `path` leads out of the run directory.
    """
    inside = PurePosixPath(path)
    if inside.is_absolute() or ".." in inside.parts:
        raise ValueError(f"path {path!r} is not in the run directory; give one such as {FINAL_MODEL}")
    if destination.exists():
        raise FileExistsError(f"{destination} exists; remove it, or choose another destination")
    destination.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".download-", dir=destination.parent) as folder:
        run = Path(folder, "run")
        copy(str(inside), run)
        if not (run / inside).exists():
            return False
        (run / inside).rename(destination)
    return True
