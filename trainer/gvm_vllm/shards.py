"""Receives weights: fetches the shards of a version, verifies all bytes, and only then reads tensors.

Independent of vLLM.

The learner announces every shard with its size, its BLAKE3 hash, and the names of its tensors. A truncated, foreign
or half-written file is therefore rejected before any weight changes.
"""

import fcntl
import http.client
import os
import stat
import time
import urllib.error
import urllib.request
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from blake3 import blake3
from safetensors import safe_open

from gvm_api import env
from gvm_host import temporary

if TYPE_CHECKING:
    import torch

CHUNK_BYTES = 1024 * 1024
"""Bytes read from the connection at a time."""

_SPOOL, _LOCK = "gvm-spool-", "lock"


class WeightsRejectedError(RuntimeError):
    """The weights could not be fetched or differ from the announcement. The model is unchanged."""


@dataclass(frozen=True, kw_only=True)
class Shard:
    """One safetensors file as the learner announced it.

    Example:
        Shard(location="http://learner:8400/weights/3/0.safetensors", num_bytes=3376, blake3="9f…",
              names=("model.norm.weight",))
    """

    location: str
    num_bytes: int
    blake3: str
    names: tuple[str, ...]
    """Its tensors, in the order in which the model has them."""

    path: str = ""
    """Where the file is on the learner's machine. A server on the same machine links it instead of downloading it."""

    @classmethod
    def from_wire(cls, wire: dict[str, Any]) -> Shard:
        """Read one element of the announcement's `shards`.

        Raises:
            ValueError: a key is missing or invalid.
        """
        try:
            return cls(
                location=str(wire["location"]),
                num_bytes=int(wire["num_bytes"]),
                blake3=str(wire["blake3"]),
                names=tuple(map(str, wire["names"])),
                path=str(wire["path"]),
            )
        except (KeyError, TypeError) as error:
            raise ValueError(f"shard: malformed announcement ({error!r})") from error


@dataclass(frozen=True, kw_only=True)
class HttpSource:
    """How to reach the learner's file server."""

    token: str = field(repr=False)
    timeout_seconds: float
    attempts: int

    def fetch(self, shards: Sequence[Shard], spool: Path) -> list[Path]:
        """Download all shards into `spool` and verify them. Returns their paths, in order.

        Workers whose spools are next to each other, like those of one server, download and hash each shard only once.
        After a prefetch, a paused server therefore does neither.

        Raises:
            WeightsRejectedError: a shard could not be fetched within `attempts`, or differs from the announcement.
        """
        paths = [spool / shard.blake3 for shard in shards]
        neighbours = []
        with _lock_shared_folder(spool) as shared:
            for shard, path in zip(shards, paths, strict=True):
                if _try_link(shared / path.name, path):
                    neighbours.append((shard, path))
                else:
                    self._fetch_one(shard, path)
                    _try_link(path, shared / path.name)
        for shard, path in neighbours:
            # Files are only shared after they were verified, unless somebody else can put them there.
            verify(shard, path, with_hash=not _is_private(shared))
        return paths

    def _fetch_one(self, shard: Shard, path: Path) -> None:
        for attempt in range(1, self.attempts + 1):
            try:
                path.unlink(missing_ok=True)  # writing to a linked file would change the learner's
                if attempt > 1 or not _try_link(Path(shard.path), path):
                    self._download(shard.location, path)
                verify(shard, path)
            except (OSError, http.client.HTTPException, WeightsRejectedError) as error:
                if isinstance(error, urllib.error.HTTPError):
                    error.close()  # it is also the open response
                if attempt == self.attempts:
                    raise WeightsRejectedError(
                        f"{shard.location}: gave up after {attempt} attempts: {error}"
                    ) from error
                time.sleep(min(2.0, 0.1 * 2**attempt))
            else:
                return
        raise AssertionError("attempts is at least 1")

    def _download(self, url: str, path: Path) -> None:
        # The standard library reads into one buffer, which is three times as fast as httpx with its small chunks.
        # Proxies are for other networks, but the learner is nearby.
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        request = urllib.request.Request(url, headers={"Authorization": f"Bearer {self.token}"})
        buffer = memoryview(bytearray(CHUNK_BYTES))
        with opener.open(request, timeout=self.timeout_seconds) as response, path.open("wb") as file:
            while num_read := response.readinto(buffer):
                file.write(buffer[:num_read])


def verify(shard: Shard, path: Path, *, with_hash: bool = True) -> None:
    """Check size and hash of `path` against the announcement. Only the hash reads the whole file.

    Raises:
        WeightsRejectedError: names the first difference.
    """
    try:
        num_bytes = path.stat().st_size
    except OSError as error:
        raise WeightsRejectedError(f"{shard.location}: {error}") from error
    if num_bytes != shard.num_bytes:
        raise WeightsRejectedError(f"{shard.location}: {num_bytes} bytes, announced were {shard.num_bytes}")
    if with_hash and (digest := blake3(max_threads=blake3.AUTO).update_mmap(path).hexdigest()) != shard.blake3:
        raise WeightsRejectedError(f"{shard.location}: BLAKE3 hash is {digest}, announced was {shard.blake3}")


def iterate_tensors(paths: Sequence[Path], shards: Sequence[Shard]) -> Iterator[tuple[str, torch.Tensor]]:
    """Yield the tensors in the announced order, one in memory at a time (CPU, memory-mapped)."""
    for path, shard in zip(paths, shards, strict=True):
        with safe_open(path, framework="pt", device="cpu") as file:
            for name in shard.names:
                yield name, file.get_tensor(name)


class Spool(temporary.TemporaryFolder):
    """A private directory for downloaded shards, deleted by `cleanup()`."""

    def __init__(self) -> None:
        super().__init__(_SPOOL, env.weights_dir())


def delete_abandoned() -> None:
    """Delete the weights that killed processes have left. Others only lose what they would have shared."""
    folder = env.weights_dir()
    temporary.delete_abandoned(_SPOOL, folder)
    with _lock_shared_folder(folder / _SPOOL) as shared:
        for path in shared.iterdir():
            with suppress(FileNotFoundError):  # `stop_sharing` does not wait for the lock
                if path.name != _LOCK and path.stat().st_nlink == 1:
                    path.unlink()


def shared_folder() -> Path:
    """The directory in which verified shards are shared, under their hashes."""
    return _folder(env.weights_dir() / _SPOOL)


def stop_sharing(paths: Iterable[Path]) -> None:
    """Stop sharing these shards with neighbouring spools. Those that already have one keep it."""
    for path in paths:
        (_folder(path.parent) / path.name).unlink(missing_ok=True)


@contextmanager
def _lock_shared_folder(spool: Path) -> Iterator[Path]:
    """The directory with shards of neighbouring spools, locked during the block."""
    folder = _folder(spool)
    folder.mkdir(mode=0o700, exist_ok=True)
    with (folder / _LOCK).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield folder


def _folder(spool: Path) -> Path:
    return spool.parent / f"gvm-shared-weights-{os.getuid()}"


def _is_private(folder: Path) -> bool:
    """Whether only this user can write to the folder. Another one may have created it first."""
    status = folder.lstat()
    return status.st_uid == os.getuid() and not status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)


def _try_link(source: Path, path: Path) -> bool:
    """Whether `source` existed and is now also linked at `path`, without copying."""
    try:
        os.link(source, path)
    except OSError:  # it does not exist, or the disk does not support links
        return False
    return True
