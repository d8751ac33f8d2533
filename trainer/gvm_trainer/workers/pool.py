"""Several workers with the same handler, which keeps no state between calls."""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from typing import Any
from weakref import WeakSet

from gvm_trainer.workers.text import CallError
from gvm_trainer.workers.worker import Load, LostError, Worker

_RESTART_SECONDS = 1.0
_AHEAD = 64
"""Calls that are sent to a plain handler, which takes them in turn. With one, it would wait for the parent's busy
interpreter after each."""


class Pool:
    """Queues calls, and replaces workers that end. A call that hangs or crashes costs no other call its result.

    The calls of a lost worker are repeated, each time with at most a quarter as many in a process. A call only fails
    when it was alone.

    Args:
        new_worker: starts a process.
        load, arguments: see `Worker.load`.
        concurrency: most calls in all workers together.
    """

    def __init__(
        self, new_worker: Callable[[], Worker], load: Load, *arguments: Any, size: int, concurrency: int
    ) -> None:
        self._new_worker, self._load, self._arguments, self._concurrency = new_worker, load, arguments, concurrency
        self._most = math.ceil(concurrency / size)
        self._limits: dict[Worker, list[int]] = {}
        """For each call in a worker, how many calls it allows there."""
        self._waiting: deque[tuple[int, asyncio.Future[Worker]]] = deque()
        self._workers: set[Worker] = set()
        """All that have not been closed, also those that are loading or have ended."""
        self._lost: WeakSet[Worker] = WeakSet()
        self._about: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._keepers = [asyncio.create_task(self._keep()) for _ in range(size)]

    async def about(self) -> Any:
        """What the first worker's `load` returned. Raises like `Worker.load`."""
        return await self._about

    async def call(self, *arguments: Any, seconds: float) -> Any:
        """See `Worker.call`. Waiting for a worker does not count towards `seconds`."""
        limit, was_lost = self._most, False
        while True:
            place: asyncio.Future[Worker] = asyncio.get_running_loop().create_future()
            (self._waiting.appendleft if was_lost else self._waiting.append)((limit, place))
            self._dispatch()
            try:
                return await (await place).call(*arguments, seconds=seconds)
            except LostError as error:
                worker = place.result()
                if not worker.is_concurrent and worker in self._lost:
                    continue  # the oldest call learns of the loss first, and the others had not begun
                self._lost.add(worker)
                company = error.company if worker.is_concurrent else 1
                if company == 1 and (was_lost or error.is_timeout):  # a first crash may be the system's doing
                    raise
            finally:
                if place.done() and not place.cancelled() and not place.exception():
                    self._limits.get(place.result(), [limit]).remove(limit)
                    self._dispatch()
            limit, was_lost = max(1, company // 4), True

    async def close(self) -> None:
        """End all workers."""
        for keeper in self._keepers:
            keeper.cancel()
        self._about.cancel()
        await asyncio.gather(*self._keepers, self._about, return_exceptions=True)
        await asyncio.gather(*(worker.close() for worker in self._workers))

    def _dispatch(self) -> None:
        while self._waiting and sum(map(len, self._limits.values())) < self._concurrency:
            limit, place = self._waiting[0]
            free = [
                worker
                for worker, limits in self._limits.items()
                if worker.is_usable
                and len(limits) < min([limit if worker.is_concurrent else min(limit, _AHEAD), *limits])
            ]
            if not free:
                return
            self._waiting.popleft()
            if not place.done():
                worker = min(free, key=lambda each: len(self._limits[each]))
                self._limits[worker].append(limit)
                place.set_result(worker)

    async def _keep(self) -> None:
        while True:
            worker = None
            try:
                self._workers.add(worker := self._new_worker())
                about = await worker.load(self._load, *self._arguments)
                if not self._about.done():
                    self._about.set_result(about)
                self._limits[worker] = []
                self._dispatch()
                await worker.ended.wait()
                del self._limits[worker]
                self._dispatch()
            except (ValueError, OSError, LostError) as error:
                self._cannot_start(error)
                await asyncio.sleep(_RESTART_SECONDS)
            if worker is not None:
                await worker.close()
                self._workers.remove(worker)

    def _cannot_start(self, error: Exception) -> None:
        if not self._about.done():
            self._about.set_exception(error)
        while self._waiting and not self._limits:
            if not (place := self._waiting.popleft()[1]).done():
                place.set_exception(CallError(f"has workers that end before they take a call: {error}"))
