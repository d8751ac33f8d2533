"""Dr. GRPO: GRPO without the division by the group's spread and by each response's length (arXiv 2503.20783).

    advantage r_i − r̄;   A = K(N − K)/N², and E[A] = p(1 − p)(n − 1)/n

The constant length is T0 = maxResponseTokens, as for every algorithm here. The gradient is RLOO's times (n − 1)/n. This
makes no difference if all prompts have the same n; otherwise prompts with few samples count less than they should (half
at n = 2).
"""

import statistics
from collections.abc import Sequence

from gvm_trainer.method.estimator.advantages.base import TwoSided


class DrGrpo(TwoSided):
    """The reward minus the group's mean."""

    def advantages(self, rewards: Sequence[float]) -> list[float]:
        """r − mean."""
        mean = statistics.fmean(rewards)
        return [reward - mean for reward in rewards]
