"""Every rollout's own reward, for baselines that need no other rollout of the prompt (see `baselines`).

A single sample's estimate f is then unbiased, and so is the mean over a fixed number of them. Under a stopping rule the
plain mean is not. The first judged sample's f is, and so is its mean over all orders in which the rule could have drawn
the same samples: the accepted ones divide the share of paths that begin accepted, and the rejected ones the rest.
"""

from collections.abc import Sequence

from gvm_api.stopping import StoppingRule
from gvm_trainer.datatypes.samples import Rollout
from gvm_trainer.estimator.advantages.base import Advantage, GradedRollout
from gvm_trainer.estimator.path_counts import StoppedPath


class RawReward(Advantage):
    """The reward itself, from which a baseline is still to be subtracted."""

    trains_on_rejected = True

    def grade(self, rollouts: Sequence[Rollout], rule: StoppingRule | None) -> list[GradedRollout]:
        """The judged rollouts, except those that cannot have been the first under the rule."""
        judged = [(rollout, rollout.reward) for rollout in rollouts if rollout.reward is not None]
        if rule is None:
            return [GradedRollout(rollout, reward, len(judged)) for rollout, reward in judged]
        stopped = StoppedPath.of(rollouts, rule)
        sizes = {True: stopped.num_accepted, False: len(judged) - stopped.num_accepted}
        return [
            GradedRollout(rollout, reward, sizes[rollout.is_accepted] / share)
            for rollout, reward in judged
            if (share := stopped.share(rollout.is_accepted))
        ]
