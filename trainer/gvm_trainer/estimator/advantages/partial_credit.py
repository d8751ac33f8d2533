"""Rewards of any value under a stopping rule, which sees only whether responses were accepted.

RLOO on the first two judged samples is unbiased, whatever the rule does later. Its mean over all orders in which the
rule could have drawn the same samples is therefore unbiased too, and uses all of them. A sample with reward r, whose
class (accepted or rejected) has m members, gets the coefficient

    w_same·(r − mean of its class)/(m − 1) + w_mixed·(r − mean of the other class)/m

where w_same is the share of paths that begin with two results of its class, and w_mixed the share that begin with an
accepted and a rejected one. Terms without a partner are 0. So E[g] = ∇ E[r], and with rewards of 0 and 1 this is
`Rloo`'s own estimate. GRPO divides it by the root of the same mean of ½(r₁ − r₂)², which estimates the variance of r.

Both samples must be from the first round: if an unjudged sample lets the first result decide whether there is a second,
pairs that begin with one class are more frequent, and the direction changes. Such a prompt has no gradient.
"""

import math
import statistics
from collections.abc import Sequence

from gvm_api.stopping import StoppingRule
from gvm_trainer.datatypes.samples import Rollout
from gvm_trainer.estimator.advantages.base import Advantage, GradedRollout
from gvm_trainer.estimator.path_counts import StoppedPath


class PartialCredit(Advantage):
    """Compares rewards under a rule as `fixed` does without one.

    Args:
        fixed: the advantage for a number of samples that was fixed beforehand.
        standardises: whether it divides by the standard deviation of the rewards.
    """

    trains_on_rejected = True

    def __init__(self, fixed: Advantage, *, standardises: bool) -> None:
        self._fixed, self._standardises = fixed, standardises

    def grade(self, rollouts: Sequence[Rollout], rule: StoppingRule | None) -> list[GradedRollout]:
        """All judged rollouts, each with the divisor n."""
        if rule is None:
            return self._fixed.grade(rollouts, rule)
        judged = [(rollout, rollout.reward) for rollout in rollouts if rollout.reward is not None]
        n, has_pair = len(judged), sum(rollout.is_judged for rollout in rollouts[: rule.first_round]) >= 2
        if not has_pair or len({reward for _, reward in judged}) == 1:
            return [GradedRollout(rollout, 0.0, n) for rollout, _ in judged]
        stopped = StoppedPath.of(rollouts, rule)
        classes = {side: [r for rollout, r in judged if rollout.is_accepted == side] for side in (True, False)}
        scale = n / (math.sqrt(_variance(classes, stopped)) + 1e-6) if self._standardises else n
        return [
            GradedRollout(rollout, scale * _coefficient(reward, rollout.is_accepted, classes, stopped), n)
            for rollout, reward in judged
        ]


def _coefficient(reward: float, side: bool, classes: dict[bool, list[float]], stopped: StoppedPath) -> float:
    same_class, other_class = classes[side], classes[not side]
    coefficient = (
        stopped.spread * statistics.fmean(reward - r for r in other_class) / len(same_class) if other_class else 0.0
    )
    if len(same_class) > 1:
        coefficient += (
            stopped.share(side, side) * statistics.fmean(reward - r for r in same_class) / (len(same_class) - 1)
        )
    return coefficient


def _variance(classes: dict[bool, list[float]], stopped: StoppedPath) -> float:
    within = sum(
        stopped.share(side, side) * statistics.variance(rewards)
        for side, rewards in classes.items()
        if len(rewards) > 1
    )
    between = [(accepted - rejected) ** 2 for accepted in classes[True] for rejected in classes[False]]
    return within + (stopped.spread * statistics.fmean(between) if between else 0.0)
