"""Where a run's cost went, in the figures and words that terminal, live page, report and Grafana share. Pure.

No baseline enters these figures, so no choice of one can improve them.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from gvm_api.cost import Prices
from gvm_api.iteration import Cost, IterationRecord, Work

PARTS: Mapping[str, str] = {
    "prefill": "prefill",
    "generation": "generation",
    "training": "training on new responses",
    "replay": "training on stored responses",
    "teacher": "the teacher",
}
"""The fields of `Cost`, and their display names."""

_MEASURING_PASSES = 2
"""Gradient norms need a pass forwards and one backwards, without the gradients of the weights."""


def cost_of(work: Work, prices: Prices) -> Cost:
    """The cost of these tokens, in generated tokens."""
    return Cost(
        prefill=prices.of(prefilled=work.predicted + work.prefilled),
        generation=prices.of(generated=work.generated),
        training=prices.of(prefilled=work.scored + _MEASURING_PASSES * work.measured, trained=work.trained),
        replay=prices.of(trained=work.replayed),
        teacher=prices.of(prefilled=work.teacher_scaled),
    )


@dataclass(frozen=True, kw_only=True, slots=True)
class Spending:
    """What a run has spent from its start up to one of its records."""

    work: Work
    prices: Prices

    @property
    def cost(self) -> Cost:
        """The cost by part, in generated tokens."""
        return cost_of(self.work, self.prices)

    @property
    def shares(self) -> dict[str, float]:
        """Share of the cost by the keys of PARTS, with the teacher only if there is one."""
        cost = self.cost
        return {part: getattr(cost, part) / cost.total for part in PARTS if part != "teacher" or cost.teacher}


def spending(line: IterationRecord) -> Spending | None:
    """The spending so far, at the job's prices. None if there is none, or if the record lacks the work or prices."""
    if line.work_total is None or line.prices is None:
        return None
    prices = Prices(prefilled=line.prices.prefilled, trained=line.prices.trained)
    spent = Spending(work=line.work_total, prices=prices)
    return spent if spent.cost.total > 0 else None
