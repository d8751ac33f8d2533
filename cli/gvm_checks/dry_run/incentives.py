"""Finds out whether giving up pays: a response without an answer is accepted, or gets more than a wrong attempt."""

import random
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from gvm_api.errors import SpecProblem
from gvm_api.spec import RewardSpec
from gvm_api.spec.reward import RewardPart, is_verdict
from gvm_checks.dry_run.episodes import EVASIVE, Attempt, made_up_attempt
from gvm_checks.dry_run.prompts import Example
from gvm_checks.dry_run.writer import Writer
from gvm_tasks.rewards import Verdict, Verifier

_MARGIN = 0.05
"""The share of the rewards' range below which a difference may be due to a length penalty."""
_RESULT = "so the model learns to give up on hard prompts"

_MOST_ROWS = 2000

Judged = Sequence[tuple[Attempt, Verdict]]


def incentive_warnings(reward: RewardSpec, judged_by_part: Mapping[str, Judged]) -> Iterator[SpecProblem]:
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


def _totals(reward: RewardSpec, judged_by_part: Mapping[str, Judged]) -> list[tuple[Attempt, float]]:
    """The attempts whose parts were all tried, and none of which has failed."""
    weights = {part.name: part.weight for part in reward.resolved_parts}
    terms: dict[int, tuple[Attempt, list[float | None]]] = {}
    for name, judged in judged_by_part.items():
        for attempt, verdict in judged:
            if set(attempt.example.prompt.rewards or weights) <= set(judged_by_part):
                value = verdict.parts.get(name, verdict.reward)
                terms.setdefault(id(attempt), (attempt, []))[1].append(None if value is None else weights[name] * value)
    return [(attempt, sum(filter(None, each))) for attempt, each in terms.values() if None not in each]


async def evasion_warning(
    verifier: Verifier, part: RewardPart, field: str, writer: Writer, tried: Judged, *, seconds: float
) -> SpecProblem | None:
    """Counts the rows of a data set that accept an evasive response: those of `tried`, and more for `seconds`."""
    first, its = tried[0]
    accepts = {attempt.example.row.problem.number: verdict.outcome == "accepted" for attempt, verdict in tried}
    for example in _other_rows(first.example, time.monotonic() + seconds):
        if part.type == "python" and await verifier.calls_service(part.name):  # which may cost money
            break
        attempt = made_up_attempt(example, EVASIVE, "evasive", writer, is_episode=first.ending is not None)
        verdict = await verifier.score(replace(example.prompt, rewards=(part.name,)), attempt.rollout, attempt.ending)
        accepts[example.row.problem.number] = verdict.outcome == "accepted"
    numbers = [number for number, is_accepted in accepts.items() if is_accepted]
    is_graded = not (part.defines_correct or is_verdict(its.parts.get(part.name, its.reward or 0.0)))
    if not numbers or (is_graded and len(numbers) == len(accepts)):  # a value that all rows get says nothing
        return None
    return SpecProblem(
        field,
        f'"{EVASIVE}" {"is accepted" if part.defines_correct else "gets 1 or more"} for {len(numbers):,} of '
        f"{len(accepts):,} rows tried, first {first.example.data.problems.rows.where(min(numbers))}",
        "unless that is their answer, correct the reward or acceptThreshold, or remove the rows that it cannot judge",
    )


def _other_rows(like: Example, deadline: float) -> Iterator[Example]:
    """Rows of its data set until the deadline, in random order, because files are often sorted by their source."""
    data = like.data
    for at in random.Random(0).sample(range(len(data.numbers)), min(len(data.numbers), _MOST_ROWS)):
        if time.monotonic() >= deadline:
            return
        if (problem := data.problems.at(data.numbers[at])) is not None:
            prompt = data.prompts[at] if data.prompts else data.problems.prompt(problem, source=like.prompt.source)
            yield like._replace(row=like.row._replace(problem=problem), prompt=prompt)
