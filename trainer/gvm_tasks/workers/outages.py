"""Pauses the calls of a judge or a tool during an outage, and tells an outage from a call that always fails.

After a failure, probes repeat calls that have succeeded before. If those fail too, the service is down, and all calls
wait for it. Otherwise the call itself is at fault.
"""

import asyncio
import itertools
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass
from typing import Literal

from gvm_api.outages import Outage, OutageError, backoff_seconds
from gvm_api.outages.policy import FIRST_CONTACT_SECONDS
from gvm_tasks.workers.text import CallError

Call = Callable[[], Awaitable[object]]
"""Raises CallError if it fails, and can be repeated."""
_Finding = Literal["no_outage", "recovered", "unknown"]
"""A failure counts against its call only with no_outage, and not if an outage has ended or the check cannot tell."""

_RETRY_ALL_EVERY = 10
"""Waiting calls are retried after this many failed probes, in case the service is back but rejects the probes."""
_FEWEST_FAILING = 3
"""Without probes, as after a restart, this many calls must keep failing to indicate an outage."""
_MOST_OUTAGES = 4
"""A call that meets more outages than this, the last two while running alone, is taken to crash the service."""
_FIRST_SUCCESS_SECONDS = 10.0
"""How long a failed call waits for another to succeed, if there is nothing to probe with yet."""


