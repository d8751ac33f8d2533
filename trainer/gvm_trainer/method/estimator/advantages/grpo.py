"""GRPO: rewards standardised within the group (arXiv 2402.03300, section 4.1.2), and a dual clip (1912.09729).

    advantage (r_i − r̄)/(std + 1e-6), ddof 1;   A = √(K(N − K)/(N(N − 1)))·(N − 1)/N

For large n this is √(p(1 − p))·∇p/(p(1 − p)) = ∇ 2 arcsin √p. For small n E[A] is below √(p(1 − p)), especially for
hard prompts: at p = .05 it is .15 of that with n = 2, .50 with 8 and .94 with 64. If n depends on the prompt, prompts
are therefore reweighted by up to a factor of six, and the objective is something between Σ 2 arcsin √p and Σ p.
"""

import statistics
from collections.abc import Sequence

from gvm_trainer.method.estimator.advantages.base import TwoSided


class Grpo(TwoSided):
    """Rewards standardised within the group."""

    def advantages(self, rewards: Sequence[float]) -> list[float]:
        """(r − mean)/(std + 1e-6)."""
        mean, std = statistics.fmean(rewards), statistics.stdev(rewards)
        return [(reward - mean) / (std + 1e-6) for reward in rewards]
