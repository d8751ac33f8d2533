"""In-memory weights with the interface that a weight sync reads."""

import asyncio
from collections.abc import Callable, Iterable, Iterator

import torch
from torch import Tensor

from gvm_trainer.weight_sync.contract import WeightShape

WEIGHTS = [
    ("embed", torch.arange(12.0).reshape(3, 4)),
    ("norm", torch.ones(4, dtype=torch.bfloat16)),
    ("head", torch.arange(6.0).reshape(2, 3).T),
]


class ListedWeights:
    """`Weights` of a list of tensors by their names."""

    def __init__(self, named: Iterable[tuple[str, Tensor]]) -> None:
        self._named = list(named)

    def declared(self) -> list[WeightShape]:
        return [WeightShape(name, tensor.dtype, tuple(tensor.shape)) for name, tensor in self._named]

    async def read[T](self, use: Callable[[Iterator[tuple[str, Tensor]]], T], *, trained_only: bool = False) -> T:
        return await asyncio.to_thread(use, iter(self._named))
