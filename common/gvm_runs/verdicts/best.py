"""Which evaluation of a run is the best. The learner and all commands decide it here."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from gvm_api.iteration import IterationRecord
from gvm_api.spec import EvaluationSpec
from gvm_runs.figures.evaluations import values_of, without_inconclusive


@dataclass(frozen=True, kw_only=True, slots=True)
class Best:
    """The highest value of `evaluation.metric` on the first evaluation set."""

    value: float
    iterations: tuple[int, ...]
    """All iterations that reached it, ascending."""

    @property
    def iteration(self) -> int:
        """The best iteration. The latest wins a tie, because it has been trained longest."""
        return self.iterations[-1]

    def latest_among(self, kept: Collection[int | None]) -> int | None:
        """The latest of `iterations` that has a model. A stored run may only have the first."""
        return next((iteration for iteration in reversed(self.iterations) if iteration in kept), None)


def best_of(
    lines: Sequence[IterationRecord], evaluation: EvaluationSpec, *, among: Collection[int | None] | None = None
) -> Best | None:
    """The best conclusive evaluation of those comparable with the latest. The one before training does not count.

    With `among`, only those of these iterations compete.
    """
    if not evaluation.datasets:
        return None
    values = values_of(without_inconclusive(lines), evaluation.datasets[0].name, evaluation.metric)
    values = {at: value for at, value in values.items() if at and (among is None or at in among)}
    if not values:
        return None
    highest = max(values.values())
    return Best(value=highest, iterations=tuple(sorted(at for at, value in values.items() if value == highest)))
