"""Rows in compressed blocks, which take a small part of the memory that dictionaries would."""

import itertools
import pickle
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import overload

import pyarrow as pa

from gvm_tasks.prompts.cells import Row

_CODEC = pa.Codec("zstd", compression_level=1)
_BLOCK_ROWS = 64
"""Enough to compress well, and few enough to unpack a block for a single row."""
_BLOCK_BYTES = 2**20
"""A larger block is halved, so that reading a row with an image does not unpack many others."""


class PackedRows(Sequence[Row]):
    """A list of rows that cannot be changed. Reading them in order is fastest."""

    def __init__(self, rows: Iterable[Row]) -> None:
        self._packed = bytearray()
        self._blocks: list[tuple[int, int, int]] = []
        """Start and end of each block, and its size when unpacked."""
        self._firsts = [0]
        """The first row of each block, and then the number of rows."""
        self._unpacked: tuple[int, list[Row]] = (-1, [])
        names: dict[str, None] = {}
        for block in itertools.batched(rows, _BLOCK_ROWS, strict=False):
            names |= dict.fromkeys(itertools.chain.from_iterable(block))
            self._pack(list(block))
        self.columns = tuple(names)
        """The columns that any row has."""

    def __len__(self) -> int:
        return self._firsts[-1]

    @overload
    def __getitem__(self, index: int) -> Row: ...
    @overload
    def __getitem__(self, index: slice) -> list[Row]: ...
    def __getitem__(self, index: int | slice) -> Row | list[Row]:
        place = range(len(self))[index]
        if isinstance(place, range):
            return [self[at] for at in place]
        block = bisect_right(self._firsts, place) - 1
        unpacked = self._unpacked
        if unpacked[0] != block:
            unpacked = self._unpacked = block, self._unpack(block)
        return unpacked[1][place - self._firsts[block]]

    def __iter__(self) -> Iterator[Row]:
        return itertools.chain.from_iterable(map(self._unpack, range(len(self._blocks))))

    def _pack(self, block: list[Row]) -> None:
        pickled, start = pickle.dumps(block, pickle.HIGHEST_PROTOCOL), len(self._packed)
        if len(pickled) > _BLOCK_BYTES and len(block) > 1:
            self._pack(block[: len(block) // 2])
            self._pack(block[len(block) // 2 :])
            return
        self._packed += _CODEC.compress(pickled, asbytes=True)
        self._blocks.append((start, len(self._packed), len(pickled)))
        self._firsts.append(len(self) + len(block))

    def _unpack(self, block: int) -> list[Row]:
        start, end, size = self._blocks[block]
        rows: list[Row] = pickle.loads(_CODEC.decompress(self._packed[start:end], size, asbytes=True))
        return rows
