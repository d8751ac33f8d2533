"""Finds out whether failing or giving no answer pays better than a wrong attempt."""

from collections.abc import Iterator, Mapping, Sequence

from gvm_api.errors import SpecProblem
from gvm_api.spec import RewardSpec
from gvm_checks.dry_run.episodes import EVASIVE, Attempt
from gvm_tasks.rewards import Verdict

_MARGIN = 0.05
"""The share of the rewards' range below which a difference may be due to a length penalty."""
_RESULT = "so the model learns to give up on hard prompts"

JudgedByPart = Mapping[str, Sequence[tuple[Attempt, Verdict]]]


def incentive_warnings(reward: RewardSpec, judged_by_part: JudgedByPart) -> Iterator[SpecProblem]:
    """Compares the whole rewards of the responses to one row."""
    totals = _totals(reward, judged_by_part)
    if (example := next((attempt.example for attempt, _ in totals if attempt.kind == "wrong"), None)) is None:
        return
    totals = [(attempt, total) for attempt, total in totals if attempt.example is example]
    wrongs = [total for attempt, total in totals if attempt.kind == "wrong"]
    if (failure := reward.failure_reward) is not None and failure > (lowest := min(wrongs)):
        reason = f"a response that makes the reward fail gets {failure:g}, and a wrong answer {lowest:g}, {_RESULT}"
        yield SpecProblem("spec.reward.failureReward", reason, f"set it to {lowest:g} or less")
    wrong = max(wrongs)  # giving up only pays if it beats a plausible attempt
    limit = wrong + _MARGIN * (max(total for _, total in totals) - wrong)
    for paid in (total for attempt, total in totals if attempt.kind == "evasive" and total > limit):
        reason = f'a response without an answer, "{EVASIVE}", gets {paid:g}, and a wrong answer {wrong:g}, {_RESULT}'
        yield SpecProblem("spec.reward", reason, f"unless you intend that, give such responses {wrong:g} or less")


def _totals(reward: RewardSpec, judged_by_part: JudgedByPart) -> list[tuple[Attempt, float]]:
    """The attempts whose parts were all tried, and none of which has failed."""
    weights = {part.name: part.weight for part in reward.resolved_parts}
    terms: dict[int, tuple[Attempt, list[float | None]]] = {}
    for name, judged in judged_by_part.items():
        for attempt, verdict in judged:
            if set(attempt.example.prompt.rewards or weights) <= set(judged_by_part):
                value = verdict.parts.get(name, verdict.reward)
                terms.setdefault(id(attempt), (attempt, []))[1].append(None if value is None else weights[name] * value)
    return [(attempt, sum(filter(None, each))) for attempt, each in terms.values() if None not in each]
