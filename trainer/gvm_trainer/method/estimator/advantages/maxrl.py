"""MaxRL: maximum likelihood by sampling (arXiv 2602.02710).

    advantage (r_i − r̄)/r̄ if r̄ > 0, otherwise 0;   A = 1{K ≥ 1}·(1 − K/N), and E[A] = (1 − p) − (1 − p)ⁿ

so E[g] = (1 − (1 − p)^(n−1))·∇ log p, the gradient of −Σ_{t=1..n−1} (1 − p)^t/t: between ∇p (n = 2) and ∇ log p. It is
RAFT's estimate minus the mean score, whose expectation is zero, as a control variate whenever a sample is accepted.
This costs the series its last term.

Sources read: the paper's abstract, its project page, and the authors' code, which has the same advantage apart from a
1e-6 in the denominator, and the same clipped loss. The paper's theorem refers to RAFT's form.
"""

import statistics
from collections.abc import Sequence

from gvm_trainer.method.estimator.advantages.base import TwoSided


class MaxRl(TwoSided):
    """The reward minus the group's mean, divided by the mean."""

    needs_positive_rewards = True

    def advantages(self, rewards: Sequence[float]) -> list[float]:
        """(r − mean)/mean."""
        mean = statistics.fmean(rewards)
        return [(reward - mean) / mean if mean > 0.0 else 0.0 for reward in rewards]
