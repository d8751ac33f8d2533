"""One call to a rollout server: reserves its places, checks the policy version, and classifies failures."""

import asyncio
import os
import time
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from dataclasses import replace
from typing import Protocol

import httpx2

from gvm_api.outages.errors import with_causes
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_trainer.rollouts.dispatcher import Dispatcher
from gvm_trainer.rollouts.messages import NotDrawn, UnusableAnswerError
from gvm_trainer.rollouts.servers import (
    RolloutError,
    Server,
    ServerError,
    ServerGoneError,
)
from gvm_trainer.rollouts.stream import Call, CallDemand, CallEnd, Row


class Endpoint(Protocol):
    """One call to the server at a URL. The first `num_urgent` requests go before others that wait there."""

    def __call__(
        self, url: str, requests: Sequence[SampleRequest], *, num_urgent: int
    ) -> AsyncGenerator[Completion | NotDrawn]:
        """Yield an answer to each request."""
        ...


class Route:
    """Where the calls of one stream go: to an endpoint of any server, or only of the one at `url`.

    Its first turns wait while `has_turn` is false.
    """

    def __init__(
        self, dispatcher: Dispatcher, endpoint: Endpoint, url: str | None, has_turn: Callable[[], bool]
    ) -> None:
        self._dispatcher, self._endpoint, self._url, self._has_turn = dispatcher, endpoint, url, has_turn
        self._started = time.monotonic()

    async def reserve(self, wanted: Callable[[], CallDemand]) -> tuple[Call, int]:
        """Wait until a server has room. Returns a call with reserved places, and their number."""
        dispatcher, url = self._dispatcher, self._url
        if url is not None:
            dispatcher.check_wait(url, time.monotonic() - self._started)
        server, num_samples = await dispatcher.reserve(wanted, url, self._has_turn)
        return _Call(dispatcher, server, self._endpoint, num_samples, is_pinned=url is not None), num_samples


class _Call:
    """A call to a server that has reserved places for its samples."""

    def __init__(
        self, dispatcher: Dispatcher, server: Server, endpoint: Endpoint, num_samples: int, *, is_pinned: bool
    ) -> None:
        self._dispatcher, self._server, self._endpoint = dispatcher, server, endpoint
        self._num_places, self._is_pinned = num_samples, is_pinned

    async def draw(self, rows: Sequence[Row]) -> AsyncGenerator[tuple[Row, Completion] | CallEnd]:
        """Yield samples as they finish, and finally a CallEnd if some were not drawn. Each sample frees its place."""
        server = self._server
        end: CallEnd | None = None
        try:
            async with server.address.while_listed(), aclosing(self._draw_from_expected_weights(rows)) as drawn:
                async for sample in drawn:
                    yield sample
        except ServerGoneError as error:
            end = CallEnd(str(error), counts=False)
        except (httpx2.HTTPError, TimeoutError, UnusableAnswerError, ServerError) as error:
            if isinstance(error, RolloutError):
                raise
            self._dispatcher.record_failure(server, _describe(error))
            # If no server accepted the call, one may be starting: this is limited by time, not by attempts.
            is_lost = isinstance(error, httpx2.ConnectError | httpx2.ConnectTimeout)
            suspect = server.url if not self._is_pinned and self._dispatcher.has_healthy_server() else ""
            # A broken server is often the first with free places, and would use up the retries of the same samples.
            counts = not is_lost and not (suspect and server.num_failures > 1)
            end = CallEnd(f"rollout server {server.url}: {_describe(error)}", counts=counts, suspect=suspect)
        if end is not None:
            yield end

    async def _draw_from_expected_weights(self, rows: Sequence[Row]) -> AsyncGenerator[tuple[Row, Completion]]:
        """Yield samples from the expected weights. If the server has other weights, restore them once and ask again."""
        dispatcher, server = self._dispatcher, self._server
        left = {id(row.request): row for row in rows}
        why_not_drawn, is_restored = "", False
        while left:
            version_fault, oldest, skipped = "", dispatcher.expected_version, dispatcher.skipped_versions
            requests = [row.request for row in left.values()]
            num_urgent = sum(row.is_urgent for row in left.values())
            async with aclosing(self._answers(requests, num_urgent)) as answers:
                async for answer in answers:
                    if version_fault := dispatcher.version_fault(answer, oldest):
                        break  # the other samples come from the same weights
                    row = left.pop(id(answer.request))
                    self._release(1)
                    if isinstance(answer, NotDrawn):
                        why_not_drawn = answer.cause
                        continue
                    dispatcher.record_answer(server)
                    if not self._is_pinned:  # otherwise it is a probe
                        dispatcher.record_sample(answer)
                    version = answer.policy_version + (skipped if answer.policy_version == oldest else 0)
                    yield row, replace(answer, server=server.url, policy_version=version)
            if version_fault and is_restored:
                raise UnusableAnswerError(f"{version_fault}, although it has just been updated")
            if version_fault:
                await dispatcher.restore(server, version_fault)
                is_restored = True
        if why_not_drawn:
            raise UnusableAnswerError(why_not_drawn)

    async def _answers(
        self, requests: Sequence[SampleRequest], num_urgent: int
    ) -> AsyncGenerator[Completion | NotDrawn]:
        """The endpoint's answers, which are recorded in `Usage` unless they are probes."""
        usage, url, clock = self._dispatcher.usage, self._server.url, asyncio.get_running_loop().time
        left = {} if self._is_pinned else {id(request): len(request.token_ids) for request in requests}
        sent = usage.record_call(url, list(left.values()), now=clock())
        try:
            async with aclosing(self._endpoint(url, requests, num_urgent=num_urgent)) as answers:
                async for answer in answers:
                    if left and isinstance(answer, Completion):
                        num_prompt = left.pop(id(answer.request))
                        usage.record_sample(
                            sent, num_prompt=num_prompt, num_response=len(answer.token_ids), now=clock()
                        )
                    yield answer
        finally:
            for num_prompt in left.values():
                usage.record_loss(sent, num_prompt=num_prompt, now=clock())

    def close(self) -> None:
        """Return the remaining places."""
        self._release(self._num_places)

    def _release(self, num_samples: int) -> None:
        self._num_places -= num_samples
        self._dispatcher.release(self._server, num_samples)


def _describe(error: Exception) -> str:
    if isinstance(error, httpx2.HTTPStatusError):
        return f"HTTP {error.response.status_code}: {error.response.text[:300]}"
    if isinstance(error, httpx2.ConnectError) and (cause := _system_error(error)):
        return f"{type(error).__name__}: {cause}"
    if isinstance(error, httpx2.HTTPError | TimeoutError):
        return f"{type(error).__name__}: {error}".removesuffix(": ")
    return str(error)


def _system_error(error: BaseException) -> str:
    """The operating system's message, such as "Connection refused", which HTTP clients hide under several layers."""
    os_errors = [cause for cause in with_causes(error) if isinstance(cause, OSError) and cause.errno is not None]
    return os.strerror(os_errors[-1].errno or 0) if os_errors else ""
