"""Writes the weights as safetensors shards, and describes them so that servers can verify them."""

import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
from blake3 import blake3
from safetensors.torch import save_file
from torch import Tensor

SHARD_BYTES = 512 * 1024**2
"""Largest size of a shard, except for a single larger tensor."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Shard:
    """A file, with the data that servers need to verify it."""

    path: Path
    num_bytes: int
    blake3: str
    names: list[str]

    def announce(self, location: str) -> dict[str, Any]:
        """The description that the servers' plugin reads (gvm_vllm.shards.Shard)."""
        return {
            "location": location,
            "num_bytes": self.num_bytes,
            "blake3": self.blake3,
            "names": self.names,
            "path": str(self.path.absolute()),
        }


class Staging:
    """Host memory for the tensors of one shard, used again for all shards of a run.

    Copying into new memory takes several times as long, because the kernel has to clear each page first. A tensor
    of more than `shard_bytes` enlarges it.
    """

    def __init__(self, shard_bytes: int = SHARD_BYTES) -> None:
        self._shard_bytes = shard_bytes
        self._memory = torch.empty(0, dtype=torch.uint8)
        self._used = 0

    def fits(self, tensor: Tensor) -> bool:
        """Whether the shard has room for `tensor`."""
        return self._start(tensor) + tensor.nbytes <= self._shard_bytes

    def add(self, tensor: Tensor) -> Tensor:
        """A contiguous copy of `tensor`, valid until `clear`. It has to fit, unless it is the shard's first."""
        start = self._start(tensor)
        self._used = start + tensor.nbytes
        if self._used > len(self._memory):
            # GPUs copy several times as fast into pinned memory.
            size = max(self._used, self._shard_bytes)
            self._memory = torch.empty(size, dtype=torch.uint8, pin_memory=tensor.is_cuda)
        return self._memory[start : self._used].view(tensor.dtype).view(tensor.shape).copy_(tensor)

    def clear(self) -> None:
        """Begin the next shard."""
        self._used = 0

    def _start(self, tensor: Tensor) -> int:
        """The next multiple of the element's size."""
        return -(-self._used // tensor.itemsize) * tensor.itemsize


def write_shards(
    directory: Path,
    named_tensors: Iterable[tuple[str, Tensor]],
    *,
    staging: Staging,
    is_shared: bool = False,
    on_written: Callable[[Shard], None] = lambda _: None,
) -> list[Shard]:
    """Write all tensors into `directory`. If that fails, it is deleted.

    Args:
        directory: replaced if it exists.
        named_tensors: a tensor is read before the next one is requested.
        staging: determines the size of the shards.
        is_shared: whether other machines read the files, which must then be on the disk and not only in memory.
        on_written: called with each shard as soon as it can be read.

    Raises:
        ValueError: there are no tensors, or a name occurs twice.
    """
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    seen: set[str] = set()
    shards = []
    with ExitStack() as undo:
        undo.callback(shutil.rmtree, directory, ignore_errors=True)
        for index, tensors in enumerate(_fill(named_tensors, staging)):
            if twice := seen & tensors.keys():
                raise ValueError(f"named_tensors: {min(twice)} comes twice; give each weight once")
            seen |= tensors.keys()
            shards.append(_write(directory / f"{index}.safetensors", tensors, is_shared))
            on_written(shards[-1])
        if not shards:
            raise ValueError("named_tensors: there are none")
        undo.pop_all()
    return shards


def _fill(named_tensors: Iterable[tuple[str, Tensor]], staging: Staging) -> Iterator[dict[str, Tensor]]:
    staging.clear()
    shard: dict[str, Tensor] = {}
    for name, tensor in named_tensors:
        if shard and (name in shard or not staging.fits(tensor)):
            yield shard
            staging.clear()
            shard = {}
        shard[name] = staging.add(tensor)
    if shard:
        yield shard


def _write(path: Path, tensors: dict[str, Tensor], is_shared: bool) -> Shard:
    save_file(tensors, path)
    digest = blake3(max_threads=blake3.AUTO).update_mmap(path).hexdigest()
    if is_shared:
        with path.open("rb+") as file:
            os.fsync(file.fileno())  # another machine must read exactly what was hashed
    return Shard(path=path, num_bytes=path.stat().st_size, blake3=digest, names=list(tensors))
