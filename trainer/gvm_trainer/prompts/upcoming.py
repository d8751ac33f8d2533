"""Prepares the next iteration's prompts while the GPUs work on the current one, which changes no result."""

import asyncio
import copy
from collections.abc import Callable, Sequence

from gvm_trainer.datatypes.prompt import Prompt
from gvm_trainer.prompts.lazy_prompts import prompts_at
from gvm_trainer.prompts.mixture import MixtureOrder
from gvm_trainer.prompts.order import PromptOrder

_BATCH = 128
"""Prompts that are tokenised together. The loop's other threads get their turn meanwhile, and a stop is noticed."""


class UpcomingPrompts:
    """Renders `num` of the `prompts` for each iteration. It holds those of one iteration at most.

    Args:
        prompts: the training set.
        num: how many an iteration considers.
        anticipate: does the work on an iteration's prompts that needs no results. It is called in a thread.
    """

    def __init__(self, prompts: Sequence[Prompt], num: int, anticipate: Callable[[Sequence[Prompt]], None]) -> None:
        self._prompts, self._num, self._anticipate = prompts, num, anticipate
        self._indices: list[int] = []
        self._preparing: asyncio.Task[list[Prompt]] | None = None

    def begin(self, order: PromptOrder | MixtureOrder) -> None:
        """Start on the prompts that `order` will draw next, without changing it."""
        self._indices = copy.deepcopy(order).draw(self._num)
        self._preparing = asyncio.create_task(self._prepare(self._indices))

    async def draw(self, order: PromptOrder | MixtureOrder) -> list[Prompt]:
        """The next prompts of `order`."""
        indices = order.draw(self._num)
        if self._preparing is None or indices != self._indices:
            self.close()
            return await self._prepare(indices)
        preparing, self._preparing = self._preparing, None
        return await preparing

    def close(self) -> None:
        """Give up the prompts that were begun. An error in them only counts once they are really drawn."""
        preparing, self._preparing = self._preparing, None
        if preparing is not None and not preparing.cancel():
            preparing.exception()

    async def _prepare(self, indices: list[int]) -> list[Prompt]:
        ascending, rendered = sorted(indices), dict[int, Prompt]()  # neighbouring rows are unpacked together
        for start in range(0, len(ascending), _BATCH):
            batch = ascending[start : start + _BATCH]
            rendered.update(zip(batch, await asyncio.to_thread(prompts_at, self._prompts, batch), strict=True))
        prompts = [rendered[index] for index in indices]
        await asyncio.to_thread(self._anticipate, prompts)
        return prompts
