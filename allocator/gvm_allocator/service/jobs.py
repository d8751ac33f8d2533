"""The allocator's jobs: reads, and changes that count exactly once.

Connects the pure parts (posterior, planning, ledger) to the database under one lock. A job's state is kept in memory
and written through. If a write fails, memory is discarded and read again.
"""

import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from gvm_allocator.allocation.policies import check_policy
from gvm_allocator.allocation.rules import make_rules
from gvm_allocator.allocation.two_stage.planning import make_plan
from gvm_allocator.service.ledger import Kind, Ledger
from gvm_allocator.service.snapshots import restore_snapshot, take_snapshot
from gvm_allocator.service.state import JobState
from gvm_allocator.service.store import Store
from gvm_api import wire
from gvm_api.progress import Progress
from gvm_api.spec import AllocationSpec, Family
from gvm_api.spec.running import SILENCE_SECONDS


class _Moment(NamedTuple):
    """A point in time, on both clocks."""

    monotonic: float
    unix: float


class NotFoundError(LookupError):
    """The job or the plan does not exist."""


class UnknownJobError(NotFoundError):
    """The job is not registered."""

    def __init__(self, name: str) -> None:
        super().__init__(f"job {name!r} is not registered; PUT /v1/jobs/{name} first")


class Jobs:
    """All jobs of a store. Safe to call from several threads.

    Raises:
        UnknownJobError: a method needs the state of a job that is not registered.
        ConflictError: a change was counted with another body, or is too old.
    """

    def __init__(self, store: Store) -> None:
        self.store = store
        """For the reads that must not wait for the lock, such as those of the live page."""
        self._states: dict[str, JobState] = {}
        self._started = _Moment(time.monotonic(), time.time())
        self._reported: dict[str, _Moment] = {}
        self._lock = threading.RLock()

    def num_known(self, name: str) -> int:
        """Number of prompts that have been visited."""
        with self._lock:
            return self._state(name).posterior.num_prompts

    def register(self, name: str, allocation: AllocationSpec, family: Family | None = None) -> None:
        """Register a job, or change its settings. Earlier results are kept, and so is its family if none is given.

        Raises:
            ValueError: the policy does not exist here, or does not fit the other settings or the algorithm.
        """
        with self._lock:
            state = self._states.pop(name, None) or self.store.load(name)
            check_policy(allocation, family or (state.family if state else None))
            ledger = Ledger() if state is None else state.ledger
            if state is not None:
                ledger.follow(state.allocation, allocation)
            self.store.save_allocation(name, allocation, ledger.totals, family)

    def observe(self, name: str, request: wire.ObserveRequest) -> wire.ObserveResponse:
        """Record results, once."""
        with self._mutation(name) as state:
            if (first := state.ledger.recall("observation", request)) is not None:
                return wire.ObserveResponse.model_validate_json(first).model_copy(update={"is_repeat": True})
            state.posterior.observe(request, state.allocation)
            state.ledger.count(request)
            response = wire.ObserveResponse(is_repeat=False, num_samples=state.ledger.totals.num_samples)
            changed = list(dict.fromkeys(outcome.id for outcome in request.outcomes))
            self._record(name, state, "observation", request, response.model_dump_json(), changed)
            return response

    def plan(self, name: str, request: wire.PlanRequest) -> tuple[wire.Plan, bool]:
        """The plan, and whether it had already been made.

        Raises:
            ValueError: the budget cannot be divided as requested.
        """
        with self._mutation(name) as state:
            if (first := state.ledger.recall("plan", request)) is not None:
                return wire.Plan.model_validate_json(first), True
            plan = make_plan(state.allocation, state.posterior, request)
            self._record(name, state, "plan", request, plan.model_dump_json(), [])
            return plan, False

    def rules(self, name: str, request: wire.RulesRequest) -> tuple[wire.Rules, bool]:
        """The rules, and whether they had already been made.

        Raises:
            ValueError: the policy cannot decide on these prompts.
        """
        with self._mutation(name) as state:
            if (first := state.ledger.recall("rules", request)) is not None:
                return wire.Rules.model_validate_json(first), True
            rules = make_rules(state.allocation, state.posterior, state.ledger.totals, _with_family(request, state))
            state.ledger.grant(request.budget, rules)
            self._record(name, state, "rules", request, rules.model_dump_json(), [])
            return rules, False

    def read_plan(self, name: str, iteration: int, block: int) -> wire.Plan:
        """The newest plan of a prompt batch.

        Raises:
            NotFoundError: there is none.
        """
        with self._lock:
            answer = self._state(name).ledger.newest_plan(iteration, block)
        if answer is None:
            raise NotFoundError(f"job {name!r} keeps no plan for iteration {iteration}, block {block}; plan it first")
        return wire.Plan.model_validate_json(answer)

    def posterior(self, name: str, ids: list[str] | None, limit: int) -> list[wire.PromptPosterior]:
        """Estimates for the given prompts, or for the first `limit` ones."""
        with self._lock:
            state = self._state(name)
            chosen = state.posterior.ids if ids is None else ids
            return state.posterior.describe(chosen[:limit], state.allocation)

    def totals(self, name: str) -> wire.LedgerTotals:
        """Totals in which every sample counts once."""
        with self._lock:
            return self._state(name).ledger.totals

    def snapshot(self, name: str) -> wire.Snapshot:
        """The job's complete state."""
        with self._lock:
            return take_snapshot(self._state(name))

    def restore(self, name: str, snapshot: wire.Snapshot) -> None:
        """Replace the job's state by a snapshot. Changes made since the snapshot may then be repeated.

        Raises:
            ValueError: the snapshot is invalid.
        """
        state = restore_snapshot(snapshot)
        with self._lock:
            self._states.pop(name, None)
            self.store.replace(name, state)

    def forget(self, name: str) -> None:
        """Delete a job with all its results, if it exists."""
        with self._lock:
            self._states.pop(name, None)
            self._reported.pop(name, None)
            self.store.delete(name)

    def known(self, name: str, ids: Sequence[str]) -> list[wire.PromptPosterior]:
        """Estimates for those prompts that have been visited."""
        with self._lock:
            state = self._state(name)
            return [p for p in state.posterior.describe(ids, state.allocation) if p.num_visits]

    def progress(self, name: str) -> Progress:
        """The learner's latest report, with `silent_since` set if later reports are overdue."""
        if self.store.load_allocation(name) is None:
            raise UnknownJobError(name)
        progress = self.store.load_progress(name) or Progress(phase="Starting")
        reported = self._reported.get(name, self._started)  # a learner may have frozen before this process started
        if progress.phase != "Running" or time.monotonic() - reported.monotonic < SILENCE_SECONDS:
            return progress
        return progress.model_copy(update={"silent_since": reported.unix})

    def report_progress(self, name: str, progress: Progress) -> None:
        """Store the learner's report."""
        with self._lock:
            self._state(name)
            self.store.save_progress(name, progress)
            self._reported[name] = _Moment(time.monotonic(), time.time())

    def progress_age_seconds(self, name: str) -> float | None:
        """Seconds since the learner's latest report. None if this process has not received one."""
        reported = self._reported.get(name)
        return None if reported is None else time.monotonic() - reported.monotonic

    def _record(
        self, name: str, state: JobState, kind: Kind, request: wire.Mutation, answer: str, changed: list[str]
    ) -> None:
        entry = state.ledger.record(kind, request, answer)
        self.store.save_mutation(name, state, entry, changed)

    def _state(self, name: str) -> JobState:
        state = self._states.get(name) or self.store.load(name)
        if state is None:
            raise UnknownJobError(name)
        self._states[name] = state
        return state

    @contextmanager
    def _mutation(self, name: str) -> Iterator[JobState]:
        with self._lock:
            try:
                yield self._state(name)
            except BaseException:
                self._states.pop(name, None)  # memory may be ahead of the database
                raise


def _with_family(request: wire.RulesRequest, state: JobState) -> wire.RulesRequest:
    """The request with the registered family, unless it names one."""
    if state.family is None or "family" in request.model_fields_set:
        return request
    return request.model_copy(update={"family": state.family})
