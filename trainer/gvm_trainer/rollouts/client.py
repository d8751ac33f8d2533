"""Draws samples from the rollout servers, each exactly once, even if servers fail.

Handles retries and deadlines, and reports what it is waiting for.
"""

import asyncio
import logging
import os
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Protocol, Self

import httpx

from gvm_api.outages.errors import with_causes
from gvm_api.wire import Waiting
from gvm_trainer.readiness import wait_for
from gvm_trainer.rollouts import generate_api, samples_api
from gvm_trainer.rollouts.cache_room import CacheRoom
from gvm_trainer.rollouts.messages import Completion, NotDrawn, SampleRequest, SamplingParams, Stop, UnusableAnswerError
from gvm_trainer.rollouts.servers import (
    LOOKUP_SECONDS,
    Fleet,
    Names,
    RolloutError,
    Server,
    ServerError,
    ServerGoneError,
    http_timeout,
)
from gvm_trainer.rollouts.stream import CallEnd, Row, SampleStream, Wanted
from gvm_trainer.samples import Logprobs

__all__ = ["RolloutClient", "RolloutError", "SampleRequest", "SampleStream", "SamplingParams"]

logger = logging.getLogger(__name__)


KEEPALIVE_SECONDS = 2.0
"""Shorter than the 5 s after which vLLM closes an idle connection, so that no request uses a closing one."""


class Endpoint(Protocol):
    """One call to the server at a URL. The first `num_urgent` requests go before others that wait there."""

    def __call__(
        self, url: str, requests: Sequence[SampleRequest], *, num_urgent: int
    ) -> AsyncGenerator[Completion | NotDrawn, None]:
        """Yield an answer to each request."""
        ...