@dataclass(eq=False)
class Service:
    """A judge or a tool, in one event loop."""

    outage: Outage | None = None
    """None never waits, and only repeats calls as often as they allow."""
    _: KW_ONLY
    concurrency: int
    """Most calls at a time. The others wait here, where a pause reaches them."""
    num_probes: int = 1
    """Number of successful calls that are kept as probes, as a uniform sample of all."""
    needs_majority: bool = False
    """Whether most probes have to fail in an outage, or only one. A tool may reach many servers."""
    is_remote: bool = False
    """Whether any failure may be an outage, also before there are probes. In new code it may be a bug."""
    confirms_failures: bool = False
    """Whether every failed call is repeated, because its failure will be penalised."""
    on_first_success: Callable[[], None] = lambda: None

    def __post_init__(self) -> None:
        self._first_success = asyncio.Event()
        self._failing: set[Call] = set()
        self._fewest_failing = min(_FEWEST_FAILING, self.concurrency)
        self._probes: list[Call] = []
        self._random = random.Random(0)
        self._check: asyncio.Task[_Finding] | None = None
        self._is_paused = self._has_advanced = self._skips_checks = False
        self._num_running = self._num_successes = self._num_recoveries = 0
        together, few, alone = (asyncio.Semaphore(size) for size in (self.concurrency, 16, 1))
        self._places = (together, together, few, alone, alone)
        """Concurrency limits, indexed by the number of outages that a call has met."""

    @property
    def has_worked(self) -> bool:
        """Whether the service is known to have worked for this run, perhaps before a restart."""
        return self.outage is not None and self.outage.has_worked

    async def call[T](self, call: Callable[[], Awaitable[T]], *, retries: int, failure: CallError | None = None) -> T:
        """The result of a call, which is repeated for as long as the service is down.

        Args:
            retries: further attempts after a timeout or a transient failure, while the service works for other calls.
            failure: the error of an attempt that the caller has just made.

        Raises:
            CallError: the call is at fault, or the service has never worked.
            OutageError: the outage has lasted until the deadline.
        """
        num_failures = num_outages = 0
        while True:
            async with self._places[num_outages]:
                await self.until_available()
                before = self._num_recoveries
                try:
                    if failure is None:
                        return await self._attempt(call)
                except CallError as error:
                    failure = error
                assert failure is not None
                can_tell = bool(self._probes) if self.outage is not None else not self.is_remote
                if not self._probes and self.outage is not None:
                    self._failing.add(call)
                finding = "recovered" if self._num_recoveries > before else await self._examine(failure)
            num_outages += finding == "recovered"
            num_failures += finding == "no_outage"
            may_pass = failure.is_timeout or failure.transient is not None
            most_failures = max(retries if may_pass else 0, int(self.confirms_failures))
            if num_failures > most_failures or num_outages > _MOST_OUTAGES:
                failure.is_isolated = can_tell and finding == "no_outage"
                self._failing.discard(call)
                raise failure
            if finding == "no_outage" and self.confirms_failures and not can_tell:
                with suppress(TimeoutError):  # the failure then stays unconfirmed
                    await asyncio.wait_for(self._first_success.wait(), _FIRST_SUCCESS_SECONDS)
                self._first_success.set()  # if all calls fail, only the first ones wait
            elif finding == "no_outage" and may_pass:
                await asyncio.sleep(backoff_seconds(num_failures))
            failure = None

    async def was_down(self, failure: CallError) -> bool:
        """Whether an outage may explain a failure, whose call is not repeated here. It waits for that outage's end."""
        return await self._examine(failure) != "no_outage"

    async def until_available(self) -> None:
        """Wait for the end of a pause. Raises OutageError if it ends at the deadline."""
        while self._is_paused and self._check is not None:
            await asyncio.shield(self._check)

    def worked(self, call: Call) -> None:
        """Note a success. The call may be kept as a probe."""
        if self.outage is None:
            return
        self._has_advanced, self._skips_checks = True, False
        self._num_successes += 1
        self._failing.clear()
        if len(self._probes) < self.num_probes:
            self._probes.append(call)
        elif (place := self._random.randrange(self._num_successes)) < self.num_probes:
            self._probes[place] = call
        if self._num_successes == 1:
            self.on_first_success()
            self._first_success.set()
        if not self._is_paused:
            self.outage.worked()
        self.outage.has_worked = True

    async def close(self) -> None:
        """End the probes."""
        if self._check is not None:
            self._check.cancel()
            await asyncio.gather(self._check, return_exceptions=True)

    async def _attempt[T](self, call: Callable[[], Awaitable[T]]) -> T:
        self._num_running += 1
        try:
            result = await call()
        finally:
            self._num_running -= 1
        self.worked(call)
        return result

    async def _examine(self, failure: CallError) -> _Finding:
        """Find out whether a failure is due to an outage. Calls that fail together share one check."""
        if self.outage is None or self._skips_checks:
            return "no_outage"
        may_be_outage = self.outage.has_worked and (failure.is_timeout or self.is_remote)
        if not (self._probes or may_be_outage or failure.transient is not None):
            return "no_outage"
        for is_fresh in (False, True):  # a probe that was sent before the failure does not show that the service works
            if self._check is None or self._check.done():
                self._check, is_fresh = asyncio.create_task(self._run_check(self.outage, failure)), True
            if (finding := await asyncio.shield(self._check)) != "no_outage" or is_fresh:
                break
        return finding

    async def _run_check(self, outage: Outage, failure: CallError) -> _Finding:
        if not self._probes and outage.seconds >= FIRST_CONTACT_SECONDS and len(self._failing) < self._fewest_failing:
            outage.end()
            self._skips_checks = not outage.has_worked
            return "no_outage"
        try:
            if not self._probes or (failure.transient is not None and failure.transient.is_throttled):
                await self._pause(outage, failure)
                if self._has_advanced:
                    outage.worked()
                self._has_advanced = False
                # Under a rate limit, a probe would use up the quota of the calls that wait.
                if not self._probes or outage.num_failures < 2 or self._num_running:
                    return "unknown"
            finding = await self._probe(outage)
        except OutageError:
            if outage.has_worked:
                raise
            outage.end()
            self._skips_checks, finding = True, "no_outage"
        finally:
            self._is_paused = False
        self._num_recoveries += finding == "recovered"
        return finding

    async def _probe(self, outage: Outage) -> _Finding:
        probes = list(self._probes)
        errors = await asyncio.gather(*map(_error_of, probes))
        failing = [probe for probe, error in zip(probes, errors, strict=True) if error]
        is_down = len(failing) > (len(probes) / 2 if self.needs_majority else 0)
        error = next(filter(None, errors)) if is_down else None
        in_turn = itertools.cycle(failing)
        while error is not None:
            await self._pause(outage, error)
            error = await _error_of(next(in_turn))
            if error is not None and outage.num_failures % _RETRY_ALL_EVERY == 0:
                return "unknown"
        outage.worked()
        return "recovered" if is_down else "no_outage"

    async def _pause(self, outage: Outage, failure: CallError) -> None:
        self._is_paused = True
        await asyncio.sleep(
            outage.failed(f"it {str(failure).removeprefix(outage.service).lstrip()}", failure.transient)
        )


async def _error_of(call: Call) -> CallError | None:
    try:
        await call()
    except CallError as error:
        return error
    return None
