"""Notices a server that accepts connections but no longer answers, as when its engine hangs.

Calls to such a server only fail after many minutes, because a long response or a weight sync may take that long. So
this only reports the server, and changes no call.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Sequence

import httpx2

from gvm_api.progress import Waiting

logger = logging.getLogger(__name__)

PAUSE_SECONDS, TIMEOUT_SECONDS, NUM_MISSES = 10.0, 40.0, 2
"""A server is reported within 100 s. One miss is not enough, because the learner itself may have been busy."""
_PATH = "/weight_info"
"""Unlike /health, it waits for the engine."""


class Heartbeat:
    """Asks each server for a sign of life. `urls` gives the current servers."""

    def __init__(self, http: httpx2.AsyncClient, urls: Callable[[], Sequence[str]]) -> None:
        self._http, self._urls = http, urls
        self._misses: dict[str, list[float]] = {}
        """When the unanswered requests to each server were sent, as Unix times."""

    @property
    def silent(self) -> Waiting | None:
        """The first server that has stopped answering, if any."""
        for url in self._urls():
            if len(misses := self._misses.get(url, [])) >= NUM_MISSES:
                return Waiting(who="the learner", target=url, cause="it has stopped answering", since=misses[0])
        return None

    async def run(self) -> None:
        """Ask until cancelled. Each server has its own pace, so that a silent one does not delay the others."""
        asking: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                await asyncio.sleep(PAUSE_SECONDS)
                asking = {url: task for url, task in asking.items() if not task.done()}
                asking |= {url: group.create_task(self._ask(url)) for url in self._urls() if url not in asking}

    async def _ask(self, url: str) -> None:
        sent = time.time()
        try:
            await self._http.get(url + _PATH, timeout=TIMEOUT_SECONDS)
        except httpx2.TimeoutException:
            misses = self._misses.setdefault(url, [])
            misses.append(sent)
            if len(misses) == NUM_MISSES:
                logger.warning("rollout server %s has not answered for %.0f s", url, time.time() - misses[0])
        except httpx2.HTTPError:  # calls to it fail at once too, and are reported then
            self._misses.pop(url, None)
        else:
            self._misses.pop(url, None)
