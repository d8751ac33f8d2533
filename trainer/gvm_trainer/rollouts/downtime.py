"""Counts the time for which the learner waits because no rollout server works."""

import time
from collections.abc import Iterator
from contextlib import contextmanager


class Downtime:
    """A clock that only runs while at least one request is waiting."""

    def __init__(self) -> None:
        self._num_waiting = 0
        self._since = 0.0
        self._earlier_seconds = 0.0

    def seconds(self) -> float:
        """The time so far, including a wait that has not ended."""
        current = time.perf_counter() - self._since if self._num_waiting else 0.0
        return self._earlier_seconds + current

    @contextmanager
    def waiting(self) -> Iterator[None]:
        """Count the duration of the block. Blocks that overlap count once."""
        if not self._num_waiting:
            self._since = time.perf_counter()
        self._num_waiting += 1
        try:
            yield
        finally:
            self._num_waiting -= 1
            if not self._num_waiting:
                self._earlier_seconds += time.perf_counter() - self._since
