"""Gives the reward of a wrong answer to the responses that were proved to break the reward or the environment.

What a wrong answer gets is only known from other responses, so this follows once all of them have been judged.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from statistics import median_low

from gvm_tasks.datatypes.samples import Group


def with_penalties(groups: Sequence[Group]) -> list[Group]:
    """The groups, in which each rollout that `is_at_fault` is rejected.

    It gets 0, unless its group or the typical wrong answer of its source gets less. Otherwise failing would pay.
    """
    wrong: dict[str, list[float]] = defaultdict(list)
    for group in groups:
        rejected = (rollout for rollout in group.rollouts if not (rollout.is_accepted or rollout.is_at_fault))
        wrong[group.prompt.source] += [rollout.reward for rollout in rejected if rollout.reward is not None]
    typical = {source: median_low(rewards or [0.0]) for source, rewards in wrong.items()}
    return [_penalised(group, min(0.0, typical[group.prompt.source], *group.rewards)) for group in groups]


def _penalised(group: Group, reward: float) -> Group:
    if not any(rollout.is_at_fault for rollout in group.rollouts):
        return group
    rollouts = (
        replace(rollout, reward=reward, outcome="rejected", is_at_fault=False) if rollout.is_at_fault else rollout
        for rollout in group.rollouts
    )
    return replace(group, rollouts=tuple(rollouts))
