"""Keeps the results and gradient norms of every prompt, from which all estimates are made.

One array for each column, and all operations are vectorised. A *visit* is an iteration in which a prompt was sampled;
its pilot and main results count as one visit.
"""

import math
from collections.abc import Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.estimates.gradient_norms import smoothed_squares
from gvm_allocator.allocation.estimates.rows import COLUMNS, Rows, source_numbers
from gvm_api.spec import AllocationSpec
from gvm_api.wire import ObserveRequest, PromptOutcome, PromptPosterior

_SHOWN = ("accepted", "rejected", "samples", "tokens", "num_visits", "policy_version")
"""What `describe` returns of each prompt, in this order."""
_VISIT_COLUMNS = tuple(column for column in COLUMNS if column.startswith(("visit_", "pilot_")))
"""What is only known of a prompt's newest visit."""


class Observations:
    """What has been observed of all prompts of a job."""

    def __init__(self, ids: Sequence[str] = (), rows: Sequence[Sequence[Any]] = ()) -> None:
        """Start empty, or from earlier values of `ids` and `rows`.

        Raises:
            ValueError: IDs repeat, the number of IDs and rows differs, a row has the wrong length, or a number does not
                fit its column.
        """
        self._position = {prompt_id: at for at, prompt_id in enumerate(ids)}
        if not len(self._position) == len(ids) == len(rows):
            raise ValueError(f"{len(set(ids))} distinct ids of {len(ids)} for {len(rows)} rows; give one row an id")
        self._rows = Rows.from_numbers(ids, rows) if rows else Rows.zeros(64)

    @property
    def num_prompts(self) -> int:
        """Number of prompts that have been visited."""
        return len(self._position)

    @property
    def all_rows(self) -> Rows:
        """A view of the rows of all visited prompts."""
        return self._rows.subset(slice(len(self._position)))

    @property
    def ids(self) -> list[str]:
        """All visited prompts, in the order of their first visit."""
        return list(self._position)

    def positions(self, ids: Sequence[str]) -> list[int]:
        """Positions in `ids`, or -1 for prompts that were never visited."""
        return [self._position.get(prompt_id, -1) for prompt_id in ids]

    def gather(self, ids: Sequence[str]) -> Rows:
        """A copy of the prompts' rows, with zeros for prompts that were never visited."""
        at = np.array(self.positions(ids), dtype=np.int64)
        rows = self._rows.subset(at)
        for column in COLUMNS:
            rows[column][at < 0] = 0
        return rows

    def rows(self, ids: Sequence[str]) -> list[tuple[Any, ...]]:
        """The state of these prompts as plain numbers, in the order of ROW's columns."""
        return self.gather(ids).tolist()

    def describe(self, ids: Sequence[str], allocation: AllocationSpec) -> list[PromptPosterior]:
        """Estimates for each prompt, in a readable form."""
        rows = self.gather(ids)
        squares, is_known = smoothed_squares(rows, allocation.grad_norm.smoothing, None)
        return [
            PromptPosterior(
                id=prompt_id,
                accepted=accepted,
                rejected=rejected,
                grad_norm=math.sqrt(square) if has_norm else None,
                mean_tokens=tokens / samples if samples > 0 else None,
                num_visits=num_visits,
                last_policy_version=version if num_visits else -1,
            )
            for prompt_id, square, has_norm, accepted, rejected, samples, tokens, num_visits, version in zip(
                ids, squares.tolist(), is_known.tolist(), *(rows[column].tolist() for column in _SHOWN), strict=True
            )
        ]

    def _add_results(self, at: IntArray, request: ObserveRequest, allocation: AllocationSpec) -> None:
        """Add a request's results to the rows `at`."""
        outcomes = request.outcomes
        samples = np.array([outcome.num_samples for outcome in outcomes], dtype=np.int64)
        judged = samples - np.array([outcome.num_unjudged for outcome in outcomes], dtype=np.int64)
        accepted = np.array([outcome.num_accepted for outcome in outcomes], dtype=np.int64)
        better, worse = judged_results(outcomes)
        self._begin_visits(np.unique(at), request, allocation)
        self._add("accepted", at, better)
        self._add("rejected", at, worse)
        self._add("samples", at, samples)
        self._add("tokens", at, np.array([outcome.num_tokens for outcome in outcomes]))
        self._add("num_judged", at, judged)
        counts = np.array([len(outcome.grad_norms) for outcome in outcomes], dtype=np.int64)
        norms = np.array([norm for outcome in outcomes for norm in outcome.grad_norms], dtype=np.float64)
        self._add("visit_norms", at, counts)
        self._add("visit_square_sum", np.repeat(at, counts), norms**2)
        if request.stage == "pilot":
            self._add("pilot_samples", at, samples)
            self._add("pilot_accepted", at, accepted)
            self._add("pilot_norms", at, counts)
            self._add("pilot_norm_sum", np.repeat(at, counts), norms)

    def _begin_visits(self, at: IntArray, request: ObserveRequest, allocation: AllocationSpec) -> None:
        """Count the visit, and merge the last one's norms into G²."""
        rows = self._rows
        seen = rows["num_visits"][at] > 0
        rows["policy_version"][at] = np.maximum(rows["policy_version"][at], request.policy_version)
        begun = at[~seen | (rows["visit"][at] < request.iteration)]
        squares, _ = smoothed_squares(rows.subset(begun), allocation.grad_norm.smoothing, None)
        rows["earlier_square"][begun] = squares
        rows["earlier_visits"][begun] += rows["visit_norms"][begun] > 0
        for column in _VISIT_COLUMNS:
            rows[column][begun] = 0
        rows["visit"][begun] = request.iteration
        rows["num_visits"][begun] += 1

    def _add(self, column: str, at: IntArray, amounts: npt.NDArray[Any]) -> None:
        np.add.at(self._rows[column], at, amounts)  # unbuffered: a prompt may occur more than once

    def _place(self, outcomes: Sequence[PromptOutcome]) -> IntArray:
        """Positions of the prompts, after appending new ones and noting the source of each."""
        position = self._position
        at = np.array([position.setdefault(outcome.id, len(position)) for outcome in outcomes], dtype=np.int64)
        if len(position) > (size := len(self._rows)):
            grown = Rows.zeros(2 * len(position))
            for column in COLUMNS:
                grown[column][:size] = self._rows[column]
            self._rows = grown
        self._rows["source"][at] = source_numbers([outcome.source for outcome in outcomes])
        return at


def judged_results(outcomes: Sequence[PromptOutcome]) -> FloatArray:
    """Numbers of accepted and of rejected samples, or of better and worse ones if those are given, shape (2, m)."""
    better = np.array([o.num_accepted if o.num_better is None else o.num_better for o in outcomes], dtype=np.float64)
    judged = np.array([outcome.num_samples - outcome.num_unjudged for outcome in outcomes], dtype=np.float64)
    return np.array([better, judged - better])
