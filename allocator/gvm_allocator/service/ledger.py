"""Counts every sample exactly once: the job's totals, and the changes that have already been counted.

Pure: the database writes what `record` returns.
"""

import hashlib
from collections.abc import Iterable
from typing import Literal, NamedTuple

from gvm_api.spec import AllocationSpec
from gvm_api.wire import MOST_OPEN_ITERATIONS, LedgerTotals, Mutation, ObserveRequest, Rules

Kind = Literal["observation", "plan", "rules"]

KEPT_ITERATIONS = 4
"""Number of iterations whose changes are remembered and may be repeated. Older ones are closed, which limits the size
of the state and ensures that nothing is counted twice. A learner only repeats requests of its current iteration, and
each remembered answer has one entry per prompt and is part of every checkpoint."""

KEPT_ITERATIONS_WITH_PLANS = 64
"""The same for a job that asks for two-stage plans, which clients may read again later."""

_MOST_AHEAD = 100
"""How many iterations a change may be ahead of the newest one. A learner's iterations follow each other, and one far
ahead would close all those in between. Clients that ask for plans may number theirs in any ascending way."""


class ConflictError(ValueError):
    """A change that contradicts the ledger."""


class Entry(NamedTuple):
    """A change that was counted, with the columns that database and snapshots have."""

    kind: Kind
    iteration: int
    block: int
    key: str
    digest: str
    """SHA-256 of the request, hexadecimal."""
    answer: str
    """The first response, JSON."""


class Ledger:
    """Totals and remembered changes of one job."""

    def __init__(self, totals: LedgerTotals | None = None, entries: Iterable[Entry] = ()) -> None:
        self.totals = totals or LedgerTotals(num_pilot=0, num_main=0, num_accepted=0, num_unjudged=0, num_tokens=0)
        self._entries = {entry[:4]: entry for entry in entries}
        """By kind, iteration, block and key, which identify a change."""

    @property
    def entries(self) -> list[Entry]:
        """The remembered changes, oldest first."""
        return list(self._entries.values())

    @property
    def oldest_open_iteration(self) -> int:
        """Changes in earlier iterations are rejected."""
        num_kept = KEPT_ITERATIONS_WITH_PLANS if self._has_plans else KEPT_ITERATIONS
        newest = self._newest_iteration or 0
        # A learner that samples ahead has yet to report the iterations after this one.
        reported = max((entry.iteration for entry in self.entries if entry.kind == "observation"), default=0)
        return max(min(newest - num_kept + 1, reported), newest - MOST_OPEN_ITERATIONS + 1, 0)

    @property
    def _has_plans(self) -> bool:
        return any(entry.kind == "plan" for entry in self.entries)

    @property
    def _newest_iteration(self) -> int | None:
        return max((entry.iteration for entry in self.entries), default=None)

    def recall(self, kind: Kind, mutation: Mutation) -> str | None:
        """The first response to this change, or None if it is new.

        Raises:
            ConflictError: it was counted with another body, or its iteration is closed or too far ahead.
        """
        entry = self._entries.get((kind, mutation.iteration, mutation.block, mutation.key))
        if entry is not None and entry.digest != digest(mutation):
            raise ConflictError(
                f"{kind} (iteration {mutation.iteration}, block {mutation.block}, key {mutation.key!r}) was "
                "counted with another body; repeat the first body, or use another key"
            )
        if entry is None and mutation.iteration < self.oldest_open_iteration:
            raise ConflictError(
                f"iteration {mutation.iteration} is closed, the oldest open one is "
                f"{self.oldest_open_iteration}; restore an earlier snapshot to repeat it"
            )
        newest = self._newest_iteration
        if newest is not None and mutation.iteration > newest + _MOST_AHEAD and not self._has_plans:
            raise ConflictError(
                f"iteration {mutation.iteration} is far ahead of the newest one, {newest}; count iterations one by "
                "one, or delete the job to start over"
            )
        return None if entry is None else entry.answer

    def record(self, kind: Kind, mutation: Mutation, answer: str) -> Entry:
        """Remember a new change, and forget those in iterations that it closes."""
        entry = Entry(kind, mutation.iteration, mutation.block, mutation.key, digest(mutation), answer)
        assert entry[:4] not in self._entries, "a mutation is recorded once"
        self._entries[entry[:4]] = entry
        oldest = self.oldest_open_iteration
        self._entries = {kept[:4]: kept for kept in self.entries if kept.iteration >= oldest}
        return entry

    def count(self, request: ObserveRequest) -> None:
        """Add samples to the totals."""
        totals, samples = self.totals, sum(outcome.num_samples for outcome in request.outcomes)
        is_pilot = request.stage == "pilot"
        self.totals = totals.model_copy(
            update={
                "num_pilot": totals.num_pilot + (samples if is_pilot else 0),
                "num_main": totals.num_main + (0 if is_pilot else samples),
                "num_accepted": totals.num_accepted + sum(outcome.num_accepted for outcome in request.outcomes),
                "num_unjudged": totals.num_unjudged + sum(outcome.num_unjudged for outcome in request.outcomes),
                "num_tokens": totals.num_tokens + sum(outcome.num_tokens for outcome in request.outcomes),
            }
        )

    def grant(self, budget: float, rules: Rules) -> None:
        """Add an iteration's budget to the run's total, and store what the policy wants to know in the next one."""
        self.totals = self.totals.model_copy(update={"budget": self.totals.budget + budget, "memory": rules.memory})

    def follow(self, before: AllocationSpec, after: AllocationSpec) -> None:
        """Start a new account of the budget if a job begins or ceases to ask for plans, which do not add to it."""
        if before.has_two_stages != after.has_two_stages:
            self.totals = self.totals.model_copy(update={"budget": float(self.totals.num_samples)})

    def newest_plan(self, iteration: int, block: int) -> str | None:
        """The newest plan of a prompt batch, as JSON."""
        plans = [e.answer for e in self.entries if (e.kind, e.iteration, e.block) == ("plan", iteration, block)]
        return plans[-1] if plans else None


def digest(mutation: Mutation) -> str:
    """SHA-256 of a request's content, independent of how its JSON was formatted."""
    return hashlib.sha256(mutation.model_dump_json().encode()).hexdigest()
