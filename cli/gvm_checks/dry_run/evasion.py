"""Counts the rows for which a reward accepts a response without an answer, as if it could not read theirs."""

import random
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from gvm_api.spec.reward import RewardPart
from gvm_checks.dry_run.episodes import EVASIVE, Attempt, evasive_attempt
from gvm_checks.dry_run.findings import STEP_SECONDS, Finding, Request
from gvm_checks.dry_run.prompts import DataSet, Example
from gvm_checks.dry_run.writer import Writer
from gvm_tasks.prompts.problems import Problem
from gvm_tasks.rewards import Verdict, Verifier
from gvm_tasks.rewards.worker import build_reward
from gvm_tasks.workers.text import CallError

_SECONDS, _SECONDS_BEFORE_A_RUN = 10.0, 1.0
"""For all data sets of one part of the reward."""
_MOST_ROWS = 200_000

Judged = Sequence[tuple[Attempt, Verdict]]


@dataclass(frozen=True, kw_only=True, slots=True)
class EvasionTrial:
    """Tries one part of the reward on the data sets for which it decides acceptance."""

    request: Request
    verifier: Verifier
    part: RewardPart
    field: str
    writer: Writer

    async def check(self, judged: Judged, say: Callable[[Finding], None]) -> None:
        """Warn about each data set with such rows. `judged` are the calls that have already been made."""
        by_set: dict[int, list[tuple[Attempt, Verdict]]] = {}
        for attempt, verdict in judged:
            deciding = (attempt.example.prompt.rewards or self.request.spec.reward.deciding_first)[0]
            if attempt.kind == "evasive" and deciding == self.part.name:
                by_set.setdefault(id(attempt.example.data), []).append((attempt, verdict))
        seconds = _SECONDS_BEFORE_A_RUN if self.request.runs_here else _SECONDS
        say(Finding("step", f"trying an evasive response with {self.field}", seconds + STEP_SECONDS))
        end, results = time.monotonic() + seconds, []
        # Evaluation sets come last and are small, so they go first here, and leave their time to the others.
        for num_left, tried in reversed(list(enumerate(by_set.values(), start=1))):
            deadline = time.monotonic() + (end - time.monotonic()) / num_left
            results.append(await self._try_set(tried, deadline, say))
        if not all(all(accepts.values()) for _, accepts in results):  # that would be a matter of the threshold
            for data, accepts in reversed(results):
                if any(accepts.values()):
                    say(self._warning(data, accepts))

    async def _try_set(
        self, tried: Judged, deadline: float, say: Callable[[Finding], None]
    ) -> tuple[DataSet, dict[int, bool]]:
        """The data set of these attempts, and for each row that was tried, whether it accepts the response."""
        first, part, environment = tried[0][0], self.part, self.request.spec.environment
        data = first.example.data
        assert data is not None
        accepts = {attempt.example.problem.number: verdict.outcome == "accepted" for attempt, verdict in tried}
        rows = ((at, row) for at, row in _shuffled(data, deadline) if row.number not in accepts)
        if part.type in ("exact", "regex") and part.pattern and not data.problems.first_object:
            reward = build_reward(part)
            accepts |= {row.number: bool(reward(EVASIVE, row.answer)) for _, row in rows if row.answer != ""}
        elif part.type == "python" and part.scope != "group" and not (environment and environment.class_):
            try:
                await self._call_function(first, data, rows, accepts)
            except CallError as error:
                say(Finding("untried", f"an evasive response to further rows, because {part.function} {error}"))
        return data, accepts

    async def _call_function(
        self, first: Attempt, data: DataSet, rows: Iterator[tuple[int, Problem]], accepts: dict[int, bool]
    ) -> None:
        for at, row in rows:
            if await self.verifier.calls_service(self.part.name):
                raise CallError("calls a service, which may cost money")
            example = _example(first.example, data, at, row)
            attempt = evasive_attempt(example, self.writer, is_episode=first.ending is not None)
            prompt = replace(example.prompt, rewards=(self.part.name,))
            verdict = await self.verifier.score(prompt, attempt.rollout, attempt.ending)
            accepts[row.number] = verdict.outcome == "accepted"

    def _warning(self, data: DataSet, accepts: dict[int, bool]) -> Finding:
        numbers = [number for number, is_accepted in accepts.items() if is_accepted]
        verdict, result = "is accepted", ", so wrong responses count as correct there"
        if not self.part.defines_correct:
            verdict, result = "gets 1 or more", ", and less for the others"
        return Finding(
            "warning",
            f'"{EVASIVE}" {verdict} for {len(numbers):,} of {len(accepts):,} rows tried, first '
            f"{data.problems.rows.where(min(numbers))}{result}",
            field=self.field,
            fix="unless that is their answer, correct the reward, or remove the rows that it cannot judge",
        )


def _shuffled(data: DataSet, deadline: float) -> Iterator[tuple[int, Problem]]:
    """Indices and rows until the deadline. Their order is random, because files are often sorted by their source."""
    for at in random.Random(0).sample(range(len(data.numbers)), min(len(data.numbers), _MOST_ROWS)):
        if time.monotonic() > deadline:
            return
        if (problem := data.problems.at(data.numbers[at])) is not None:
            yield at, problem


def _example(like: Example, data: DataSet, at: int, problem: Problem) -> Example:
    prompt = data.prompts[at] if data.prompts else data.problems.prompt(problem, source=like.prompt.source)
    return like._replace(problem=problem, prompt=prompt)
