"""The interface of an advantage: which rollouts of a prompt are trained on, and how much each counts.

`weighting` combines the prompts, and `losses` turns advantages into an objective.

With rewards of 0 and 1, K of N samples accepted, the gradient is A·(s̄⁺ − s̄⁻), where s̄⁺ and s̄⁻ are the mean scores
∇ log π of the accepted and the rejected samples, and A depends only on K and N. Its expectation is E[A]·∇p/(p(1 − p)),
which always has the prompt's own direction. A only determines the scale.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import ClassVar, NamedTuple

from gvm_tasks.datatypes.samples import Rollout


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
    def grade(self, rollouts: Sequence[Rollout]) -> list[GradedRollout]:
        """The rollouts that contribute, in their order, including those with advantage 0.

        It gets all of a prompt's rollouts, in the order they were started, including those without a result.
        """


class TwoSided(Advantage):
    """Compares accepted with rejected rollouts, like GRPO and its relatives.

    These differ in the `formula` that gives advantages from rewards, which are not all equal and can be any numbers.
    The divisor of every judged rollout is n.
    """

    trains_on_rejected = True

    def __init__(self, formula: Callable[[Sequence[float]], list[float]], *, needs_positive_rewards: bool = False):
        self._formula, self.needs_positive_rewards = formula, needs_positive_rewards

    def grade(self, rollouts: Sequence[Rollout]) -> list[GradedRollout]:
        """All judged rollouts. If all rewards are equal, the advantage is 0."""
        judged = [rollout for rollout in rollouts if rollout.is_judged]
        rewards = [rollout.reward for rollout in judged if rollout.reward is not None]
        advantages = self._formula(rewards) if len(set(rewards)) > 1 else [0.0] * len(rewards)
        return [GradedRollout(r, a, len(judged)) for r, a in zip(judged, advantages, strict=True)]


class RawReward(Advantage):
    """The reward itself, from which a baseline that needs no other rollout is still to be subtracted (`baselines`).

    A single sample's estimate is then unbiased, and so is the mean over a fixed number of them.
    """

    trains_on_rejected = True

    def grade(self, rollouts: Sequence[Rollout]) -> list[GradedRollout]:
        """The judged rollouts, which are averaged."""
        judged = [(rollout, rollout.reward) for rollout in rollouts if rollout.reward is not None]
        return [GradedRollout(rollout, reward, len(judged)) for rollout, reward in judged]
