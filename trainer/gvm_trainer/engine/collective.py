"""Calls the engine on all ranks, in a thread next to the event loop."""

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import cast

import torch

from gvm_trainer.engine.engine import Engine
from gvm_trainer.engine.gang import Gang


@dataclass(frozen=True, kw_only=True, slots=True)
class Collective:
    """The leader's access to the engines of all ranks. Create it with `open_collective`."""

    gang: Gang
    engine: Engine
    worker: ThreadPoolExecutor

    async def call[**P, T](self, method: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Call a method of the engine on every rank, and return the leader's result."""
        assert not kwargs, "ranks pass arguments by position only"
        return cast(T, await self.in_worker(partial(self.gang.call, self.engine, method.__name__, *args)))

    async def in_worker[T](self, call: Callable[[], T]) -> T:
        """Run a function on the engine's thread."""
        return await asyncio.get_running_loop().run_in_executor(self.worker, call)


@contextmanager
def open_collective(gang: Gang, engine: Engine) -> Iterator[Collective]:
    """Create a Collective with a single thread, because CUDA's current device belongs to a thread."""
    start = partial(torch.cuda.set_device, gang.device) if gang.device.type == "cuda" else None
    with ThreadPoolExecutor(max_workers=1, thread_name_prefix="engine", initializer=start) as worker:
        yield Collective(gang=gang, engine=engine, worker=worker)
