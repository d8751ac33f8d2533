"""Every rollout's own reward, for baselines that need no other rollout of the prompt (see `baselines`).

A single sample's estimate f is then unbiased, and so is the mean over a fixed number of them.
"""

from collections.abc import Sequence

from gvm_tasks.datatypes.samples import Rollout
from gvm_trainer.method.estimator.advantages.base import Advantage, GradedRollout


class RawReward(Advantage):
    """The reward itself, from which a baseline is still to be subtracted."""

    trains_on_rejected = True

    def grade(self, rollouts: Sequence[Rollout]) -> list[GradedRollout]:
        """The judged rollouts, which are averaged."""
        judged = [(rollout, rollout.reward) for rollout in rollouts if rollout.reward is not None]
        return [GradedRollout(rollout, reward, len(judged)) for rollout, reward in judged]
