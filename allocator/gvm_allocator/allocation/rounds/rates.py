"""Estimates acceptance rates as a Beta prior plus each prompt's own results, which fade at a fixed rate.

The prior comes from predicted rates if `allocation.prior.source` asks for them, and if the predictions have been more
likely so far than the Beta distribution of all prompts. Otherwise it is that distribution, fitted to the newest visits,
or a fixed one if the source is fixed.
"""

from dataclasses import dataclass

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.estimates.accept_rates import result_worth
from gvm_allocator.allocation.estimates.beliefs import Hints, Prior
from gvm_allocator.allocation.estimates.observations import judged_results
from gvm_allocator.allocation.estimates.rows import Rows
from gvm_allocator.allocation.rounds.priors.prior_choice import prior_of
from gvm_allocator.allocation.rounds.priors.visit_log import VisitLog
from gvm_api.spec import AllocationSpec
from gvm_api.wire import ObserveRequest

_DISCOUNTED = ("accepted", "rejected", "samples", "tokens")

_LOWEST_RATE = 0.02
"""Lowest acceptance rate that is expected before the first results."""


@dataclass(frozen=True, slots=True)
class DiscountedRates:
    """The `RateEstimator` of every policy except gvm_auto and gvm_select."""

    visit_log: VisitLog
    allocation: AllocationSpec

    def forecast(self, rows: Rows, policy_version: int, hints: Hints) -> tuple[FloatArray, FloatArray, Prior]:
        """The two counts of each row's Beta distribution, shape (m,) each, and the prior that they include."""
        predicted = np.array(hints.predicted_rates, dtype=np.float64)
        prior = prior_of(self.visit_log, self.allocation.prior, policy_version, predicted, rows["source"])
        worth = result_worth(rows, self.allocation, policy_version)
        return prior.a + worth * rows["accepted"], prior.b + worth * rows["rejected"], prior

    def learn_and_discount(self, all_rows: Rows, at: IntArray, request: ObserveRequest) -> None:
        """Discount results from older policy versions, and log each visit with the counts that it was forecast from."""
        version, visited = request.policy_version, np.unique(at)
        outdated = visited[(all_rows["num_visits"][visited] > 0) & (all_rows["policy_version"][visited] < version)]
        worth = result_worth(all_rows.subset(outdated), self.allocation, version)
        for column in _DISCOUNTED:
            all_rows[column][outdated] *= worth
        accepted, rejected = judged_results(request.outcomes)
        self.visit_log.add(
            version,
            np.array([outcome.predicted_rate or 0.0 for outcome in request.outcomes], dtype=np.float64),
            had_accepted=all_rows["accepted"][at],
            had_rejected=all_rows["rejected"][at],
            judged=accepted + rejected,
            accepted=accepted,
            sources=all_rows["source"][at],
        )


def with_expected_rate(allocation: AllocationSpec, rate: float | None) -> AllocationSpec:
    """The allocation with a prior whose mean is `rate`, if that is lower.

    It is never raised: if a rate of 0.9 is expected and a tenth is accepted, a batch draws five times its budget, and
    only half of it the other way round.
    """
    prior = allocation.prior
    strength = prior.accepted + prior.rejected
    if rate is None or prior.source == "fixed" or rate * strength >= prior.accepted:
        return allocation
    accepted = max(rate, _LOWEST_RATE) * strength
    counts = {"accepted": accepted, "rejected": strength - accepted}
    return allocation.model_copy(update={"prior": prior.model_copy(update=counts)})
