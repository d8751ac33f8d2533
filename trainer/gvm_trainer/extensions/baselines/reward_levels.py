"""The usual rewards of a rejected and of an accepted response, for a baseline that has not been fitted yet. Pure.

Each half of the prompts gets the levels of the other half, so a baseline never depends on its own response.
"""

from collections.abc import Sequence
from statistics import median_low
from typing import NamedTuple

from gvm_trainer.samples import Group, TrainingKey


class RewardLevels(NamedTuple):
    """The reward of a rejected response, and how much more an accepted one gets."""

    low: float = 0.0
    span: float = 1.0


def reward_levels(groups: Sequence[Group]) -> dict[TrainingKey, RewardLevels]:
    """The levels for each of an iteration's rollouts."""
    sampled = [group for group in groups if group.rollouts]
    even, odd = sampled[::2], sampled[1::2]
    return {
        rollout.key: levels
        for half, levels in ((even, _levels_in(odd)), (odd, _levels_in(even)))
        for group in half
        for rollout in group.rollouts
    }


def _levels_in(groups: Sequence[Group]) -> RewardLevels:
    """The median rewards, or 0 and 1 if the medians lie between those."""
    judged = [(r.is_accepted, r.reward) for group in groups for r in group.rollouts if r.reward is not None]
    rejected = [reward for is_accepted, reward in judged if not is_accepted]
    accepted = [reward for is_accepted, reward in judged if is_accepted]
    if not judged:
        return RewardLevels()
    low = median_low(rejected) if rejected else median_low(accepted) - 1
    high = median_low(accepted) if accepted else low + 1
    return RewardLevels() if low >= 0 and high <= 1 else RewardLevels(low, high - low)
