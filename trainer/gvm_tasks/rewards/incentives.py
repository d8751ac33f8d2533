"""Notices that not answering pays better than a wrong attempt. A model then learns to give up on hard prompts."""

import re
from collections import defaultdict
from collections.abc import Sequence
from statistics import median_low
from typing import Literal

from gvm_api.errors import SpecProblem
from gvm_tasks.datatypes.samples import Rollout

Shortcut = Literal["failing", "cut off", "no answer"]
MARGIN = 0.05
"""The share of the rewards' range below which a difference may be due to a length penalty."""
_FEWEST = 4
_ANSWER_MARK = re.compile(r"(?i)\\boxed|####|</(?:answer|solution)>|\banswer\W{0,3}(?:is\b|:)")
_RESPONSES: dict[Shortcut, str] = {
    "failing": "a response that makes the reward fail",
    "cut off": "a response that is cut off",
    "no answer": "a response without an answer",
}


def shortcut_warning(
    shortcut: Shortcut, paid: float, wrong: float, *, example: str = "", has_failed: bool = False
) -> SpecProblem:
    """The warning that such a response gets `paid`. `has_failed` says that it also made the reward fail."""
    response = _RESPONSES[shortcut] + (f", such as {example}," if example else "")
    reason = f"{response} gets {paid:g}, and a wrong answer {wrong:g}, so the model learns to give up on hard prompts"
    if shortcut == "failing" or has_failed:
        return SpecProblem("spec.reward.failureReward", reason, f"set it to {wrong:g} or less")
    return SpecProblem("spec.reward", reason, f"unless you intend that, give such responses {wrong:g} or less")


def wrong_reward(rollouts: Sequence[Rollout]) -> float | None:
    """The typical reward of the rejected responses that give an answer. None if there are none."""
    rewards = _rejected_rewards(rollouts).get(None)
    return median_low(rewards) if rewards else None


def shortcut_warnings(rollouts: Sequence[Rollout]) -> dict[Shortcut, SpecProblem]:
    """A warning for each kind of response that typically got more than the wrong answers."""
    rejected = _rejected_rewards(rollouts)
    if len(attempts := rejected.get(None, [])) < _FEWEST:
        return {}
    wrong, rewards = median_low(attempts), [rollout.reward for rollout in rollouts if rollout.reward is not None]
    limit = wrong + MARGIN * (max(rewards) - min(rewards))
    warnings = {}
    for shortcut, values in rejected.items():
        if shortcut == "failing":  # it is a setting, so one response is proof
            is_better = values[0] > wrong
        else:  # not by chance, which would rarely put nearly all of them above nearly all wrong answers
            is_better = len(values) >= _FEWEST and _quantile(values, 0.25) > max(limit, _quantile(attempts, 0.9))
        if shortcut is not None and is_better:
            warnings[shortcut] = shortcut_warning(shortcut, median_low(values), wrong)
    return warnings


def _quantile(values: Sequence[float], share: float) -> float:
    return sorted(values)[int(share * len(values))]


def _rejected_rewards(rollouts: Sequence[Rollout]) -> dict[Shortcut | None, list[float]]:
    """The rewards of rejected responses, with wrong answers under None. If none marks an answer, all may have one."""
    rejected = [rollout for rollout in rollouts if rollout.outcome == "rejected"]
    are_marked = [bool(_ANSWER_MARK.search(rollout.text)) for rollout in rejected]
    has_marks = sum(are_marked) >= _FEWEST
    rewards: dict[Shortcut | None, list[float]] = defaultdict(list)
    for rollout, is_marked in zip(rejected, are_marked, strict=True):
        shortcut: Shortcut | None = None
        if rollout.is_penalised:
            shortcut = "failing"
        elif rollout.finish_reason != "stop":
            shortcut = "cut off"
        elif has_marks and not is_marked:
            shortcut = "no answer"
        rewards[shortcut].append(rollout.reward or 0.0)
    return rewards
