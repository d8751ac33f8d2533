"""The client of the allocator: reports an iteration's results, and gets plans and rules.

It also retries. Every change is identified by (iteration, block, key), so a repeated request counts only once.
"""

import errno
import time
from collections.abc import Awaitable, Sequence
from typing import Any, Self

import httpx2
from tenacity import AsyncRetrying, retry_if_exception_type, stop_after_attempt, wait_exponential

from gvm_api import env, wire
from gvm_api.base import Contract
from gvm_api.errors import InvalidInputError
from gvm_api.progress import Progress
from gvm_api.spec import AllocationSpec, Family, GVMTrainingJob
from gvm_runs.disk.storage import StorageError
from gvm_trainer.allocation.journal import JournalEntry, Route
from gvm_trainer.process import stopping
from gvm_trainer.process.readiness import wait_for


class AllocatorError(RuntimeError):
    """The allocator rejected a request, or could not be reached in time."""


class RefusedError(AllocatorError):
    """The allocator rejected a request as invalid. Sending it again would not help."""

    def __init__(self, message: str, detail: str) -> None:
        super().__init__(message)
        self.detail = detail
        """The allocator's explanation."""


class _UnavailableError(Exception):
    """A failure that may be temporary."""


_SNAPSHOT_PATIENCE = 10
"""How many times longer a snapshot may take than other requests. It grows with the run: restoring 860,000 prompts takes
over a minute on two CPU cores."""

_REPORT_SECONDS = 3.0
"""How long a learner that is stopping tries to deliver a report."""


