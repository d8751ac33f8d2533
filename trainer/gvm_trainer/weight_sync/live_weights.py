"""The model's current weights, gathered from the ranks one at a time while they are read.

Reading is a collective operation: the other ranks take part to the end, whatever happens to the reader.
"""

from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from functools import partial

from torch import Tensor

from gvm_trainer.engine.collective import Collective
from gvm_trainer.engine.model.adapter import weights
from gvm_trainer.engine.sharding import whole_shape
from gvm_trainer.weight_sync.contract import WeightShape


@dataclass(frozen=True, slots=True)
class LiveWeights:
    """Implements `Weights`."""

    collective: Collective
    then: Callable[[], Awaitable[None]]
    """Awaited after reading, before the servers receive the weights."""

    def declared(self) -> list[WeightShape]:
        """See `Weights.declared`."""
        named = weights(self.collective.engine.policy.model)
        return [
            WeightShape(weight.name, weight.parameters[0].dtype, whole_shape(weight.parameters[0])) for weight in named
        ]

    async def read[T](self, use: Callable[[Iterator[tuple[str, Tensor]]], T], *, trained_only: bool = False) -> T:
        """See `Weights.read`. Runs on the engine's thread."""
        result = await self.collective.in_worker(partial(self._read, use, trained_only))
        await self.then()
        return result

    def _read[T](self, use: Callable[[Iterator[tuple[str, Tensor]]], T], trained_only: bool) -> T:
        engine = self.collective.engine
        self.collective.gang.broadcast_call(engine.follow_weights.__name__, trained_only)
        tensors = engine.each_weight(trained_only)
        try:
            return use(tensors)
        finally:
            for _ in tensors:
                pass  # the other ranks wait at the next one
