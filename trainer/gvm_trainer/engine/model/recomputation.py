"""Recomputes activations in the backward pass, but only those for which the GPU has no room.

The first update recomputes everything, which shows how much memory an update needs at least. In later ones, each layer
and each part of the head keeps its activations as long as that much remains free. An update with larger micro-batches
measures again. The gradients are the same either way.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import torch
from torch.utils.checkpoint import checkpoint

_USABLE = 0.9
"""Share of the GPU's memory that tensors can fill. The rest is lost between the blocks of torch's allocator."""
_GROWTH = 1.1
"""A measurement holds for micro-batches and sequences that are up to so many times as long."""
_MARGIN = 1.5
"""Factor on the measured need. It covers `_GROWTH`, and the layer that crosses the limit."""


class Recomputation:
    """Calls functions whose activations may be recomputed. Outside `in_update`, all are."""

    def __init__(self) -> None:
        self._measured = (0, 0)
        self._needed_bytes = self._limit_bytes = 0

    def __call__[Result](self, function: Callable[..., Result], *arguments: Any, **keywords: Any) -> Result:
        """Call a function that draws no random numbers."""
        if self._limit_bytes and torch.cuda.memory_allocated() < self._limit_bytes:
            return function(*arguments, **keywords)
        result: Result = checkpoint(function, *arguments, use_reentrant=False, preserve_rng_state=False, **keywords)
        return result

    @contextmanager
    def in_update(self, sizes: tuple[int, int]) -> Iterator[None]:
        """The block for an update's passes on a GPU. `sizes` are those of its `Shard`."""
        if all(size <= _GROWTH * measured for size, measured in zip(sizes, self._measured, strict=True)):
            free, total = torch.cuda.mem_get_info()
            capacity = min(free + torch.cuda.memory_reserved(), total * torch.cuda.get_per_process_memory_fraction())
            self._limit_bytes = max(0, int(_USABLE * capacity - _MARGIN * self._needed_bytes))
            try:
                yield
            finally:
                self._limit_bytes = 0
            return
        torch.cuda.reset_peak_memory_stats()
        before = torch.cuda.memory_allocated()
        yield
        self._needed_bytes = max(self._needed_bytes, torch.cuda.max_memory_allocated() - before)
        self._measured = max(sizes[0], self._measured[0]), max(sizes[1], self._measured[1])