class AllocatorClient:
    """One job's allocator over HTTP.

    Args:
        timeout_seconds: time limit for one attempt.
        attempts: number of attempts before a request fails. With the default, the delays add up to about ten minutes,
            because Kubernetes takes five to replace the pod of a lost node.
        first_wait_seconds: delay after the first attempt. It doubles with each further one, up to 15 s.
        transport: how to reach the allocator, if not over the network.
    """

    def __init__(
        self,
        url: str,
        *,
        job: str,
        token: str,
        timeout_seconds: float,
        attempts: int = 44,
        first_wait_seconds: float = 0.25,
        transport: httpx2.AsyncBaseTransport | None = None,
    ) -> None:
        self._root, self._url = url, f"{url}/v1/jobs/{job}"
        self.num_retries = 0
        """Number of requests that were repeated."""
        self.journal: list[JournalEntry] = []
        """The changes since the job was new or restored. Whoever saves a snapshot clears it."""
        self._has_missed_a_report = False
        self._attempts, self._timeout_seconds = attempts, timeout_seconds
        self._wait = wait_exponential(multiplier=first_wait_seconds, max=15.0)
        self._http = httpx2.AsyncClient(
            headers={"Authorization": f"Bearer {token}", "Content-Type": "application/json"},
            transport=transport,
            trust_env=False,  # a proxy could not reach the allocator
        )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._http.aclose()

    async def wait_until_ready(self, timeout_seconds: float) -> None:
        """Wait until the allocator answers, whose pod may have no node yet. Raises AllocatorError like `wait_for`."""
        await wait_for(self._why_not_ready, timeout_seconds, AllocatorError)

    async def _why_not_ready(self) -> str:
        try:
            (await self._http.get(f"{self._root}/readyz", timeout=5.0)).raise_for_status()
        except httpx2.HTTPError as error:
            return f"allocator {self._root}: {error!r}"
        return ""

    async def register(self, allocation: AllocationSpec, family: Family) -> None:
        """Create the job, or change its settings.

        Raises:
            InvalidInputError: the policy does not exist, or does not support the algorithm's family.
        """
        try:
            await self._change("", wire.RegisterJob(allocation=allocation, family=family))
        except RefusedError as error:
            raise InvalidInputError("spec.allocation.policy", error.detail) from error

    async def observe(self, request: wire.ObserveRequest) -> wire.ObserveResponse | None:
        """Report results, which count once. None if a stop does not wait for it: the journal delivers it later."""
        sending, deadline = self._change("/observations", request), time.monotonic() + _REPORT_SECONDS
        try:
            answer = await stopping.interruptible(sending, when=lambda: time.monotonic() > deadline)
        except stopping.StoppedError, AllocatorError:  # it may also have missed an earlier report
            if not stopping.is_requested():
                raise
            self._has_missed_a_report = True
            return None
        return wire.ObserveResponse.model_validate(answer)

    async def plan(self, request: wire.PlanRequest) -> wire.Plan:
        """Divide a budget among prompts."""
        return wire.Plan.model_validate(await self._change("/plans", request))

    async def rules(self, request: wire.RulesRequest) -> wire.Rules:
        """Get the numbers of samples for an iteration's prompts.

        Raises:
            InvalidInputError: the policy cannot decide, and repeating the request would not help.
            StoppedError: the allocator has missed a report during a stop, and would decide differently.
        """
        if self._has_missed_a_report:
            raise stopping.StoppedError
        try:
            return wire.Rules.model_validate(await self._change("/rules", request))
        except RefusedError as error:
            raise InvalidInputError("spec.allocation", error.detail) from error

    async def posterior(self, ids: Sequence[str]) -> dict[str, wire.PromptPosterior]:
        """Estimates for the prompts that have been visited before."""
        answer = await self._send("POST", "/posterior", _json(wire.PosteriorRequest(prompt_ids=tuple(ids))))
        posteriors = wire.PosteriorResponse.model_validate(answer).prompts
        return {p.id: p for p in posteriors}

    async def snapshot(self) -> wire.Snapshot:
        """The job's complete state."""
        return wire.Snapshot.model_validate(await self._send("GET", "/snapshot", patience=_SNAPSHOT_PATIENCE))

    async def restore(self, snapshot: wire.Snapshot, journal: Sequence[JournalEntry] = ()) -> None:
        """Reset the job to a snapshot, and repeat the changes that followed it."""
        await self._send("PUT", "/snapshot", _json(snapshot), patience=_SNAPSHOT_PATIENCE)
        self.journal = list(journal)
        for entry in journal:
            await self._send_entry(entry)

    async def forget(self) -> None:
        """Delete the job if it exists."""
        await self._send("DELETE", "")
        self.journal = []

    async def progress(self, progress: Progress) -> None:
        """Report the run's progress."""
        await self._send("PUT", "/progress", _json(progress))

    def _change(self, route: Route, request: wire.Mutation | wire.RegisterJob) -> Awaitable[Any]:
        """Enter a change in the journal at once, and return its request."""
        iteration = request.iteration if isinstance(request, wire.Mutation) else 0
        self.journal.append(JournalEntry(route=route, iteration=iteration, body=_json(request)))
        return self._send_entry(self.journal[-1])

    async def _send_entry(self, entry: JournalEntry) -> Any:
        return await self._send("POST" if entry.route else "PUT", entry.route, entry.body)

    async def _send(self, method: str, path: str, content: str | None = None, *, patience: int = 1) -> Any:
        attempts = AsyncRetrying(
            retry=retry_if_exception_type(_UnavailableError),
            stop=stop_after_attempt(self._attempts),
            wait=self._wait,
            reraise=True,
        )
        try:
            async for attempt in attempts:
                with attempt:
                    self.num_retries += attempt.retry_state.attempt_number > 1
                    return await self._send_once(method, path, content, patience * self._timeout_seconds)
        except _UnavailableError as error:
            raise AllocatorError(f"{method} {self._url}{path} failed {self._attempts} times; last: {error}") from error
        raise AssertionError("tenacity returns or raises")

    async def _send_once(self, method: str, path: str, content: str | None, timeout_seconds: float) -> Any:
        try:
            # httpx2's base_url would add a slash to the job's own address.
            response = await self._http.request(method, self._url + path, content=content, timeout=timeout_seconds)
        except httpx2.TimeoutException as error:
            raise _UnavailableError(f"no answer within {timeout_seconds:g} s ({type(error).__name__})") from error
        except httpx2.RequestError as error:
            raise _UnavailableError(f"{type(error).__name__} {error}") from error
        if response.status_code == httpx2.codes.INSUFFICIENT_STORAGE:
            raise StorageError(errno.ENOSPC, _error_detail(response))
        if response.status_code >= 500 or response.status_code == httpx2.codes.TOO_MANY_REQUESTS:
            raise _UnavailableError(f"status {response.status_code}: {response.text[:200]}")
        if not response.is_success:
            message = f"{method} {response.url} was refused, {response.status_code}: {response.text[:500]}"
            if response.status_code == httpx2.codes.UNPROCESSABLE_ENTITY:
                raise RefusedError(message, _error_detail(response))
            raise AllocatorError(message)
        try:
            return response.json() if response.content else None
        except ValueError as error:  # e.g. a proxy's error page
            raise _UnavailableError(f"the answer is not JSON: {response.text[:200]}") from error


def allocator_of(job: GVMTrainingJob, settings: env.LearnerEnv) -> AllocatorClient:
    """The client for the allocator at the address in a learner's environment."""
    url, seconds = settings.allocator_url, job.spec.allocator.request_timeout_seconds
    return AllocatorClient(url, job=job.metadata.name, token=settings.allocator_token, timeout_seconds=seconds)


def _json(body: Contract) -> str:
    # A learner that restarts after an upgrade is newer than its allocator, which does not know later fields.
    return body.model_dump_json(exclude_none=True)


def _error_detail(response: httpx2.Response) -> str:
    try:
        return str(response.json()["detail"])
    except ValueError, LookupError, TypeError:
        return response.text[:500]
