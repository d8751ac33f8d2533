"""The penalty for distance from a reference policy: Σ_a w_a Σ_t (r − 1 − log r), r = π_ref(y_t)/π(y_t).

An estimate of KL(π, π_ref) with low variance that is never negative: "k3" in J. Schulman, Approximating KL Divergence
(joschu.net/blog/kl-approx.html, 2020); equation 4 of arXiv 2402.03300. As in GRPO it is differentiated directly, so
its expected gradient is that of KL(π_ref, π), which has the same minimum.
"""

from dataclasses import replace

from torch import Tensor

from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.stats import LossStats
from gvm_trainer.losses.terms import TokenScores, bounded_log_ratio, weighted_sum


def reference_kl_loss(
    scores: TokenScores, batch: TrainingBatch, reference_logprobs: Tensor, stats: LossStats
) -> tuple[Tensor, LossStats]:
    """Sum of the penalty (a scalar), and the statistics with `reference_kl` added."""
    log_ratio = bounded_log_ratio(reference_logprobs, scores.logprobs)
    k3 = log_ratio.exp() - 1.0 - log_ratio
    return weighted_sum(k3, batch), replace(stats, reference_kl=k3.detach().sum())
