"""Where a run's cost went, in the figures and words that terminal, live page, report and Grafana share. Pure.

No baseline enters these figures, so no choice of one can improve them.
"""

from collections.abc import Mapping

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


def spending(line: IterationRecord) -> Cost | None:
    """The run's cost so far, at the job's prices. None if there is none, or if the record lacks the work or prices."""
    if line.work_total is None or line.prices is None:
        return None
    cost = cost_of(line.work_total, Prices(prefilled=line.prices.prefilled, trained=line.prices.trained))
    return cost if cost.total > 0 else None


def cost_shares(cost: Cost) -> dict[str, float]:
    """Share of the cost by the keys of PARTS, without the parts that cost nothing."""
    return {part: amount / cost.total for part in PARTS if (amount := getattr(cost, part))}
