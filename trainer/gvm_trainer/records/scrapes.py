"""Notes when /metrics is scraped, so that a learner does not exit before Prometheus has its final figures."""

import asyncio
import time
from collections import deque
from collections.abc import Iterable
from itertools import pairwise

from prometheus_client import Metric
from prometheus_client.registry import Collector

_LONGEST_WAIT_SECONDS = 61.0
"""The dashboards need a scrape every minute."""
_POLL_SECONDS = 0.1


class Scrapes(Collector):
    """A collector without metrics."""

    def __init__(self) -> None:
        self._times: deque[float] = deque(maxlen=4)
        """Several, because the scrapes of two replicas alternate between short and long gaps."""

    def collect(self) -> Iterable[Metric]:
        """Note a scrape."""
        self._times.append(time.monotonic())
        return ()

    def deadline(self) -> float:
        """The monotonic time at which the next scrape is overdue. 0 if nothing scrapes regularly."""
        times = self._times.copy()
        gaps = [after - before for before, after in pairwise(times)]
        return times[-1] + min(1.5 * max(gaps) + 1, _LONGEST_WAIT_SECONDS) if gaps else 0.0

    async def wait_for_one_after(self, moment: float) -> None:
        """Return once there has been a scrape since that monotonic time, or none is to be expected."""
        while time.monotonic() < self.deadline() and self._times[-1] < moment:
            await asyncio.sleep(_POLL_SECONDS)