class RolloutClient:
    """Samples from one or more vLLM servers.

    Args:
        urls: base URLs. `dns+http://host:port` stands for all current addresses of the host: new ones are used, and
            requests to those that disappear are repeated elsewhere at once.
        model: the name under which the servers serve the policy.
        max_tokens: longest response of a training sample.
        temperature: temperature of training samples.
        top_p: nucleus sampling of training samples.
        concurrency: most samples that one server draws at the same time. It gets fewer if its cache is too small.
        timeout_seconds: time limit for one call, and for waiting until any server is available.
        retries: how often a request is repeated after a server accepted it and then failed.
        stop_token_ids: tokens that end a response, besides the model's own EOS.
        stop_strings: texts that end a response.
        cool_down_seconds: how long a server is avoided after a failure. It doubles with each further failure.
        on_stale: called with the URL of a server that does not have `expected_version`, e.g. because it was restarted,
            to update it. Without this function such a server counts as failing.
        lookup_seconds: time between two lookups of the servers' addresses.
        transport: how to reach the servers, if not over the network.
    """

    def __init__(
        self,
        urls: Sequence[str],
        *,
        model: str = "policy",
        max_tokens: int,
        temperature: float = 1.0,
        top_p: float = 1.0,
        concurrency: int,
        timeout_seconds: float,
        retries: int,
        stop_token_ids: Sequence[int] = (),
        stop_strings: Sequence[str] = (),
        cool_down_seconds: float = 1.0,
        on_stale: Callable[[str], Awaitable[None]] | None = None,
        lookup_seconds: float = LOOKUP_SECONDS,
        transport: httpx.AsyncBaseTransport | None = None,
    ) -> None:
        if not urls:
            raise ValueError("urls: at least one rollout server is needed")
        self._names = Names(urls, lookup_seconds=lookup_seconds)
        self._model = model
        self.training = SamplingParams(max_tokens=max_tokens, temperature=temperature, top_p=top_p)
        self._timeout_seconds = timeout_seconds
        self._retries = retries
        self._stop = Stop(token_ids=tuple(stop_token_ids), strings=tuple(stop_strings))
        self._on_stale = on_stale
        self._fleet = Fleet(
            concurrency=concurrency, cool_down_seconds=cool_down_seconds, outage_seconds=timeout_seconds
        )
        self._cache_room = CacheRoom(most=concurrency)
        self.http = httpx.AsyncClient(
            timeout=http_timeout(timeout_seconds),
            limits=httpx.Limits(max_connections=None, keepalive_expiry=KEEPALIVE_SECONDS),
            transport=transport,
            trust_env=False,
        )
        self._stack = AsyncExitStack()
        self._changed = asyncio.Event()
        """Set when a place becomes free, or when servers appear or disappear."""
        self.waiting: Waiting | None = None
        """What requests are waiting for, if no server is available."""
        self._streams: set[SampleStream] = set()
        self._num_retries = 0
        self.expected_version: int | None = None
        """The policy version that answers must have; None accepts any. The loop sets it after each sync."""
        self.before_use: Callable[[], Awaitable[None]] | None = None
        """Awaited before the servers are used, in case they have to be woken up."""

    @property
    def num_retries(self) -> int:
        """Samples and scores that were requested again since the client was created."""
        return self._num_retries + sum(stream.num_retries for stream in self._streams)

    @property
    def num_waiting(self) -> int:
        """Number of requested samples that have not arrived yet."""
        return sum(stream.num_asked - stream.num_drawn for stream in self._streams)

    @property
    def num_servers(self) -> int:
        """Number of known servers."""
        return len(self._fleet.urls)

    async def __aenter__(self) -> Self:
        """Return the client, and start to follow the servers' addresses."""
        await self._stack.enter_async_context(self._names.following(self._update))
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        """Close all connections."""
        await self._stack.aclose()
        await self.http.aclose()

    async def prepare(self) -> None:
        """Wait until the servers can be used."""
        if self.before_use is not None:
            await self.before_use()

    async def wait_until_ready(self, timeout_seconds: float) -> None:
        """Wait until every server answers its health check.

        Raises:
            RolloutError: this took longer than `timeout_seconds`. The message names the server and the last cause.
        """
        try:
            await wait_for(self._first_unhealthy, timeout_seconds)
        except TimeoutError as error:
            raise RolloutError(str(error)) from error

    async def _first_unhealthy(self) -> str:
        self._update(await self._names.look_up())
        if not self._fleet.urls:
            return f"rollout server {self._names}: {self._names.trouble}"
        try:
            for url in self._fleet.urls:
                (await self.http.get(f"{url}/health", timeout=5.0)).raise_for_status()
                info = await self.http.get(url + samples_api.INFO_PATH, timeout=5.0)
                if info.is_success:  # servers of earlier releases do not have it
                    self._cache_room.cache_tokens = info.json()["cache_tokens"]
        except httpx.HTTPError as error:
            return f"rollout server {url}: {error!r}"
        return ""

    def stream(
        self, params: SamplingParams | None = None, *, url: str | None = None
    ) -> AbstractAsyncContextManager[SampleStream]:
        """A stream of samples, from any server or the one at `url`. `params` defaults to those of training.

        `SampleStream.draw` and `prompt_logprobs` describe the errors.
        """
        params = params or self.training
        silence = samples_api.silence_limit(params.max_tokens, floor_seconds=self._timeout_seconds)
        return self._stream(
            partial(
                samples_api.stream,
                self.http,
                params=params,
                stop=self._stop,
                silence_seconds=silence,
            ),
            url,
        )

    async def prompt_logprobs(self, token_ids: Sequence[int], *, url: str | None = None) -> Logprobs:
        """log π(token t | tokens before t) for t = 1 … len − 1, from the server at `url` or any other.

        Raises:
            ServerGoneError: the server at `url` is unknown, or disappeared before it answered.
            RolloutError: see `SampleStream.draw`.
        """
        score = partial(generate_api.score, self.http, model=self._model, timeout_seconds=self._timeout_seconds)
        async with self._stream(score, url) as stream:
            return (await stream.draw(SampleRequest(token_ids=tuple(token_ids), seed=0))).logprobs

    @asynccontextmanager
    async def _stream(self, endpoint: Endpoint, url: str | None = None) -> AsyncIterator[SampleStream]:
        """A stream of calls of an endpoint, to any server or only to the one at `url`."""
        await self.prepare()
        self._update(await self._names.look_up())
        started = time.monotonic()

        async def room(wanted: Callable[[], Wanted]) -> tuple[_Call, int]:
            if url is not None:
                self._check_wait(url, time.monotonic() - started)
            server, num_samples = await self._room(wanted, url)
            return _Call(self, server, endpoint, num_samples, has_no_other=url is not None), num_samples

        async with SampleStream(room, retries=self._retries) as stream:
            self._streams.add(stream)
            try:
                yield stream
            finally:
                self._streams.discard(stream)
                self._num_retries += stream.num_retries

    def while_listed(self, url: str) -> AbstractAsyncContextManager[None]:
        """See `Address.while_listed`."""
        if (server := self._fleet.worst(url)) is None:
            raise ServerGoneError(f"rollout server {url}: DNS no longer lists its address")
        return server.address.while_listed()

    def version_fault(self, answer: Completion | NotDrawn) -> str:
        """Why an answer does not have the expected policy version. Empty if it has, or failed for another reason."""
        if isinstance(answer, NotDrawn):
            return answer.cause if answer.is_unversioned else ""
        if self.expected_version in (None, answer.policy_version):
            return ""
        return f"is at policy version {answer.policy_version}, not {self.expected_version}"

    def answered(self, server: Server) -> None:
        """Record a valid answer from a server."""
        self._fleet.succeeded(server)
        self._wait_is_over()

    def sampled(self, completion: Completion) -> None:
        """Adapt the number of samples at each server to the lengths of responses."""
        self._cache_room.add(num_prompt=len(completion.request.token_ids), num_response=len(completion.token_ids))
        self._fleet.concurrency = self._cache_room.num_samples

    def failed(self, server: Server, cause: str) -> None:
        """Record a server's failure, and avoid it for a while."""
        self._fleet.failed(server, cause)
        self._changed.set()

    def is_to_blame(self, server: Server) -> bool:
        """Whether a failure says nothing about the samples: the server has failed before, and another one is healthy.

        A broken server is often the first with free places, and would use up the retries of the same samples.
        """
        return server.num_failures > 1 and self._fleet.is_healthy()

    def release(self, server: Server, num_samples: int) -> None:
        """Return the places of a call."""
        self._fleet.release(server, num_samples)
        self._changed.set()

    async def restore(self, server: Server, fault: str) -> None:
        """Load the expected policy version into a server, if `fault` says that it has another one.

        Raises:
            UnusableAnswerError: there is no function for this.
            ServerError: loading failed.
        """
        if self._on_stale is None:
            raise UnusableAnswerError(fault)
        await self._on_stale(server.url)

    async def find_servers(self) -> list[str]:
        """Wait until there are servers for a weight sync, and return their URLs.

        Raises:
            RolloutError: there were none for `timeout_seconds`.
        """
        self._update(await self._names.look_up())
        while not self._fleet.urls:
            self._changed.clear()
            await self._wait_for_change("the weight sync")
        if self._fleet.is_healthy():
            self._wait_is_over()
        return self._fleet.urls

    def _update(self, urls: list[str]) -> None:
        if urls != self._fleet.urls:
            logger.info("rollout servers: %s", ", ".join(urls) or "none")
            self._fleet.update(urls)
            self._changed.set()

    async def _room(self, wanted: Callable[[], Wanted], url: str | None) -> tuple[Server, int]:
        """Wait until a server (or the one at `url`) has room for the samples waiting by then, and reserve places."""
        while True:
            self._changed.clear()
            if (found := self._fleet.pick_room(*wanted(), url=url)) is not None:
                if found[0].num_failures == 0:
                    self._wait_is_over()
                return found
            await self._wait_for_change(_who(url), url)

    def _check_wait(self, url: str, seconds: float) -> None:
        """Give up on one particular server. The fleet only notices when all of them fail."""
        server = self._fleet.worst(url)
        if server is not None and server.num_failures and seconds > self._timeout_seconds:
            raise RolloutError(
                f"{_who(url)} has been waiting for rollout server {url} for {seconds:.0f} s; last error: "
                f"{server.last_failure}"
            )

    async def _wait_for_change(self, who: str, url: str | None = None) -> None:
        seconds = self._fleet.seconds_to_wait(who=who, url=url)
        if not self._fleet.is_healthy(url):
            self._waits(who, self._fleet.worst(url))
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._changed.wait()

    def _waits(self, who: str, server: Server | None) -> None:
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

    def _wait_is_over(self) -> None:
        if self.waiting is not None:
            seconds = time.time() - self.waiting.since
            logger.warning("%s continues after %.0f s", self.waiting.who, seconds)
            self.waiting = None


