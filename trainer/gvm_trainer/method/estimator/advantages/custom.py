"""The user's own advantage: a function from the rewards of a prompt's responses to an advantage for each."""

from collections.abc import Sequence

import numpy as np

from gvm_tasks.datatypes.samples import Rollout
from gvm_trainer.losses.user_function import UserFunction
from gvm_trainer.method.estimator.advantages.base import Advantage, GradedRollout

_OFFERED = ("rewards", "accepted", "lengths")


class Custom(Advantage):
    """Imports the function, and tries it on made-up groups, also with equal rewards and with a single response.

    Raises:
        ValueError: it cannot be imported, fails, or does not return a finite number for each response.
    """

    trains_on_rejected = True

    def __init__(self, name: str) -> None:
        self._function = UserFunction(name, field="spec.algorithm.advantage", offered=_OFFERED)
        for rewards in ([1.0, 0.0, 0.0, 1.0], [0.0] * 4, [1.0]):
            self._advantages(rewards, accepted=[reward > 0 for reward in rewards], lengths=[3, 4, 5, 6][: len(rewards)])

    def grade(self, rollouts: Sequence[Rollout]) -> list[GradedRollout]:
        """The judged rollouts, which are averaged."""
        judged = [rollout for rollout in rollouts if rollout.is_judged]
        if not judged:
            return []
        advantages = self._advantages(
            [rollout.reward or 0.0 for rollout in judged],
            accepted=[rollout.is_accepted for rollout in judged],
            lengths=[rollout.num_generated for rollout in judged],
        )
        return [GradedRollout(r, advantage, len(judged)) for r, advantage in zip(judged, advantages, strict=True)]

    def _advantages(self, rewards: list[float], *, accepted: list[bool], lengths: list[int]) -> list[float]:
        returned = self._function(rewards=np.array(rewards), accepted=np.array(accepted), lengths=np.array(lengths))
        try:
            advantages: list[float] = [float(advantage) for advantage in returned]
        except TypeError, ValueError:
            advantages = []
        if len(advantages) != len(rewards) or not np.isfinite(advantages).all():
            self._function.refuse(
                f"returned {' '.join(repr(returned).split())[:100]} for the rewards {rewards[:8]}",
                "return a finite number for each response, also if there is only one or all rewards are equal",
            )
        return advantages
