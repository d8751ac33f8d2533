"""Writes to the run directory, and explains failures: which file, why, how much space it needs, and what to do.

Libraries that write files report a full disk in many ways, so the free space is checked directly.
"""

import errno
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from gvm_runs.directory import replace_file

FEWER_CHECKPOINTS = "keep fewer checkpoints (spec.storage.keepLast)"
_PROBE_BYTES = 2**20
_OS_ERROR = re.compile(r"\(os error (\d+)\)")


class StorageError(OSError):
    """The run directory is not writable. The message names the file, the cause and the fix."""

    @property
    def is_lasting(self) -> bool:
        """Whether writing would fail again in a minute. A full disk stays full, but a network may recover."""
        return self.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EROFS, errno.EACCES, errno.EPERM)

    def __str__(self) -> str:
        return str(self.strerror)


@contextmanager
def writing(path: Path, *, needed_bytes: int | None = None, remedy: str = FEWER_CHECKPOINTS) -> Iterator[None]:
    """Explain failures of the code in the block, which writes `path`, a file or directory in an existing directory.

    `needed_bytes` is its size, if known. `remedy` says what helps if the disk is full, besides deleting other files.

    Raises:
        StorageError: replaces an OSError, or a library's own error if the disk is full.
    """
    free = _free_bytes(path.parent)
    try:
        yield
    except StorageError:
        raise
    except Exception as error:
        # By name, because `gvm validate` also writes files, and works without the learner's packages.
        if not isinstance(error, OSError | RuntimeError) and type(error).__name__ != "SafetensorError":
            raise
        fault = error if isinstance(error, OSError) else _os_error_in(error) or _fault_of_the_disk(path.parent)
        if fault is None:
            raise
        cause = os.strerror(fault.errno) if fault.errno else str(fault)
        fix = _suggest_fix(fault, path.parent.absolute(), needed_bytes, free, remedy)
        raise StorageError(
            fault.errno,
            f"{path.absolute()} cannot be written: {cause}. {fix}, then start again: the run continues from its last "
            "checkpoint",
        ) from error


def replace_text(path: Path, text: str) -> None:
    """Replace a file's content atomically: readers see either the old or the new text.

    Raises:
        StorageError: it cannot be written. The old text is kept.
    """
    with writing(path):
        replace_file(path, text)


def folder_bytes(folder: Path) -> int:
    """Total size of all files in a directory."""
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


def _suggest_fix(fault: OSError, folder: Path, needed_bytes: int | None, free_bytes: int, remedy: str) -> str:
    if fault.errno not in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
        return f"Check the volume of {folder} and its permissions"
    needed = f"It needs about {format_size(needed_bytes)}, and " if needed_bytes else ""
    return f"{needed}{format_size(free_bytes)} were free. Free some space on the disk of {folder}, or {remedy}"


def _os_error_in(error: Exception) -> OSError | None:
    """The system's error number in a library's message, which safetensors writes as "(os error 28)"."""
    match = _OS_ERROR.search(str(error))
    return OSError(int(match[1]), os.strerror(int(match[1]))) if match else None


def _fault_of_the_disk(folder: Path) -> OSError | None:
    probe = folder / f".probe-{os.getpid()}"
    try:
        with probe.open("wb") as file:
            file.write(bytes(_PROBE_BYTES))
            file.flush()
            os.fsync(file.fileno())
    except OSError as error:
        return error
    finally:
        probe.unlink(missing_ok=True)
    return None


def _free_bytes(folder: Path) -> int:
    try:
        return shutil.disk_usage(folder).free
    except OSError:
        return 0


def format_size(num_bytes: int) -> str:
    """For example: 1.5 GiB."""
    for unit, size in (("GiB", 2**30), ("MiB", 2**20)):
        if num_bytes >= size:
            return f"{num_bytes / size:.1f} {unit}"
    return f"{num_bytes / 2**10:.1f} KiB"
