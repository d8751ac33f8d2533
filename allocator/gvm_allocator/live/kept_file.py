"""Caches what was read from a file until the file changes."""

import logging
from collections.abc import Callable
from pathlib import Path

logger = logging.getLogger(__name__)

_MOST_BYTES = 2**26


class KeptFile[T]:
    """The parsed content of the last requested file. Not safe to call from several threads.

    If `read` raises ValueError for a file's content, this is logged once, and the file counts as missing.
    """

    def __init__(self, read: Callable[[bytes], T]) -> None:
        self._read = read
        self._read_version: tuple[Path, str] | None = None
        self._value: T | None = None

    def content(self, path: Path) -> T | None:
        """The file's current content. None if it does not exist or cannot be read."""
        version = version_of(path)
        if version is None:
            self._read_version = self._value = None
        elif self._read_version != (path, version):
            self._value = self._read_anew(path)
            self._read_version = path, version
        return self._value

    def versioned(self, path: Path) -> tuple[str, T] | None:
        """`version_of` the file, and its `content`."""
        value = self.content(path)
        return None if value is None or self._read_version is None else (self._read_version[1], value)

    def _read_anew(self, path: Path) -> T | None:
        try:
            with path.open("rb") as file:
                content = file.read(_MOST_BYTES + 1)
            if len(content) > _MOST_BYTES:
                raise ValueError(f"is larger than {_MOST_BYTES} bytes")
            return self._read(content)
        except FileNotFoundError:
            return None  # it was just replaced; the next call sees the new one
        except ValueError as error:
            logger.warning("%s cannot be shown: %s", path, error)
            return None


def version_of(path: Path) -> str | None:
    """A new value after every change of the file. None if the file does not exist."""
    try:
        stat = path.stat()
    except FileNotFoundError:
        return None
    return f"{stat.st_ino:x}-{stat.st_mtime_ns:x}-{stat.st_size:x}"
