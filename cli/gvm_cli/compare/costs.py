"""The costs over which runs are compared. Pure."""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from typing import Literal

from gvm_api.cost import GPU_LIKE
from gvm_api.iteration import IterationRecord
from gvm_cli.records.figures import total_tokens
from gvm_runs.figures.learning_curve import comparable_cost, training_seconds

CostName = Literal["tokens", "price", "seconds"]
Spent = Callable[[Sequence[IterationRecord]], Sequence[float]]
"""The total up to and including each of a run's records. NaN where it is unknown."""


@dataclass(frozen=True, kw_only=True, slots=True)
class CostKind:
    """One way to count what a run has spent."""

    spent: Spent
    name: str
    """Follows a number, as in 3,000 generated tokens."""
    unit: str
    """Short form of the name."""
    meaning: str


def from_totals(read: Callable[[IterationRecord], float]) -> Spent:
    """A cost whose running total `read` takes from each record."""
    return lambda lines: [read(line) for line in lines]


def _seconds(lines: Sequence[IterationRecord]) -> list[float]:
    """Cumulative seconds of training. After a lost record, the sum is unknown."""
    numbers = pairwise([0, *(line.iteration for line in lines)])
    durations = [
        training_seconds(line) if now <= before + 1 else math.nan
        for line, (before, now) in zip(lines, numbers, strict=True)
    ]
    return list(accumulate(durations))


COSTS: Mapping[CostName, CostKind] = {
    "tokens": CostKind(
        spent=from_totals(total_tokens),
        name="generated tokens",
        unit="tokens",
        meaning="Response tokens of all stages, including any pilot.",
    ),
    "price": CostKind(
        spent=from_totals(comparable_cost),
        name="tokens at GPU-like prices",
        unit="priced tokens",
        meaning=f"A generated token counts 1, a prefilled one {GPU_LIKE.prefilled:g} and a trained one "
        f"{GPU_LIKE.trained:g}, whatever hardware the runs had.",
    ),
    "seconds": CostKind(
        spent=_seconds,
        name="seconds of training",
        unit="seconds",
        meaning="Time of the iterations, without start-up, evaluations and checkpoints. Only compare runs that had "
        "the same hardware and load.",
    ),
}
