"""RAFT: the likelihood of accepted samples, with the same weight for every prompt (arXiv 2304.06767).

    g = 1{K ≥ 1}·s̄⁺

E[g] = (1 − (1 − p)ⁿ)·∇ log p, the gradient of −Σ_{t=1..n} (1 − p)^t/t, which is the log-likelihood log p cut off after
n terms (arXiv 2602.02710). More samples of a hard prompt therefore maximise more of its likelihood.
"""

from collections.abc import Sequence

from gvm_tasks.datatypes.samples import Rollout
from gvm_trainer.method.estimator.advantages.base import Advantage, GradedRollout


class Raft(Advantage):
    """The mean over accepted rollouts."""

    trains_on_rejected = False

    def grade(self, rollouts: Sequence[Rollout]) -> list[GradedRollout]:
        """1/K for each rollout."""
        accepted = [rollout for rollout in rollouts if rollout.is_accepted]
        return [GradedRollout(rollout, 1.0, len(accepted)) for rollout in accepted]
