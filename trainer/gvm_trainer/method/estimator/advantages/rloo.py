"""RLOO: every reward minus the mean of the others (arXiv 2402.14740, section 2, after Kool et al. 2019).

    advantage r_i − mean_{j ≠ i} r_j = n/(n − 1)·(r_i − r̄);   A = K(N − K)/(N(N − 1)), and E[A] = p(1 − p)

so E[g] = ∇p exactly, the gradient of the expected reward.

The paper has no ratio, because it takes one step per batch. Here later mini-batches of an iteration are off-policy, so
the clipped surrogate is used, as in TRL and verl. At ρ = 1 its gradient is the paper's.
"""

from collections.abc import Sequence

from gvm_trainer.method.estimator.advantages.base import TwoSided


class Rloo(TwoSided):
    """REINFORCE with a leave-one-out baseline."""

    def advantages(self, rewards: Sequence[float]) -> list[float]:
        """r − mean of the others."""
        total, n = sum(rewards), len(rewards)
        return [reward - (total - reward) / (n - 1) for reward in rewards]
