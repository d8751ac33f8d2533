"""Writes files of a run directory to standard output, as a tar archive that ends with a list of them.

`job_files` runs this source in a pod of any release, so it only uses the standard library. The list proves that the
archive is complete, because kubectl may end a stream early without an error.

Arguments: `send`, `find` (only the list) or `free` (the volume's free bytes, as the size of `.`), the run
directory, and paths in it.
"""

import io
import json
import os
import shutil
import sys
import tarfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

LIST = ".files.json"
"""The last entry: the size of each file by its path."""


def main(action: str, run_dir: str, *paths: str) -> None:
    """Write the archive."""
    root, sizes = Path(run_dir), {}
    with tarfile.open(fileobj=sys.stdout.buffer, mode="w|", bufsize=2**16) as archive:
        files = dict.fromkeys(file for requested in paths for file in _files(root / requested))
        for path in files:
            with suppress(FileNotFoundError), path.open("rb") as file:  # a resumed run removes some samples
                entry = _entry(str(path.relative_to(root)), os.fstat(file.fileno()).st_size)
                sizes[entry.name] = entry.size
                if action == "send":
                    archive.addfile(entry, file)
        if gone := [path for path in files if root / "checkpoints" in path.parents and not path.exists()]:
            sys.exit(f"the job has removed {gone[0].relative_to(root)} meanwhile; copy a newer checkpoint")
        if action == "free":
            sizes["."] = shutil.disk_usage(root).free
        text = json.dumps(sizes).encode()
        archive.addfile(_entry(LIST, len(text)), io.BytesIO(text))


def _files(path: Path) -> Iterator[Path]:
    """Hidden files and folders are still being written."""
    if path.is_file():
        yield path
    elif path.is_dir():
        with suppress(FileNotFoundError):
            yield from (file for child in sorted(path.iterdir()) if child.name[0] != "." for file in _files(child))


def _entry(name: str, size: int) -> tarfile.TarInfo:
    entry = tarfile.TarInfo(name)
    entry.size = size
    return entry


if __name__ == "__main__":
    main(*sys.argv[1:])
