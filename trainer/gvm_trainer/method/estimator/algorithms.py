"""The values of `algorithm.name`: each is a preset of an advantage and a loss.

Each advantage has its formula, its source and its objective, in the terms of `advantages.base`.
"""

import statistics
from collections.abc import Sequence
from typing import NamedTuple

from gvm_api.spec import AlgorithmName
from gvm_tasks.datatypes.samples import Rollout
from gvm_trainer.losses.dual_clip import DUAL_CLIP
from gvm_trainer.losses.likelihood import LIKELIHOOD
from gvm_trainer.losses.surrogate import SURROGATE
from gvm_trainer.losses.terms import TokenLoss
from gvm_trainer.method.estimator.advantages.base import Advantage, GradedRollout, TwoSided


class Raft(Advantage):
    """RAFT: the likelihood of accepted samples, with the same weight for every prompt (arXiv 2304.06767).

        g = 1{K ≥ 1}·s̄⁺

    E[g] = (1 − (1 − p)ⁿ)·∇ log p, the gradient of −Σ_{t=1..n} (1 − p)^t/t, which is the log-likelihood log p cut off
    after n terms (arXiv 2602.02710). More samples of a hard prompt therefore maximise more of its likelihood.
    """

    trains_on_rejected = False

    def grade(self, rollouts: Sequence[Rollout]) -> list[GradedRollout]:
        """1/K for each accepted rollout."""
        accepted = [rollout for rollout in rollouts if rollout.is_accepted]
        return [GradedRollout(rollout, 1.0, len(accepted)) for rollout in accepted]


def grpo(rewards: Sequence[float]) -> list[float]:
    """GRPO: rewards standardised within the group (arXiv 2402.03300, section 4.1.2), and a dual clip (1912.09729).

        advantage (r_i − r̄)/(std + 1e-6), ddof 1;   A = √(K(N − K)/(N(N − 1)))·(N − 1)/N

    For large n this is √(p(1 − p))·∇p/(p(1 − p)) = ∇ 2 arcsin √p. For small n E[A] is below √(p(1 − p)), especially for
    hard prompts: at p = .05 it is .15 of that with n = 2, .50 with 8 and .94 with 64. If n depends on the prompt,
    prompts are therefore reweighted by up to a factor of six, and the objective is between Σ 2 arcsin √p and Σ p.
    """
    mean, std = statistics.fmean(rewards), statistics.stdev(rewards)
    return [(reward - mean) / (std + 1e-6) for reward in rewards]


def dr_grpo(rewards: Sequence[float]) -> list[float]:
    """Dr. GRPO: GRPO without the division by the group's spread and by each response's length (arXiv 2503.20783).

        advantage r_i − r̄;   A = K(N − K)/N², and E[A] = p(1 − p)(n − 1)/n

    The constant length is T0 = maxResponseTokens, as for every algorithm here. The gradient is RLOO's times (n − 1)/n.
    This makes no difference if all prompts have the same n; otherwise prompts with few samples count less than they
    should (half at n = 2).
    """
    mean = statistics.fmean(rewards)
    return [reward - mean for reward in rewards]


def rloo(rewards: Sequence[float]) -> list[float]:
    """RLOO: every reward minus the mean of the others (arXiv 2402.14740, section 2, after Kool et al. 2019).

        advantage r_i − mean_{j ≠ i} r_j = n/(n − 1)·(r_i − r̄);   A = K(N − K)/(N(N − 1)), and E[A] = p(1 − p)

    so E[g] = ∇p exactly, the gradient of the expected reward.

    The paper has no ratio, because it takes one step per batch. Here later mini-batches of an iteration are off-policy,
    so the clipped surrogate is used, as in TRL and verl. At ρ = 1 its gradient is the paper's.
    """
    total, n = sum(rewards), len(rewards)
    return [reward - (total - reward) / (n - 1) for reward in rewards]


def maxrl(rewards: Sequence[float]) -> list[float]:
    """MaxRL: maximum likelihood by sampling (arXiv 2602.02710).

        advantage (r_i − r̄)/r̄ if r̄ > 0, otherwise 0;   A = 1{K ≥ 1}·(1 − K/N), and E[A] = (1 − p) − (1 − p)ⁿ

    so E[g] = (1 − (1 − p)^(n−1))·∇ log p, the gradient of −Σ_{t=1..n−1} (1 − p)^t/t: between ∇p (n = 2) and ∇ log p. It
    is RAFT's estimate minus the mean score, whose expectation is zero, as a control variate whenever a sample is
    accepted. This costs the series its last term.

    Sources read: the paper's abstract, its project page, and the authors' code, which has the same advantage apart from
    a 1e-6 in the denominator, and the same clipped loss. The paper's theorem refers to RAFT's form.
    """
    mean = statistics.fmean(rewards)
    return [(reward - mean) / mean if mean > 0.0 else 0.0 for reward in rewards]


class Algorithm(NamedTuple):
    """An update rule."""

    advantage: Advantage
    loss: TokenLoss


ALGORITHMS: dict[AlgorithmName, Algorithm] = {
    "raft": Algorithm(Raft(), LIKELIHOOD),
    # arXiv 2504.11343. At π = π_old its gradient is RAFT's, so it has the same objective.
    "raftpp": Algorithm(Raft(), SURROGATE),
    "grpo": Algorithm(TwoSided(grpo), DUAL_CLIP),
    "dr_grpo": Algorithm(TwoSided(dr_grpo), DUAL_CLIP),
    "rloo": Algorithm(TwoSided(rloo), DUAL_CLIP),
    "maxrl": Algorithm(TwoSided(maxrl, needs_positive_rewards=True), DUAL_CLIP),
}
