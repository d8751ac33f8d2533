"""The rollout servers as the learner sees them: addresses, load, and which ones to avoid for a while.

One object belongs to one event loop, and only name resolution waits.
"""

import asyncio
import socket
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Self

import httpx2

from gvm_host.concurrency import in_background
from gvm_trainer.process.termination import ServerError as ServerError

DNS_PREFIX = "dns+"
LOOKUP_SECONDS = 3.0
"""Time between address lookups. A deleted pod disappears from DNS at once, but does not announce its end in any other
way."""
CONNECT_SECONDS = 5.0
"""Time limit for connecting. Within a cluster this takes milliseconds, but the address of a lost pod never answers."""
MAX_COOL_DOWN_SECONDS = 15.0
"""Longest time for which a failed server is avoided. A restart takes about half a minute."""
BUSY_SECONDS = 1.0
"""Time after which a request checks for a free place, even if nothing announced one."""


class RolloutError(ServerError):
    """No rollout server could answer the request."""


class ServerGoneError(ServerError):
    """The server's address is no longer listed, so another server must answer the request."""

    @classmethod
    def of(cls, url: str) -> Self:
        """The error for the server at this URL."""
        return cls(f"rollout server {url}: DNS no longer lists its address")


def http_timeout(seconds: float) -> httpx2.Timeout:
    """The timeout for a call that may take `seconds` once it is connected."""
    return httpx2.Timeout(seconds, connect=min(seconds, CONNECT_SECONDS))


async def resolve_servers(urls: Sequence[str]) -> list[str]:
    """The servers' base URLs. `dns+http://host:port` becomes one URL for every address of the host.

    A host without an address adds none, like a headless Service without a ready pod.

    Raises:
        RolloutError: the name service does not answer.
        ValueError: the scheme, host or port of a URL is missing or invalid.
    """
    resolved: list[str] = []
    for url in urls:
        expanded = await _resolve(url) if url.startswith(DNS_PREFIX) else [url.rstrip("/")]
        resolved.extend(address for address in expanded if address not in resolved)
    return resolved


async def _resolve(url: str) -> list[str]:
    parsed = httpx2.URL(url.removeprefix(DNS_PREFIX))
    if not parsed.host or parsed.port is None:
        raise ValueError(f"rollout server {url!r}: give it as dns+http://host:port")
    try:
        loop = asyncio.get_running_loop()
        records = await loop.getaddrinfo(parsed.host, parsed.port, type=socket.SOCK_STREAM)
    except OSError as error:
        if isinstance(error, socket.gaierror) and error.errno in (socket.EAI_NONAME, socket.EAI_NODATA):
            return []
        raise RolloutError(f"rollout server {url}: {error}") from error
    return [str(parsed.copy_with(host=host)).rstrip("/") for host in sorted({str(a[4][0]) for a in records})]


class Names:
    """The configured server names, and their current addresses, see `resolve_servers`."""

    def __init__(self, urls: Sequence[str], *, lookup_seconds: float = LOOKUP_SECONDS) -> None:
        self._urls = tuple(urls)
        self._lookup_seconds = lookup_seconds
        self.listed: list[str] = []
        """The addresses found by the last successful lookup."""
        self.trouble = ""
        """Why there are no addresses, or why the last lookup failed."""

    def __str__(self) -> str:
        """The names, for messages."""
        return ", ".join(self._urls)

    async def look_up(self) -> list[str]:
        """Look up the names and return their addresses, of which there may be none."""
        try:
            self.listed = await resolve_servers(self._urls)
            self.trouble = "" if self.listed else "DNS has no address for this name"
        except RolloutError as error:
            # The name service may fail for a moment, while the known servers still exist.
            self.trouble = str(error)
        return self.listed

    @asynccontextmanager
    async def following(self, update: Callable[[list[str]], None]) -> AsyncIterator[None]:
        """Repeat the lookup during the block, and pass the results to `update`."""

        async def follow() -> None:
            while True:
                await asyncio.sleep(self._lookup_seconds)
                update(await self.look_up())

        async with in_background(follow()):
            yield


@dataclass(eq=False)
class Address:
    """A server's address while it is listed, and the calls in progress there."""

    url: str
    is_gone: bool = False
    _calls: set[asyncio.Timeout] = field(default_factory=set)

    @asynccontextmanager
    async def while_listed(self) -> AsyncIterator[None]:
        """Interrupt the block if the address disappears.

        A pod that is deleted by force does not close its connections. Only the name service shows that no answer will
        come.

        Raises:
            ServerGoneError: the address has disappeared.
        """
        if self.is_gone:
            raise ServerGoneError.of(self.url)
        call = asyncio.timeout(None)
        try:
            async with call:
                self._calls.add(call)
                yield
        except TimeoutError as error:
            if not call.expired():
                raise  # a time limit inside the block
            raise ServerGoneError.of(self.url) from error
        finally:
            self._calls.discard(call)

    def vanish(self) -> None:
        """Interrupt all calls, including later ones."""
        self.is_gone = True
        for call in self._calls:
            call.reschedule(0.0)


@dataclass(kw_only=True, eq=False)
class Server(Address):
    """A server, and what the learner has requested from it."""

    num_samples: int = 0
    num_failures: int = 0
    """Failures in a row. Above zero, only one request at a time is sent."""
    retry_at: float = 0.0
    last_failure: str = ""