class _Call:
    """A call to a server that has reserved places for its samples."""

    def __init__(
        self, client: RolloutClient, server: Server, endpoint: Endpoint, num_samples: int, *, has_no_other: bool
    ) -> None:
        self._client, self._server, self._endpoint = client, server, endpoint
        self._num_places, self._has_no_other = num_samples, has_no_other

    async def draw(self, rows: Sequence[Row]) -> AsyncGenerator[tuple[Row, Completion] | CallEnd, None]:
        """Yield samples as they finish, and finally a CallEnd if some were not drawn. Each sample frees its place."""
        server = self._server
        end: CallEnd | None = None
        try:
            async with server.address.while_listed(), aclosing(self._drawn(rows)) as drawn:
                async for each in drawn:
                    yield each
        except ServerGoneError as error:
            end = CallEnd(str(error), counts=False)
        except (httpx.HTTPError, TimeoutError, UnusableAnswerError, ServerError) as error:
            if isinstance(error, RolloutError):
                raise
            self._client.failed(server, _describe(error))
            # If no server accepted the call, one may be starting: this is limited by time, not by attempts.
            is_lost = isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
            counts = not is_lost and (self._has_no_other or not self._client.is_to_blame(server))
            end = CallEnd(f"rollout server {server.url}: {_describe(error)}", counts=counts)
        if end is not None:
            yield end

    async def _drawn(self, rows: Sequence[Row]) -> AsyncGenerator[tuple[Row, Completion], None]:
        """Samples from the expected weights. A server with other weights is updated once."""
        client, server = self._client, self._server
        left = {id(row.request): row for row in rows}
        cause, is_restored = "", False
        while left:
            fault = ""
            requests = [row.request for row in left.values()]
            num_urgent = sum(row.is_urgent for row in left.values())
            async with aclosing(self._endpoint(server.url, requests, num_urgent=num_urgent)) as answers:
                async for answer in answers:
                    if fault := client.version_fault(answer):
                        break  # the other samples come from the same weights
                    row = left.pop(id(answer.request))
                    self._give_back(1)
                    if isinstance(answer, NotDrawn):
                        cause = answer.cause
                        continue
                    client.answered(server)
                    if not self._has_no_other:  # otherwise it is a probe
                        client.sampled(answer)
                    yield row, replace(answer, server=server.url)
            if fault and is_restored:
                raise UnusableAnswerError(f"{fault}, although it has just been updated")
            if fault:
                await client.restore(server, fault)
                is_restored = True
        if cause:
            raise UnusableAnswerError(cause)

    def close(self) -> None:
        """Return the remaining places."""
        self._give_back(self._num_places)

    def _give_back(self, num_samples: int) -> None:
        self._num_places -= num_samples
        self._client.release(self._server, num_samples)


def _who(url: str | None) -> str:
    return "sampling" if url is None else "the parity probe"


def _describe(error: Exception) -> str:
    if isinstance(error, httpx.HTTPStatusError):
        return f"HTTP {error.response.status_code}: {error.response.text[:300]}"
    if isinstance(error, httpx.ConnectError) and (cause := _system_error(error)):
        return f"{type(error).__name__}: {cause}"
    if isinstance(error, httpx.HTTPError | TimeoutError):
        return f"{type(error).__name__}: {error}".removesuffix(": ")
    return str(error)


def _system_error(error: BaseException) -> str:
    """The operating system's message, such as "Connection refused", which HTTP clients hide under several layers."""
    found = [each for each in with_causes(error) if isinstance(each, OSError) and each.errno is not None]
    return os.strerror(found[-1].errno or 0) if found else ""
