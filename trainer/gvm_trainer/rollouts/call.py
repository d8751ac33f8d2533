"""One call to a rollout server: reserves its places, checks the policy version, and classifies failures."""

import asyncio
import os
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace

import httpx2

from gvm_api.outages.errors import with_causes
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.constraint import ConstraintError
from gvm_trainer.rollouts.dispatcher import Dispatcher
from gvm_trainer.rollouts.messages import NotDrawn, UnusableAnswerError
from gvm_trainer.rollouts.servers import RolloutError, Server, ServerError, ServerGoneError
from gvm_trainer.rollouts.stream import CallEnd, Drawn, Row

Endpoint = Callable[..., AsyncGenerator[Completion | NotDrawn]]
"""`samples_api.stream`, with only the server's URL, the requests and `num_urgent` left to give."""


@dataclass(slots=True)
class ServerCall:
    """A call to a server that has reserved places for its samples. `is_pinned`: no other server could take them."""

    dispatcher: Dispatcher
    server: Server
    endpoint: Endpoint
    num_places: int
    is_pinned: bool

    async def draw(self, rows: Sequence[Row]) -> AsyncGenerator[Drawn | CallEnd]:
        """Yield samples as they finish, and finally a CallEnd if some were not drawn. Each sample frees its place."""
        server = self.server
        try:
            async with server.while_listed(), aclosing(self._draw_from_expected_weights(rows)) as drawn:
                async for sample in drawn:
                    yield sample
        except ServerGoneError as error:
            yield CallEnd(str(error), counts=False)
        except RolloutError:
            raise
        except (httpx2.HTTPError, TimeoutError, UnusableAnswerError, ServerError) as error:
            self.dispatcher.record_failure(server, _describe(error))
            # If no server accepted the call, one may be starting: this is limited by time, not by attempts.
            is_lost = isinstance(error, httpx2.ConnectError | httpx2.ConnectTimeout)
            suspect = server.url if not self.is_pinned and self.dispatcher.fleet.is_healthy() else ""
            # A broken server is often the first with free places, and would use up the retries of the same samples.
            counts = not is_lost and not (suspect and server.num_failures > 1)
            yield CallEnd(f"rollout server {server.url}: {_describe(error)}", counts=counts, suspect=suspect)

    async def _draw_from_expected_weights(self, rows: Sequence[Row]) -> AsyncGenerator[Drawn]:
        """Yield samples from the expected weights. If the server has other weights, restore them once and ask again."""
        dispatcher, server = self.dispatcher, self.server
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
                    if isinstance(answer, NotDrawn) and answer.is_refused:
                        yield row, ConstraintError(answer.cause)
                        continue
                    if isinstance(answer, NotDrawn):
                        why_not_drawn = answer.cause
                        continue
                    dispatcher.record_answer(server)
                    if not self.is_pinned:  # otherwise it is a probe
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
        usage, url, clock = self.dispatcher.usage, self.server.url, asyncio.get_running_loop().time
        left = {} if self.is_pinned else {id(request): len(request.token_ids) for request in requests}
        sent = usage.record_call(url, list(left.values()), now=clock())
        try:
            async with aclosing(self.endpoint(url, requests, num_urgent=num_urgent)) as answers:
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
        self._release(self.num_places)

    def _release(self, num_samples: int) -> None:
        self.num_places -= num_samples
        self.dispatcher.release(self.server, num_samples)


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
