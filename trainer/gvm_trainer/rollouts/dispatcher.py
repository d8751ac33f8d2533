"""Assigns calls to servers: waits for free places, records failures, and reports what it is waiting for."""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress

import httpx2

from gvm_api.progress import Waiting
from gvm_tasks.datatypes.completion import Completion
from gvm_trainer.rollouts import samples_api
from gvm_trainer.rollouts.cache_room import CacheRoom
from gvm_trainer.rollouts.downtime import Downtime
from gvm_trainer.rollouts.messages import NotDrawn, UnusableAnswerError
from gvm_trainer.rollouts.servers import Fleet, Names, RolloutError, Server
from gvm_trainer.rollouts.stream import CallDemand
from gvm_trainer.rollouts.usage import Usage

logger = logging.getLogger(__name__)


class Dispatcher:
    """The state of the servers that all streams of a client share. See `RolloutClient` for the arguments.

    With `spare_places`, each server gets as many samples as it has places, less these.
    """

    def __init__(
        self,
        names: Names,
        fleet: Fleet,
        *,
        timeout_seconds: float,
        on_stale: Callable[[str], Awaitable[None]] | None,
        spare_places: int | None = None,
    ) -> None:
        self._names, self.fleet, self._spare_places = names, fleet, spare_places
        self._timeout_seconds, self._on_stale = timeout_seconds, on_stale
        self._cache_room = CacheRoom(most=fleet.concurrency)
        self.usage = Usage(concurrency=fleet.concurrency)
        self.downtime = Downtime()
        self._changed = asyncio.Event()
        """Set when a place becomes free, or when servers appear or disappear."""
        self.waiting: Waiting | None = None
        """What requests are waiting for, if no server is available."""
        self.expected_version: int | None = None
        """The policy version that new calls must get; None accepts any."""
        self._incoming_version: int | None = None
        self._num_restoring = 0
        self._loading = asyncio.Condition()
        """Held during a sync, which must not load weights into a server at the same time as `restore`."""
        self.skipped_versions = 0
        """Later versions with the same weights, which the servers were not sent."""
        self.check_restored: Callable[[str], Awaitable[None]] | None = None
        """Awaited with a server's URL after `on_stale`. If it raises a RolloutError, sampling fails."""

    def following(self) -> AbstractAsyncContextManager[None]:
        """Follow the servers' addresses during the block."""
        return self._names.following(self._update)

    async def look_up(self) -> None:
        """Look up the servers' addresses now."""
        self._update(await self._names.look_up())

    async def first_unhealthy(self, http: httpx2.AsyncClient) -> str:
        """The first server that fails its health check, with the cause. Empty if all pass."""
        await self.look_up()
        if not self.fleet.urls:
            return f"rollout server {self._names}: {self._names.trouble}"
        try:
            for url in self.fleet.urls:
                (await http.get(f"{url}/health", timeout=5.0)).raise_for_status()
                info = (await http.get(url + samples_api.INFO_PATH, timeout=5.0)).raise_for_status().json()
                self._cache_room.cache_tokens = self.usage.cache_tokens = info["cache_tokens"]
                if self._spare_places is not None and "places" in info:  # rollout.image may be older
                    most = max(1, info["places"] - self._spare_places)
                    self.fleet.concurrency = self._cache_room.most = self.usage.concurrency = most
        except httpx2.HTTPError as error:
            return f"rollout server {url}: {error!r}"
        return ""

    def version_fault(self, answer: Completion | NotDrawn, oldest: int | None) -> str:
        """Why an answer is not from the weights of the syncs since its call, which expected the version `oldest`.

        Empty if it is, or has failed for another reason.
        """
        if isinstance(answer, NotDrawn):
            return answer.cause if answer.is_unversioned else ""
        if oldest is None or self.expected_version is None:
            return ""
        newest = self.expected_version if self._incoming_version is None else self._incoming_version
        wrong = [version for version in answer.versions if not oldest <= version <= newest]
        return f"is at policy version {wrong[0]}, not {self.expected_version}" if wrong else ""

    @asynccontextmanager
    async def syncing(self, version: int) -> AsyncIterator[None]:
        """Accept tokens of this version too, and restore no server during the block."""
        async with self._loading:
            await self._loading.wait_for(lambda: not self._num_restoring)
            self._incoming_version = version
            try:
                yield
            finally:
                self._incoming_version = None

    def count_samples_as(self, version: int) -> None:
        """Give samples this policy version, which has the same weights as `expected_version`."""
        assert self.expected_version is not None, "a sync comes first"
        self.skipped_versions = version - self.expected_version

    def record_answer(self, server: Server) -> None:
        """Record a valid answer from a server."""
        self.fleet.record_success(server)
        self._clear_waiting()

    def record_sample(self, completion: Completion) -> None:
        """Adapt the number of samples at each server to the lengths of responses."""
        self._cache_room.add(num_prompt=len(completion.request.token_ids), num_response=len(completion.token_ids))
        self.fleet.concurrency = self._cache_room.num_samples

    def record_failure(self, server: Server, cause: str) -> None:
        """Record a server's failure, and avoid it for a while."""
        self.fleet.record_failure(server, cause)
        self._changed.set()

    def release(self, server: Server, num_samples: int) -> None:
        """Return the places of a call."""
        self.fleet.release(server, num_samples)
        self._changed.set()

    async def restore(self, server: Server, fault: str) -> None:
        """Load the expected policy version into a server, if `fault` says that it has another one.

        Raises:
            UnusableAnswerError: there is no function for this.
            ServerError: loading failed.
        """
        if self._on_stale is None:
            raise UnusableAnswerError(fault)
        async with self._loading:
            self._num_restoring += 1
        try:
            await self._on_stale(server.url)
            if self.check_restored is not None:
                await self.check_restored(server.url)
        finally:
            self._num_restoring -= 1
            async with self._loading:
                self._loading.notify_all()

    async def find_servers(self) -> list[str]:
        """Wait until there are servers for a weight sync, and return their URLs.

        Raises:
            RolloutError: there were none for the fleet's `outage_seconds`.
        """
        await self.look_up()
        while not self.fleet.urls:
            self._changed.clear()
            await self._wait_for_change("the weight sync")
        if self.fleet.is_healthy():
            self._clear_waiting()
        return self.fleet.urls

    def _update(self, urls: list[str]) -> None:
        if urls != self.fleet.urls:
            logger.info("rollout servers: %s", ", ".join(urls) or "none")
            self.fleet.update(urls)
            self._changed.set()

    async def reserve(
        self, wanted: Callable[[], CallDemand], url: str | None, has_turn: Callable[[], bool]
    ) -> tuple[Server, int]:
        """Wait until a server (or the one at `url`) has room for the samples waiting by then, and reserve places."""
        while True:
            self._changed.clear()
            demand = wanted()
            if (demand.server or has_turn()) and (reservation := self.fleet.pick_room(*demand, url=url)) is not None:
                self._changed.set()  # it may be another stream's turn now
                if reservation[0].num_failures == 0:
                    self._clear_waiting()
                return reservation
            await self._wait_for_change(_waiter_name(url), url)

    def check_wait(self, url: str, seconds: float) -> None:
        """Give up on one particular server. If no other works either, it has the time of an outage."""
        server = self.fleet.worst(url)
        limit = self._timeout_seconds if self.fleet.is_healthy() else self.fleet.outage_seconds
        if server is not None and server.num_failures and seconds > limit:
            raise RolloutError(
                f"{_waiter_name(url)} has been waiting for rollout server {url} for {seconds:.0f} s; last error: "
                f"{server.last_failure}"
            )

    async def _wait_for_change(self, who: str, url: str | None = None) -> None:
        seconds = self.fleet.seconds_to_wait(who=who, url=url)
        if not self.fleet.is_healthy(url):
            self._note_waiting(who, self.fleet.worst(url))
        counting = nullcontext() if self.fleet.is_healthy() else self.downtime.waiting()
        with counting, suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._changed.wait()

    def _note_waiting(self, who: str, server: Server | None) -> None:
        """Log once that `who` is waiting for a server, and keep the cause up to date."""
        if server is None:
            target, cause = str(self._names), self._names.trouble
        else:
            target, cause = server.url, server.last_failure
        if self.waiting is not None:
            self.waiting = self.waiting.model_copy(update={"target": target, "cause": cause})
        elif server is None or server.num_failures > 1:  # a server may reject one request and accept the next
            self.waiting = Waiting(who=who, target=target, cause=cause, since=time.time())
            logger.warning("%s is waiting for rollout server %s: %s", who, target, cause)

    def _clear_waiting(self) -> None:
        if self.waiting is not None:
            seconds = time.time() - self.waiting.since
            logger.warning("%s continues after %.0f s", self.waiting.who, seconds)
            self.waiting = None


def _waiter_name(url: str | None) -> str:
    return "sampling" if url is None else "the parity probe"
