"""Gives the reward of a wrong answer to the responses that were proved to break the reward or the environment.

What a wrong answer gets is only known from other responses, so this follows once all of them have been judged.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from statistics import median_low
from typing import Any, NamedTuple, Self

from gvm_tasks.datatypes.samples import Group, Rollout


@dataclass(frozen=True, kw_only=True, eq=False)
class Suspect(Rollout):
    """An unjudged episode whose agent has raised an exception that may or may not follow from the policy's mistake."""

    failure_reward: float | None
    """`reward.failureReward`, for the case that it does."""

    @classmethod
    def of(cls, rollout: Rollout, failure_reward: float | None) -> Self:
        """The rollout under suspicion, until `with_penalties` decides."""
        return cls(**_fields_of(rollout), failure_reward=failure_reward)


def is_spoiled(rollout: Rollout) -> bool:
    """Whether it is penalised because a known mistake of the policy has kept its agent from giving a reward."""
    return rollout.is_penalised and rollout.episode is not None and "episode_spoiled" in rollout.episode.events


class _Source(NamedTuple):
    """The responses of one source that the reward has judged in the ordinary way."""

    judged: list[Rollout]
    typical_wrong: float
    """If none is wrong, the lowest reward of all."""
    lowest: float

    @classmethod
    def of(cls, judged: list[Rollout]) -> Self:
        """Without any responses, both rewards are 0."""
        lowest = min((rollout.reward or 0.0 for rollout in judged), default=0.0)
        wrong = [rollout.reward or 0.0 for rollout in judged if not rollout.is_accepted]
        return cls(judged, median_low(wrong or [lowest]), lowest)


def with_penalties(groups: Sequence[Group]) -> list[Group]:
    """The groups, in which each rollout that `is_at_fault` is rejected, and each `Suspect` is decided.

    Such a rollout gets 0, unless its group or the typical wrong answer of its source gets less. Otherwise failing would
    pay.
    """
    judged: dict[str, list[Rollout]] = defaultdict(list)
    for group in groups:
        judged[group.prompt.source] += _ordinary(group)
    sources = {name: _Source.of(rollouts) for name, rollouts in judged.items()}
    return [_penalised(group, sources[group.prompt.source]) for group in groups]


def _ordinary(group: Group) -> list[Rollout]:
    return [rollout for rollout in group.rollouts if rollout.is_judged and not rollout.is_penalised]


def _penalised(group: Group, source: _Source) -> Group:
    if not any(rollout.is_at_fault or isinstance(rollout, Suspect) for rollout in group.rollouts):
        return group
    reward = min(0.0, source.typical_wrong, *group.rewards)
    is_proved = _has_worked(group, source)

    def decided(rollout: Rollout) -> Rollout:
        if rollout.is_at_fault:
            return replace(rollout, reward=reward, outcome="rejected", is_at_fault=False)
        if isinstance(rollout, Suspect):
            return _convicted(rollout, reward) if is_proved else Rollout(**_fields_of(rollout))
        return rollout

    return replace(group, rollouts=tuple(map(decided, group.rollouts)))


def _has_worked(group: Group, source: _Source) -> bool:
    """Whether the prompt's agent has worked for a response that is better than the worst.

    If only the worst get through, a bug may hit all the others, and leaving a bad one out takes nothing from the group.
    A single sample has only those of other prompts to go by.
    """
    others = _ordinary(group) if len(group.rollouts) > 1 else source.judged
    return any(rollout.is_accepted or (rollout.reward or 0.0) > source.lowest for rollout in others)


def _convicted(suspect: Suspect, reward: float) -> Rollout:
    assert suspect.episode is not None
    events = {name: count for name, count in suspect.episode.events.items() if name != "episode_failed"}
    return replace(
        Rollout(**_fields_of(suspect)),
        reward=reward if suspect.failure_reward is None else suspect.failure_reward,
        outcome="rejected",
        episode=replace(suspect.episode, has_failed=False, events=events),
    )


def _fields_of(rollout: Rollout) -> dict[str, Any]:
    return {field.name: getattr(rollout, field.name) for field in fields(Rollout)}
