"""The iterations that have begun, but have not been trained yet. They move on in their order."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field, replace

from gvm_tasks.datatypes.samples import SampledBatch, SamplingPlan


@dataclass(kw_only=True, slots=True)
class OpenIterations:
    """The open iterations by their state, each oldest first. The sampled ones come before the planned ones.

    Example:
        While iteration 5 is trained with maxStaleness 2, `sampled` has 5, and `planned` has 6 and 7.
    """

    sampled: deque[SampledBatch] = field(default_factory=deque)
    """All their responses are judged, and the allocator has counted them."""
    planned: deque[SamplingPlan] = field(default_factory=deque)
    """The allocator has granted their samples, and the servers draw them, those of the oldest first."""
    drawing: deque[asyncio.Task[SampledBatch]] = field(default_factory=deque)
    """One for each of `planned` that `draw` has begun."""
    _last_drawn: float = field(default_factory=time.perf_counter)

    def __len__(self) -> int:
        return len(self.sampled) + len(self.planned)

    @property
    def num_pending(self) -> int:
        """See `wire.RulesRequest.num_pending`."""
        return sum(sum(plan.sizes) for plan in self.planned)

    def draw(self, sample: Callable[[SamplingPlan], Coroutine[None, None, SampledBatch]]) -> None:
        """Begin to sample, in the background, the planned iterations that have not begun yet."""
        self.drawing.extend(asyncio.create_task(sample(plan)) for plan in list(self.planned)[len(self.drawing) :])

    async def take_drawn(self) -> SampledBatch:
        """Wait for the oldest plan's last response. Its sampling time leaves out what earlier ones have counted."""
        batch = await self.drawing[0]
        del self.drawing[0], self.planned[0]
        before, self._last_drawn = self._last_drawn, time.perf_counter()
        return replace(batch, sampling_seconds=min(batch.sampling_seconds, self._last_drawn - before))

    async def aclose(self) -> None:
        """Abandon what is being drawn. An iteration's error only counts once it is taken."""
        for task in self.drawing:
            task.cancel()
        await asyncio.gather(*self.drawing, return_exceptions=True)
        self.drawing.clear()
