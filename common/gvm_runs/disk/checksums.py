"""Detects changed files. A directory keeps its checksums in SHA256SUMS, in the format of sha256sum."""

import hashlib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

SUMS = "SHA256SUMS"
_NUM_THREADS = 8  # a thread hashes about 1 GB a second

Sums = dict[Path, str]
"""Checksums by file."""


def write_sums(directory: Path, known: Sums) -> None:
    """Write the checksums of all files in a directory to SHA256SUMS. Files in `known` are not read."""
    (directory / SUMS).write_text(_calculate_sums_text(directory, known))


def sums_text(directory: Path) -> str:
    """The content of a directory's SHA256SUMS, or what it would be if the directory has none."""
    file = directory / SUMS
    return file.read_text(errors="replace") if file.exists() else _calculate_sums_text(directory, {})


def _calculate_sums_text(directory: Path, known: Sums) -> str:
    sums = known | _sums([path for path in directory.rglob("*") if path.is_file() and path not in known])
    return "".join(f"{sums[path]}  {path.relative_to(directory)}\n" for path in sorted(sums))


def damage(directory: Path, on_progress: Callable[[float], None] = lambda _: None) -> str | None:
    """The problem with a directory: a missing or changed file. None if it is intact or has no checksums.

    `on_progress` gets the share of the files that have been read.
    """
    file = directory / SUMS
    if not file.exists():
        return None
    # If the checksums are not text, they are damaged themselves.
    written = [line.partition("  ") for line in file.read_text(errors="replace").splitlines()]
    expected = {directory / name: sum_ for sum_, _, name in written if name}
    if not expected:
        return f"{SUMS} is empty"
    if missing := next((path for path in expected if not path.is_file()), None):
        return f"{missing.relative_to(directory)} is missing"
    actual = _sums(list(expected), on_progress)
    changed = [str(path.relative_to(directory)) for path in expected if actual[path] != expected[path]]
    return f"{', '.join(changed)} has changed since it was written" if changed else None


def changed_file(directory: Path, folder: str, *, copy: Path | None = None) -> str | None:
    """The first file in one folder of a directory, or in a copy of that folder, that is missing or has changed."""
    if not (directory / SUMS).exists():
        return None
    for expected, _, name in (line.partition("  ") for line in sums_text(directory).splitlines()):
        top, _, inside = name.partition("/")
        file = (copy or directory / folder) / inside
        if top == folder and not (file.is_file() and sha256(file) == expected):
            return name
    return None


def _sums(paths: list[Path], on_progress: Callable[[float], None] = lambda _: None) -> Sums:
    sums: Sums = {}
    with ThreadPoolExecutor(_NUM_THREADS) as threads:
        for path, sum_ in zip(paths, threads.map(sha256, paths), strict=True):
            sums[path] = sum_
            on_progress(len(sums) / len(paths))
    return sums


def sha256(path: Path) -> str:
    """The checksum of a file, as hexadecimal digits."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
