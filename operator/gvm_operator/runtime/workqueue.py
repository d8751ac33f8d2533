"""A queue of jobs to reconcile, like client-go's work queue: each job at most once, and never twice in parallel."""

import asyncio
from collections.abc import Hashable


class WorkQueue[K: Hashable]:
    """Keys waiting for a worker, on one event loop.

    A key that is added while a worker has it returns to the queue afterwards. If it is requested several times, the
    earliest time counts.
    """

    def __init__(self) -> None:
        self._ready: asyncio.Queue[K] = asyncio.Queue()
        self._waiting: set[K] = set()
        self._at_work: set[K] = set()
        self._again: set[K] = set()
        self._timers: dict[K, asyncio.TimerHandle] = {}

    def __len__(self) -> int:
        """Number of keys that are due."""
        return len(self._waiting)

    def add(self, key: K) -> None:
        """Add a key that is due now."""
        self.forget(key)
        if key in self._at_work:
            self._again.add(key)
        elif key not in self._waiting:
            self._waiting.add(key)
            self._ready.put_nowait(key)

    def add_after(self, key: K, seconds: float) -> None:
        """Add a key that is due later, unless it is due earlier already."""
        loop = asyncio.get_running_loop()
        when = loop.time() + max(0.0, seconds)
        timer = self._timers.get(key)
        if timer is not None and timer.when() <= when:
            return
        self.forget(key)
        self._timers[key] = loop.call_at(when, self.add, key)

    def forget(self, key: K) -> None:
        """Remove a key that is due later."""
        if timer := self._timers.pop(key, None):
            timer.cancel()

    async def get(self) -> K:
        """The next key. Call `done` afterwards."""
        key = await self._ready.get()
        self._waiting.discard(key)
        self._at_work.add(key)
        return key

    def done(self, key: K) -> None:
        """Report that a worker has finished with a key."""
        self._at_work.discard(key)
        if key in self._again:
            self._again.discard(key)
            self.add(key)
