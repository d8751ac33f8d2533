"""Writes a rank's files of a checkpoint during training, as long as the host has memory for the queued tensors."""

import os
import resource
from collections import deque
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path

import psutil
from safetensors.torch import save_file

from gvm_runs.directory import flush
from gvm_runs.disk.checksums import Sums, sha256
from gvm_runs.disk.storage import StorageError, writing
from gvm_trainer.engine.gang import Gang, Tensors

_CGROUP_FILES = (
    ("memory.max", "memory.stat", ("anon", "shmem")),
    ("memory/memory.limit_in_bytes", "memory/memory.stat", ("total_rss", "total_shmem")),
)
"""For both versions of cgroups: the limit, the statistics, and those of them that cannot be reclaimed."""


class FileWriter:
    """The files of one checkpoint. Each is hashed at once, while it is still in the page cache.

    Every rank has a writer. Errors name the directory `checkpoint`, and at most `room` bytes are queued.
    """

    def __init__(self, gang: Gang, checkpoint: Path, *, room: int) -> None:
        self._gang, self._checkpoint, self._room = gang, checkpoint, room
        self._waiting: deque[tuple[Future[None], int]] = deque()
        self._sums: Sums = {}
        self._error: tuple[int | None, str] | None = None

    def write(self, path: Path, tensors: Tensors) -> None:
        """Queue tensors that will not change any more. Blocks while too many bytes are queued."""
        num_bytes = sum(tensor.nbytes for tensor in tensors.values())
        self._waiting.append((self._gang.background.submit(self._write, path, tensors), num_bytes))
        while sum(size for _, size in self._waiting) > self._room:
            self._waiting.popleft()[0].result()

    def add(self, path: Path) -> None:
        """List a small file that this rank has written itself, so that the checkpoint is not committed without it."""
        self._gang.background.submit(self._write, path, None)

    def finish(self) -> Future[Sums]:
        """The checksums of all ranks' files, once they are on disk. Otherwise the first rank's `StorageError`."""
        return self._gang.background.submit(self._gather)

    def _write(self, path: Path, tensors: Tensors | None) -> None:
        if self._error is not None:
            return
        try:
            with writing(self._checkpoint):
                if tensors is not None:
                    save_file(tensors, path)
                self._sums[path] = sha256(path)
                flush(path)
        except Exception as error:  # noqa: BLE001  # the other ranks wait for this one's result
            self._error = getattr(error, "errno", None), str(error)

    def _gather(self) -> Sums:
        results = self._gang.all_gather((self._sums, self._error), self._gang.background_group)
        if error := next((error for _, error in results if error), None):
            raise StorageError(*error)
        return {path: sum_ for sums, _ in results for path, sum_ in sums.items()}


def spare_bytes(cgroup: Path = Path("/sys/fs/cgroup")) -> int:
    """Half of this rank's share of the free memory (of machine and container), after allowing for its own peak."""
    free = psutil.virtual_memory().available
    for limit, statistics, names in _CGROUP_FILES:
        with suppress(OSError, ValueError):  # the other version, or no limit
            used = dict(map(str.split, (cgroup / statistics).read_text().splitlines()))
            free = min(free, int((cgroup / limit).read_text()) - sum(int(used.get(name, 0)) for name in names))
    return max(0, int(free) // int(os.environ.get("LOCAL_WORLD_SIZE", "1")) - _bytes_below_peak()) // 2


def _bytes_below_peak() -> int:
    return max(0, 1024 * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - int(psutil.Process().memory_info().rss))