@dataclass(kw_only=True, eq=False)
class Fleet:
    """Chooses a server for each call: the healthy one with the most room.

    A failed server is avoided for `cool_down_seconds`, which doubles with each further failure up to 15 s. If requests
    have waited for `outage_seconds` without a healthy server, they fail once no server is being tried. Only a success
    ends the outage before that. `concurrency` limits the samples in flight at one server, over all requests.
    """

    concurrency: int
    cool_down_seconds: float
    outage_seconds: float
    clock: Callable[[], float] = time.monotonic
    servers: dict[str, Server] = field(default_factory=dict)
    _failing_since: float | None = None
    _last_failure: str = ""

    @property
    def urls(self) -> list[str]:
        """The known servers, in the order given."""
        return list(self.servers)

    def update(self, urls: Iterable[str]) -> None:
        """Set the existing servers. Those that remain keep their record, and calls to the others are interrupted."""
        before = self.servers
        self.servers = {url: before.get(url) or Server(url=url) for url in urls}
        for url, server in before.items():
            if url not in self.servers:
                server.vanish()

    def pick_room(
        self, fewest: int, most: int, preferred: str = "", *, url: str | None = None
    ) -> tuple[Server, int] | None:
        """Reserve places for `fewest` to `most` samples at the server with the most room (or at `url`), or return None.

        A server that failed is tried with `fewest` samples and nothing else. Samples wait for the server at
        `preferred` as long as it is healthy and no other one is idle.

        Raises:
            ServerGoneError: there is no server at `url`.
        """
        if url is not None and url not in self.servers:
            raise ServerGoneError.of(url)
        now = self.clock()
        fewest = min(fewest, self.concurrency)
        if url is not None and self.is_healthy(url):  # a short probe, which must not wait for long responses to end
            self.servers[url].num_samples += fewest
            return self.servers[url], fewest
        rooms = [
            (self._num_places(server, fewest), server) for server in self._candidates(url) if server.retry_at <= now
        ]
        if url is None and self.is_healthy(preferred):
            at_preferred = [
                (places, server) for places, server in rooms if server.url == preferred and places >= fewest
            ]
            rooms = at_preferred or [(places, server) for places, server in rooms if not server.num_samples]
        num_places, server = max(rooms, key=lambda room: room[0], default=(0, None))
        if server is None or num_places < fewest:
            return None
        # Divide the samples among the servers, instead of giving them all to one.
        share = max(fewest, -(-most // max(sum(places >= fewest for places, _ in rooms), 1)))
        num_samples = min(num_places, most, share)
        server.num_samples += num_samples
        return server, num_samples

    def _num_places(self, server: Server, fewest: int) -> int:
        if server.num_failures:
            return 0 if server.num_samples else fewest
        return self.concurrency - server.num_samples

    def release(self, server: Server, num_samples: int) -> None:
        """Return the places, whatever the result of the request."""
        server.num_samples -= num_samples

    def record_success(self, server: Server) -> None:
        """Reset the server's failures, and end the outage."""
        server.num_failures = 0
        server.retry_at = 0.0
        self._failing_since = None

    def record_failure(self, server: Server, cause: str) -> None:
        """Avoid the server for a while.

        Requests that were in flight when it failed report one after another, and count as one failure.
        """
        now = self.clock()
        server.last_failure = cause
        self._last_failure = f"rollout server {server.url}: {cause}"
        if server.retry_at <= now:
            server.num_failures += 1
            pause = self.cool_down_seconds * 2 ** min(server.num_failures - 1, 20)  # or it would overflow
            server.retry_at = now + min(pause, MAX_COOL_DOWN_SECONDS)
        if self._failing_since is None and not self.is_healthy():
            self._failing_since = now

    def is_healthy(self, url: str | None = None) -> bool:
        """Whether any server (or the one at `url`) is healthy."""
        return any(server.num_failures == 0 for server in self._candidates(url))

    def worst(self, url: str | None = None) -> Server | None:
        """The server (or the one at `url`) with the most failures in a row. None if none is known."""
        return max(self._candidates(url), key=lambda server: server.num_failures, default=None)

    def _candidates(self, url: str | None) -> list[Server]:
        return [server for server in self.servers.values() if url in (None, server.url)]

    def seconds_to_wait(self, *, who: str = "sampling", url: str | None = None) -> float:
        """How long to wait for a free place (at `url`, if given) on behalf of `who`.

        Raises:
            RolloutError: requests have waited for longer than `outage_seconds` while every server failed or none
                existed, and no server is being tried.
        """
        now = self.clock()
        if self.is_healthy(url):
            return BUSY_SECONDS
        if url is None:
            self._check_outage(now, who)
        return max(0.02, min((server.retry_at for server in self._candidates(url)), default=now + BUSY_SECONDS) - now)

    def _check_outage(self, now: float, who: str) -> None:
        if self._failing_since is None:
            self._failing_since = now
        waited = now - self._failing_since
        # The first sample of a server that is being tried may take longer than that.
        if waited > self.outage_seconds and not any(server.num_samples for server in self.servers.values()):
            asked = ", ".join(self.servers) or "DNS lists none"
            last = f"; last error: {self._last_failure}" if self._last_failure else ""
            raise RolloutError(f"{who} has been waiting for a rollout server for {waited:.0f} s ({asked}){last}")
