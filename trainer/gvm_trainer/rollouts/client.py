"""Draws samples from the rollout servers, each exactly once, even if servers fail.

A request goes one way: `stream` combines samples into calls, `call` makes one, and `dispatcher` gives it a server.
"""

import itertools
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Self

import httpx2

from gvm_api import env
from gvm_api.progress import Waiting
from gvm_api.spec.roles import USUAL_CONCURRENCY
from gvm_host.concurrency import gather_or_cancel
from gvm_trainer.process.readiness import wait_for
from gvm_trainer.rollouts import samples_api
from gvm_trainer.rollouts.call import ServerCall
from gvm_trainer.rollouts.dispatcher import Dispatcher
from gvm_trainer.rollouts.heartbeat import Heartbeat
from gvm_trainer.rollouts.messages import SamplingParams, Stop
from gvm_trainer.rollouts.servers import LOOKUP_SECONDS, Fleet, Names, RolloutError, http_timeout
from gvm_trainer.rollouts.stream import CallDemand, SampleStream

KEEPALIVE_SECONDS = 2.0
"""Shorter than the 5 s after which vLLM closes an idle connection, so that no request uses a closing one."""


class RolloutClient:
    """Samples from one or more vLLM servers.

    Args:
        urls: base URLs. `dns+http://host:port` stands for all current addresses of the host: new ones are used, and
            requests to those that disappear are repeated elsewhere at once.
        max_tokens, temperature, top_p: the `SamplingParams` of training.
        concurrency: most samples that one server draws at the same time. It gets fewer if its cache is too small.
            None: as many as the servers have places for, which `wait_until_ready` asks them.
        num_probes: how many of those places are left to probes.
        timeout_seconds: time limit for one call.
        startup_seconds: how long a server may take to start. If none works, requests wait for both times together,
            because a server that hangs is only replaced after a while.
        retries: how often a request is repeated after a server accepted it and then failed.
        stop_token_ids, stop_strings: see `Stop`.
        cool_down_seconds: how long a server is avoided after a failure. It doubles with each further failure.
        on_stale: called with the URL of a server that does not have `expected_version`, e.g. because it was restarted,
            to update it. Without this function such a server counts as failing.
        before_use: awaited before the servers are used, in case they have to be woken up. Returns whether that has
            left them without weights. Unless a sync follows, `on_stale` then brings those back.
        lookup_seconds: time between two lookups of the servers' addresses.
        transport: how to reach the servers, if not over the network.
    """

    def __init__(
        self,
        urls: Sequence[str],
        *,
        max_tokens: int,
        temperature: float = 1.0,
        top_p: float = 1.0,
        concurrency: int | None,
        num_probes: int = 0,
        timeout_seconds: float,
        startup_seconds: float = 0.0,
        retries: int,
        stop_token_ids: Sequence[int] = (),
        stop_strings: Sequence[str] = (),
        cool_down_seconds: float = 1.0,
        on_stale: Callable[[str], Coroutine[None, None, None]] | None = None,
        before_use: Callable[[], Awaitable[bool]] | None = None,
        lookup_seconds: float = LOOKUP_SECONDS,
        transport: httpx2.AsyncBaseTransport | None = None,
    ) -> None:
        if not urls:
            raise ValueError("urls: at least one rollout server is needed")
        self.training = SamplingParams(max_tokens=max_tokens, temperature=temperature, top_p=top_p)
        self._timeout_seconds = timeout_seconds
        self._retries = retries
        self._stop = Stop(token_ids=tuple(stop_token_ids), strings=tuple(stop_strings))
        self._before_use, self._on_stale = before_use, on_stale
        self._lack_weights = False
        most = concurrency or USUAL_CONCURRENCY
        outage_seconds = timeout_seconds + startup_seconds
        self.dispatcher = Dispatcher(
            Names(urls, lookup_seconds=lookup_seconds),
            Fleet(concurrency=most, cool_down_seconds=cool_down_seconds, outage_seconds=outage_seconds),
            timeout_seconds=timeout_seconds,
            on_stale=on_stale,
            spare_places=None if concurrency else num_probes,
        )
        self.usage = self.dispatcher.usage
        self.downtime = self.dispatcher.downtime
        self.http = httpx2.AsyncClient(
            headers=env.authorization(),
            timeout=http_timeout(timeout_seconds),
            limits=httpx2.Limits(max_connections=None, keepalive_expiry=KEEPALIVE_SECONDS),
            transport=transport,
            trust_env=False,
        )
        self.heartbeat = Heartbeat(self.http, lambda: self.dispatcher.fleet.urls)
        self._stack = AsyncExitStack()
        self._streams: dict[SampleStream, float] = {}
        """With their ranks. Free places go to the lowest."""
        self._ranks = itertools.count(1)
        self._num_retries = 0

    @property
    def expected_version(self) -> int | None:
        """The policy version that new calls must get; None accepts any. The loop sets it after each sync."""
        return self.dispatcher.expected_version

    @expected_version.setter
    def expected_version(self, version: int | None) -> None:
        self.dispatcher.expected_version, self.dispatcher.skipped_versions = version, 0
        self._lack_weights = False

    @property
    def waiting(self) -> Waiting | None:
        """What requests are waiting for, if no server is available."""
        return self.dispatcher.waiting

    @property
    def num_retries(self) -> int:
        """Samples that were requested again since the client was created."""
        return self._num_retries + sum(stream.num_retries for stream in self._streams)

    @property
    def num_waiting(self) -> int:
        """Number of requested samples that have not arrived yet."""
        return sum(stream.num_asked - stream.num_drawn for stream in self._streams)

    @property
    def num_servers(self) -> int:
        """Number of known servers."""
        return len(self.dispatcher.fleet.urls)

    async def __aenter__(self) -> Self:
        """Start to follow the servers' addresses."""
        await self._stack.enter_async_context(self.dispatcher.following())
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        """Close all connections."""
        await self._stack.aclose()
        await self.http.aclose()

    async def prepare(self) -> None:
        """Wait until the servers can be used."""
        if self._before_use is not None and await self._before_use():
            self._lack_weights = True

    async def wait_until_ready(self, timeout_seconds: float) -> None:
        """Wait until every server answers its health check. Raises RolloutError like `wait_for`."""
        await wait_for(partial(self.dispatcher.first_unhealthy, self.http), timeout_seconds, RolloutError)

    @asynccontextmanager
    async def stream(
        self, params: SamplingParams | None = None, *, url: str | None = None
    ) -> AsyncIterator[SampleStream]:
        """A stream of samples, from any server or the one at `url`. `params` defaults to those of training.

        Streams for training get free places in the order in which they began, and after all others.

        Besides its own errors, `SampleStream.draw` raises a ServerGoneError if the server at `url` is not listed.
        """
        rank = next(self._ranks) if params is None else 0
        params = params or self.training

        def has_turn() -> bool:
            return not any(other.wants_room for other, its_rank in self._streams.items() if its_rank < rank)

        silence = samples_api.silence_limit(params.max_tokens, floor_seconds=self._timeout_seconds)
        endpoint = partial(samples_api.stream, self.http, params=params, stop=self._stop, silence_seconds=silence)
        await self.prepare()
        await self.dispatcher.look_up()
        if self._lack_weights and self._on_stale is not None:
            await gather_or_cancel(self._on_stale(server) for server in self.dispatcher.fleet.urls)
            self._lack_weights = False
        started = time.monotonic()

        async def reserve(wanted: Callable[[], CallDemand]) -> tuple[ServerCall, int]:
            if url is not None:
                self.dispatcher.check_wait(url, time.monotonic() - started)
            server, num_samples = await self.dispatcher.reserve(wanted, url, has_turn)
            return ServerCall(self.dispatcher, server, endpoint, num_samples, is_pinned=url is not None), num_samples

        async with SampleStream(reserve, retries=self._retries) as stream:
            self._streams[stream] = rank if url is None else math.inf  # nobody waits for a probe of a failing server
            try:
                yield stream
            finally:
                del self._streams[stream]
                self._num_retries += stream.num_retries
