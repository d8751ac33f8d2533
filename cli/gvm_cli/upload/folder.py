"""The files of a folder on this machine, and the stream in which `receiver` gets them."""

import hashlib
import json
import stat
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from gvm_cli.upload.receiver import is_left_out


@dataclass(frozen=True, kw_only=True, slots=True)
class File:
    """A file to upload."""

    source: Path
    path: str
    """Relative to the folder."""
    size: int
    mtime_ns: int
    mode: int


def files_in(folder: Path) -> list[File]:
    """All files that are not hidden. Links are followed, because their targets do not exist in a cluster.

    Raises:
        ValueError: something cannot be read, or a link leads nowhere or in a circle.
    """

    def walk(path: Path, above: tuple[Path, ...]) -> Iterator[File]:
        info = path.stat()
        if stat.S_ISREG(info.st_mode):
            relative, mode = path.relative_to(folder).as_posix(), 0o755 if info.st_mode & stat.S_IXUSR else 0o644
            yield File(source=path, path=relative, size=info.st_size, mtime_ns=info.st_mtime_ns, mode=mode)
        elif stat.S_ISDIR(info.st_mode):
            if (real := path.resolve()) in above:
                raise ValueError(f"{path}: is a link to a folder that contains it; remove the link")
            for child in sorted(path.iterdir()):
                if not is_left_out(child.name):
                    yield from walk(child, (*above, real))

    try:
        return list(walk(folder, ()))
    except OSError as error:
        raise _unreadable(error) from error


def stream(files: Sequence[File], deleted: Sequence[str], on_progress: Callable[[int, int], None]) -> Iterator[bytes]:
    """The input of `receiver`. `on_progress` gets the bytes that were sent, and their total.

    Raises:
        ValueError: a file cannot be read, or has changed since it was listed.
    """
    done, total = 0, sum(file.size for file in files)
    yield from (_line({"path": path}) for path in deleted)  # first, to make room
    for file in files:
        yield _line({"path": file.path, "size": file.size, "mtime": file.mtime_ns, "mode": file.mode})
        digest, left = hashlib.sha256(), file.size
        try:
            with file.source.open("rb") as content:
                while left and (block := content.read(min(left, 2**20))):
                    digest.update(block)
                    yield block
                    left, done = left - len(block), done + len(block)
                    on_progress(done, total)
            now = file.source.stat()
        except OSError as error:
            raise _unreadable(error) from error
        if left or (now.st_size, now.st_mtime_ns) != (file.size, file.mtime_ns):
            raise ValueError(f"{file.source}: has changed during the upload; upload again when it is complete")
        yield f"{digest.hexdigest()}\n".encode()
    yield _line({})


def _line(entry: dict[str, object]) -> bytes:
    return f"{json.dumps(entry)}\n".encode()


def _unreadable(error: OSError) -> ValueError:
    return ValueError(f"{error.filename}: cannot be read ({error.strerror}); fix this, or move it out of the folder")
