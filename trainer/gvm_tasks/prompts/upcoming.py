"""Prepares the next iteration's prompts while the GPUs work on the current one, which changes no result."""

import asyncio
import copy
from collections.abc import Callable, Sequence
from typing import Any

from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.prompts.anticipation import Anticipated
from gvm_tasks.prompts.lazy_prompts import in_batches
from gvm_tasks.prompts.mixture import MixtureOrder
from gvm_tasks.prompts.order import PromptOrder
from gvm_tasks.prompts.preparing_process import PreparingProcess

_WORTH_A_PROCESS = 1024
"""Fewer prompts are rendered within a quarter of a second."""


class UpcomingPrompts:
    """Renders `num` of the `prompts` for each iteration. It holds those of one iteration at most.

    Args:
        prompts: the training set.
        num: how many an iteration considers.
        anticipated: returns the functions of an iteration's prompts that can be computed ahead by now.
        beside_training: whether the learner trains meanwhile, so that many prompts need another process.
    """

    def __init__(
        self,
        prompts: Sequence[Prompt],
        num: int,
        anticipated: Callable[[], Sequence[Anticipated[Any]]],
        *,
        beside_training: bool,
    ) -> None:
        self._prompts, self._num, self._anticipated = prompts, num, anticipated
        self._needs_process = beside_training and num >= _WORTH_A_PROCESS
        self._process: PreparingProcess | None = None
        self._indices: list[int] = []
        self._preparing: asyncio.Task[list[Prompt]] | None = None

    def begin(self, order: PromptOrder | MixtureOrder) -> None:
        """Start on the prompts that `order` will draw next, without changing it."""
        self._indices = copy.deepcopy(order).draw(self._num)
        prepare = self._prepare_apart if self._needs_process else self._prepare
        self._preparing = asyncio.create_task(prepare(self._indices))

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
        process, self._process = self._process, None
        if process is not None:
            process.close()

    async def _prepare(self, indices: list[int]) -> list[Prompt]:
        rendered: dict[int, Prompt] = {}
        batches = in_batches(self._prompts, indices)
        while batch := await asyncio.to_thread(next, batches, None):
            rendered |= batch
        prompts = [rendered[index] for index in indices]
        for function in self._anticipated():
            await asyncio.to_thread(function, prompts)
        return prompts

    async def _prepare_apart(self, indices: list[int]) -> list[Prompt]:
        self._process, functions = self._process or PreparingProcess(self._prompts), self._anticipated()
        prompts, results = await asyncio.to_thread(self._process.prepare, indices, [each.compute for each in functions])
        for function, result in zip(functions, results, strict=True):
            function.remember(prompts, result)
        return prompts
