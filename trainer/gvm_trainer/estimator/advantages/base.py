"""The interface of an advantage: which rollouts of a prompt are trained on, and how much each counts.

`weighting` combines the prompts, and `losses` turns advantages into an objective.

Under a stopping rule the gradient is A·(s̄⁺ − s̄⁻), where s̄⁺ and s̄⁻ are the mean scores ∇ log π of the accepted and
the rejected samples, and A depends only on the results. Given the results, accepted responses are independent draws
from π(·|accepted) and rejected ones from π(·|rejected), however the rule used them. The expectation is therefore
E[A]·∇p/(p(1 − p)), which always has the prompt's own direction. A only determines the scale.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import ClassVar, NamedTuple

from gvm_api.stopping import StoppingRule
from gvm_trainer.datatypes.samples import Rollout
from gvm_trainer.estimator.path_counts import StoppedPath


class GradedRollout(NamedTuple):
    """A rollout that contributes to its prompt's gradient Σ advantage / divisor · ∇ log π."""

    rollout: Rollout
    advantage: float
    divisor: float


class Advantage(ABC):
    """One way to compare the rollouts of a prompt."""

    trains_on_rejected: ClassVar[bool]
    """Whether rejected rollouts are used as well. Rollouts that could not be judged never are."""
    needs_positive_rewards: bool = False
    """Whether a reward below 0 makes the advantage meaningless."""

    @abstractmethod
    def grade(self, rollouts: Sequence[Rollout], rule: StoppingRule | None) -> list[GradedRollout]:
        """The rollouts that contribute, in their order, including those with advantage 0.

        Args:
            rollouts: all of a prompt's rollouts, in the order they were started, including those without a result.
            rule: the stopping rule; None if their number was fixed beforehand.
        """


class TwoSided(Advantage):
    """Compares accepted with rejected rollouts, like GRPO and its relatives.

    These differ in the weight of each prompt.

    The divisor of every judged rollout is n. Without a rule, advantages are computed from rewards, which can be any
    numbers. Under a rule the reward is the result itself, with the advantages A·n/k and −A·n/(n − k); `partial_credit`
    extends this to any rewards.
    """

    trains_on_rejected = True

    @abstractmethod
    def advantages(self, rewards: Sequence[float]) -> list[float]:
        """Advantages from rewards that are not all equal."""

    @abstractmethod
    def contrast(self, stopped: StoppedPath) -> float:
        """The contrast A for a group with both accepted and rejected rollouts."""

    def grade(self, rollouts: Sequence[Rollout], rule: StoppingRule | None) -> list[GradedRollout]:
        """All judged rollouts. If all results or all rewards are equal, the advantage is 0."""
        judged = [rollout for rollout in rollouts if rollout.is_judged]
        if rule is None:
            rewards = [rollout.reward for rollout in judged if rollout.reward is not None]
            advantages = self.advantages(rewards) if len(set(rewards)) > 1 else [0.0] * len(rewards)
        else:
            advantages = self._stopped_advantages(rollouts, rule)
        return [GradedRollout(r, a, len(judged)) for r, a in zip(judged, advantages, strict=True)]

    def _stopped_advantages(self, rollouts: Sequence[Rollout], rule: StoppingRule) -> list[float]:
        verdicts = [rollout.is_accepted for rollout in rollouts if rollout.is_judged]
        n, k = len(verdicts), sum(verdicts)
        if k in (0, n):
            return [0.0] * n
        contrast = self.contrast(StoppedPath.of(rollouts, rule))
        return [contrast * n / k if is_accepted else -contrast * n / (n - k) for is_accepted in verdicts]
