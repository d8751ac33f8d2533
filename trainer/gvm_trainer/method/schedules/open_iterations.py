"""The iterations that the servers sample at the same time, with maxStaleness above 1. They end in their order."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace

from gvm_tasks.datatypes.samples import SampledBatch
from gvm_trainer.method.schedules.base import SamplingPlan

type Draw = Callable[[SamplingPlan], Coroutine[None, None, SampledBatch]]


def without_rollouts(plan: SamplingPlan, indices: Sequence[int]) -> SampledBatch:
    """A plan as a checkpoint keeps it. `indices` are those of its prompts in the training set."""
    return SampledBatch(
        iteration=plan.iteration,
        policy_version=plan.policy_version,
        groups=[replace(group, planned_size=size) for group, size in zip(plan.groups, plan.sizes, strict=True)],
        plan=plan.figures,
        sampling_seconds=0.0,
        indices=indices,
    )


class OpenIterations:
    """Draws planned iterations in the background. The client gives free places to the oldest."""

    def __init__(self) -> None:
        self.tasks: deque[asyncio.Task[SampledBatch]] = deque()
        self._last_taken = time.perf_counter()

    def begin(self, draw: Draw, planned: Sequence[SampledBatch]) -> None:
        """Begin to draw those of the open plans that have not begun yet."""
        for batch in planned[len(self.tasks) :]:
            plan = SamplingPlan(
                iteration=batch.iteration,
                policy_version=batch.policy_version,
                groups=batch.groups,
                sizes=[group.planned_size for group in batch.groups],
                figures=batch.plan,
            )
            self.tasks.append(asyncio.create_task(draw(plan)))

    async def take_oldest(self) -> SampledBatch:
        """Wait for its last response. Its sampling time leaves out what earlier iterations have counted."""
        batch = await self.tasks[0]
        self.tasks.popleft()
        before, self._last_taken = self._last_taken, time.perf_counter()
        return replace(batch, sampling_seconds=min(batch.sampling_seconds, self._last_taken - before))

    async def aclose(self) -> None:
        """Abandon all samples. An iteration's error only counts once it is taken."""
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)
        self.tasks.clear()
