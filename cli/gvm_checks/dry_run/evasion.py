"""Counts the rows for which a reward accepts a response without an answer, as if it could not read theirs."""

import random
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace

from gvm_api.errors import SpecProblem
from gvm_api.spec.reward import RewardPart, is_verdict
from gvm_checks.dry_run.episodes import EVASIVE, Attempt, made_up_attempt
from gvm_checks.dry_run.prompts import Example
from gvm_checks.dry_run.writer import Writer
from gvm_tasks.rewards import Verdict, Verifier

_MOST_ROWS = 2000


async def evasion_warning(
    verifier: Verifier,
    part: RewardPart,
    field: str,
    writer: Writer,
    tried: Sequence[tuple[Attempt, Verdict]],
    *,
    seconds: float,
) -> SpecProblem | None:
    """The warning about one data set, of which `tried` has a few rows. Further rows are tried for `seconds`."""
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
