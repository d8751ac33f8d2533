"""Several workers with the same handler, which keeps no state between calls."""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from typing import Any
from weakref import WeakSet

from gvm_tasks.workers.text import CallError
from gvm_tasks.workers.worker import Load, LostError, Worker

_RESTART_SECONDS = 1.0
_PIPELINE_DEPTH = 64
"""How many calls are sent ahead to a plain handler, which takes them in turn. With only one, it would wait for the
parent's busy interpreter after each call."""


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
        self._max_per_worker = math.ceil(concurrency / size)
        self._limits: dict[Worker, list[int]] = {}
        """For each call in a worker, how many calls it allows there."""
        self._waiting: deque[tuple[int, asyncio.Future[Worker]]] = deque()
        self._workers: set[Worker] = set()
        """All workers that have not been closed, including those that are loading or have ended."""
        self._lost: WeakSet[Worker] = WeakSet()
        self._info: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._supervisors = [asyncio.create_task(self._supervise()) for _ in range(size)]

    async def info(self) -> Any:
        """What the first worker's `load` returned. Raises like `Worker.load`."""
        return await self._info

    async def call(self, *arguments: Any, seconds: float) -> Any:
        """See `Worker.call`. Waiting for a worker does not count towards `seconds`."""
        limit, was_lost = self._max_per_worker, False
        while True:
            assignment: asyncio.Future[Worker] = asyncio.get_running_loop().create_future()
            (self._waiting.appendleft if was_lost else self._waiting.append)((limit, assignment))
            self._dispatch()
            try:
                return await (await assignment).call(*arguments, seconds=seconds)
            except LostError as error:
                worker = assignment.result()
                if not worker.is_concurrent and worker in self._lost:
                    continue  # the oldest call learns of the loss first, and the others had not begun
                self._lost.add(worker)
                num_concurrent = error.num_concurrent if worker.is_concurrent else 1
                if num_concurrent == 1 and (was_lost or error.is_timeout):  # a first crash may be the system's doing
                    raise
            finally:
                if assignment.done() and not assignment.cancelled() and not assignment.exception():
                    self._limits.get(assignment.result(), [limit]).remove(limit)
                    self._dispatch()
            limit, was_lost = max(1, num_concurrent // 4), True

    async def close(self) -> None:
        """End all workers."""
        for supervisor in self._supervisors:
            supervisor.cancel()
        self._info.cancel()
        await asyncio.gather(*self._supervisors, self._info, return_exceptions=True)
        await asyncio.gather(*(worker.close() for worker in self._workers))

    def _dispatch(self) -> None:
        while self._waiting and sum(map(len, self._limits.values())) < self._concurrency:
            limit, assignment = self._waiting[0]
            free = [
                worker
                for worker, limits in self._limits.items()
                if worker.is_usable
                and len(limits) < min([limit if worker.is_concurrent else min(limit, _PIPELINE_DEPTH), *limits])
            ]
            if not free:
                return
            self._waiting.popleft()
            if not assignment.done():
                worker = min(free, key=lambda candidate: len(self._limits[candidate]))
                self._limits[worker].append(limit)
                assignment.set_result(worker)

    async def _supervise(self) -> None:
        while True:
            worker = None
            try:
                self._workers.add(worker := self._new_worker())
                info = await worker.load(self._load, *self._arguments)
                if not self._info.done():
                    self._info.set_result(info)
                self._limits[worker] = []
                self._dispatch()
                await worker.ended.wait()
                del self._limits[worker]
                self._dispatch()
            except (ValueError, OSError, LostError) as error:
                self._fail_start(error)
                await asyncio.sleep(_RESTART_SECONDS)
            if worker is not None:
                await worker.close()
                self._workers.remove(worker)

    def _fail_start(self, error: Exception) -> None:
        if not self._info.done():
            self._info.set_exception(error)
        while self._waiting and not self._limits:
            if not (assignment := self._waiting.popleft()[1]).done():
                assignment.set_exception(CallError(f"has workers that end before they take a call: {error}"))
