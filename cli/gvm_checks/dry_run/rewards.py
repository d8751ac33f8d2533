"""Loads each part of the reward in a worker like those of a run, and has it judge the made-up responses."""

import asyncio
import itertools
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from importlib.util import find_spec

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.job_file.reward_use import undefined_correctness
from gvm_api.selection import usual_group_size
from gvm_api.spec import JobSpec, RewardSpec
from gvm_api.spec.reward import RewardPart, is_verdict
from gvm_api.wording import shortened
from gvm_checks.dry_run.episodes import REASONING, Attempt, replies
from gvm_checks.dry_run.findings import STEP_SECONDS, Note, Request, Say, load_failure, not_installed_warning
from gvm_checks.dry_run.incentives import Judged, evasion_warning, incentive_warnings
from gvm_checks.dry_run.prompts import Example
from gvm_checks.dry_run.thresholds import accepted_wrong_answer, confusion, judged_pairs, plausible_miss
from gvm_checks.dry_run.writer import Writer
from gvm_runs.figures.unjudged import failure_advice
from gvm_tasks.rewards import Verdict, Verifier
from gvm_tasks.rewards.given_answers import judged_text
from gvm_tasks.rewards.scope import may_compare, scope_error
from gvm_tasks.workers.text import Cause

_MOST_TIMEOUTS = 2
_LONGEST_SHOWN = 50
_TRIAL_SECONDS = 40.0
"""For the trials of one part's scope and threshold."""
_EVASION_SECONDS, _EVASION_SECONDS_BEFORE_A_RUN = 10.0, 1.0


async def try_rewards(request: Request, writer: Writer, attempts: Sequence[Attempt], say: Say) -> list[str]:
    """Say what each part gives for the first row, and where it fails. Returns the names of those that were loaded."""
    reward, made_up = request.spec.reward, attempts
    judged_by_part: dict[str, Judged] = {}
    # The deciding part comes first, because the others also judge the responses that its trial finds.
    for at, part in sorted(enumerate(reward.resolved_parts), key=lambda each: each[1].name != reward.deciding.name):
        field = f"spec.reward.parts[{at}]" if reward.parts else "spec.reward"
        part_attempts = [each for each in attempts if part.name in (each.example.prompt.rewards or [part.name])]
        if why_not := _reason_to_skip(request, part, field):
            say(why_not)
            continue
        if not _is_worth_loading(request, part, part_attempts):
            continue
        say(Note("step", f"trying {field} ({part.function or part.type})", STEP_SECONDS))
        try:
            verifier = Verifier(with_only_part(reward, at), request.spec, is_watched=True, pins=request.pins)
        except ValueError as error:
            say(load_failure(error, request, prefix="spec.", field=f"{field}.function", name=part.function))
            continue
        with verifier:
            if clash := _replaced_default(request, verifier, part_attempts):
                say(clash)
                continue
            judged = await _judge_attempts(verifier, part, part_attempts, request.spec)
            own = [each for each in judged if any(each[0] is attempt for attempt in made_up)]
            for failure in _failures(reward, field, own):
                say(failure)
            values = _values(part, judged)
            if own and not _is_unreachable(part, judged):
                trials = _Trials(request=request, verifier=verifier, part=part, field=field, writer=writer, say=say)
                found, more_values = await trials.run(own)
                judged, values = [*judged, *found], values + more_values
                if part.name == reward.deciding.name:
                    attempts = [*(attempt for attempt, _ in found), *attempts]
        judged_by_part[part.name] = judged
        if not _has_verdicts(part, values):
            value = next(value for value in values if not is_verdict(value))
            if refusal := undefined_correctness(request.spec, part.name, value, trains=request.trains):
                say(refusal)
    for warning in incentive_warnings(reward, judged_by_part):
        say(warning)
    if any(judged_by_part.values()):
        say(_table(reward, judged_by_part))
    return list(judged_by_part)


@dataclass(frozen=True, kw_only=True, slots=True)
class _Trials:
    """Further calls of one part, each of which can prove a fault."""

    request: Request
    verifier: Verifier
    part: RewardPart
    field: str
    writer: Writer
    say: Say

    async def run(self, judged: Judged) -> tuple[Judged, list[float]]:
        """Returns right and wrong responses for the user to look at, and all values that the part has given."""
        first = self.request.spec.reward.deciding_first
        decided = [each for each in judged if (each[0].example.prompt.rewards or first)[0] == self.part.name]
        self.say(Note("step", f"trying other responses with {self.field}", _TRIAL_SECONDS + STEP_SECONDS))
        await self._try_evasion(decided)
        try:
            async with asyncio.timeout(_TRIAL_SECONDS):
                found, values = await self._try_threshold(decided)
                tried = [attempt for attempt, _ in (*found, *judged)]  # `found` has the form that the reward reads
                await self._try_scope([attempt for attempt in tried if attempt.example is tried[0].example])
                return found, values
        except TimeoutError:
            self.say(Note("untried", f"scope and threshold of {self.field}, because its calls take too long"))
            return [], []

    async def _try_scope(self, attempts: Sequence[Attempt]) -> None:
        """A group has longer correct responses for a length bonus, and a wrong minority for a vote."""
        if not may_compare(self.verifier, self.part):
            return
        example = attempts[0].example
        prompt, answer = example.prompt, str(example.prompt.answer) or "42"
        group = [(attempt.rollout, attempt.ending) for attempt in (*attempts, attempts[0])]
        if attempts[0].ending is None:
            right = [text for text, kind in replies(example).items() if kind in ("right", "in the form")]
            longer = [f"{REASONING} {text}" for text in dict.fromkeys([attempts[0].rollout.text, *right])]
            others = [*longer, *(text.replace(answer, f"{answer}1") for text in right)]
            group += [(self.writer.reply(prompt, text), None) for text in others]
        if error := await scope_error(self.verifier, self.part, self.field, prompt, group):
            # A job that evaluates or resumes a run keeps the rewards that it has had.
            self.say(error if self.request.trains and not self.request.resumes else error.problem)

    async def _try_threshold(self, decided: Judged) -> tuple[Judged, list[float]]:
        part, values = self.part, _values(self.part, decided)
        example = next(
            (each.example for each, _ in decided if each.ending is None and each.example.prompt.answer), None
        )
        if example is None or part.needs_answer or part.scope == "group":  # our own rules are tried on all rows
            return [], []
        if part.type == "http" and (len(set(values)) == 1 or all(map(is_verdict, values))):  # calls may cost money
            return [], []
        asked, usual = await judged_pairs(self.verifier, part, self.writer, example)
        if not (pairs := asked + usual):
            return [], []
        tried = [each.value for pair in pairs for each in (pair.right, pair.wrong)]
        inputs = self.verifier.inputs if len({*values, *tried}) == 1 else ""
        if finding := confusion(asked or usual, part, self.field, inputs=inputs):
            self.say(finding)
        if _has_verdicts(part, values + tried) and (finding := accepted_wrong_answer(pairs, part, self.field)):
            self.say(finding)
        best = max(pairs, key=lambda pair: (pair.is_told_apart, pair.right.value))
        miss = await plausible_miss(self.verifier, part, self.writer, best)
        return [(each.attempt, each.verdict) for each in (best.right, best.wrong, miss) if each], tried

    async def _try_evasion(self, decided: Judged) -> None:
        """Only patterns and functions get further rows, unless these need a group or an environment's state."""
        part, environment = self.part, self.request.spec.environment
        by_set: dict[int, list[tuple[Attempt, Verdict]]] = {}
        for attempt, verdict in decided:
            if attempt.kind == "evasive":
                by_set.setdefault(id(attempt.example.data), []).append((attempt, verdict))
        seconds = _EVASION_SECONDS_BEFORE_A_RUN if self.request.runs_here else _EVASION_SECONDS
        is_function = part.type == "python" and part.scope != "group" and not (environment and environment.class_)
        if not (is_function or (part.type in ("exact", "regex") and part.pattern)):
            seconds = 0
        for tried in by_set.values():
            share = seconds / len(by_set)
            if warning := await evasion_warning(self.verifier, part, self.field, self.writer, tried, seconds=share):
                self.say(warning)


def _replaced_default(request: Request, verifier: Verifier, attempts: Sequence[Attempt]) -> SpecError | None:
    """The refusal of a column that is named like a parameter with a default."""
    if request.runs_here and request.spec.storage.mirror and request.pins.is_new:
        return None  # only the learner reads the mirror, which may have a run that began with this column
    try:
        verifier.check_sets(attempt.example.data.problems for attempt in attempts)
    except SpecError as error:
        return error
    return None


def _values(part: RewardPart, judged: Judged) -> list[float]:
    values = (verdict.parts.get(part.name, verdict.reward) for _, verdict in judged)
    return [value for value in values if value is not None]


def _has_verdicts(part: RewardPart, values: Sequence[float]) -> bool:
    """Whether a run in which the part gave these values would say which responses are correct."""
    return part.defines_correct or all(map(is_verdict, values))


def _reason_to_skip(request: Request, part: RewardPart, field: str) -> Note | SpecProblem | None:
    if part.type == "http" and not request.calls_services:
        return Note("untried", f"the service of {field}; add --call-services to send it a few rows")
    if unset := [name for name in part.header_variables if name not in os.environ]:
        return Note("untried", f"the service of {field}, because the variable {unset[0]} is not set here")
    if part.type == "python" and not request.has_code:
        return Note("untried", f"{part.function}, because spec.code.path is not on this machine")
    if part.type == "math" and find_spec("mpmath") is None:
        return not_installed_warning(f"{field} was", "mpmath")
    return None


def _is_worth_loading(request: Request, part: RewardPart, attempts: Sequence[Attempt]) -> bool:
    """A function is imported even without rows. Only an episode that was played has the environment's reward."""
    if part.type == "environment":
        return bool(attempts and request.spec.environment and request.spec.environment.class_)
    return part.type == "python" or bool(attempts)


def with_only_part(reward: RewardSpec, at: int) -> RewardSpec:
    """The reward with one worker for this part. The others keep their places, as a type that has no workers."""
    parts = tuple(
        part if index == at else RewardPart(name=part.name, type="environment")
        for index, part in enumerate(reward.parts)
    )
    return reward.model_copy(update={"parts": parts, "workers": 1, "failure_reward": None})


def _group_size(spec: JobSpec, example: Example) -> int:
    """The number of responses that a run samples for such a prompt."""
    if example.is_for_training:
        return usual_group_size(spec, spec.allocation.samples_per_prompt)
    return next(data.samples for data in spec.evaluation.datasets if data.name == example.prompt.source)


async def _judge_attempts(reward: Verifier, part: RewardPart, attempts: Sequence[Attempt], spec: JobSpec) -> Judged:
    judged: list[tuple[Attempt, Verdict]] = []
    by_example = (list(group) for _, group in itertools.groupby(attempts, lambda attempt: id(attempt.example)))
    num_timeouts = 0
    for group in by_example if part.scope == "group" else ([attempt] for attempt in attempts):
        prompt = group[0].example.prompt
        members = [(attempt.rollout, attempt.ending) for attempt in group]
        size = _group_size(spec, group[0].example) if part.scope == "group" else 1
        verdicts: list[Verdict] = []
        for start in range(0, len(members), size):  # responses are repeated to fill a group
            filled = list(itertools.islice(itertools.cycle(members), start, start + size))
            scored = await reward.score_group(replace(prompt, rewards=(part.name,)), filled)
            verdicts += scored[: len(members) - start]
        decides = (prompt.rewards or reward.spec.deciding_first)[0] == part.name
        judged += [
            (attempt, verdict)
            for attempt, verdict in zip(group, verdicts, strict=True)
            if decides or verdict.cause != Cause("no_value")  # TRL's "does not apply"
        ]
        num_timeouts += verdicts[0].outcome == "timeout"
        is_service_down = part.type == "http" and verdicts[0].reward is None  # each failure takes all its retries
        if num_timeouts >= _MOST_TIMEOUTS or is_service_down:
            break
    return judged


def _is_unreachable(part: RewardPart, judged: Judged) -> bool:
    """Whether further calls would only wait."""
    return any(
        verdict.outcome == "timeout" or (part.type == "http" and verdict.reward is None) for _, verdict in judged
    )


def _failures(reward: RewardSpec, field: str, judged: Judged) -> Iterator[SpecProblem | SpecError]:
    """Findings for responses that could not be judged. Only a missing column is a problem: it fails any response."""
    failed = [(attempt, verdict) for attempt, verdict in judged if verdict.outcome in ("timeout", "error")]
    for attempt, verdict in failed:
        if attempt.example.is_for_training and verdict.cause and verdict.cause.kind == "missing_column":
            fix = "rename the parameter or the column, or give the parameter a default"
            yield SpecError(field, f"{verdict.message} ({attempt.example.where})", fix)
            return
    if failed:
        attempt, verdict = failed[0]
        result = f"in a run, {failure_advice(is_timeout=verdict.outcome == 'timeout')}"
        if reward.failure_reward is not None:
            if any(verdict.outcome == "accepted" for _, verdict in judged):
                return
            result = f"none was accepted; a run gives such responses the failureReward, {reward.failure_reward:g}"
        counts = f"{len(failed)} of {len(judged)} made-up responses could not be judged"
        fix = f"{counts}, first {_shorten(attempt.rollout.text)} to {attempt.example.where}, and {result}"
        yield SpecProblem(field, verdict.message, fix)


def _table(reward: RewardSpec, judged_by_part: Mapping[str, Judged]) -> Note:
    """What each part gives the responses to the first row."""
    first = next(attempt.example for judged in judged_by_part.values() for attempt, _ in judged)
    by_text: dict[str, dict[str, str]] = {}
    for part in reward.resolved_parts:
        judged = judged_by_part.get(part.name, ())
        with_outcome = not reward.parts and _has_verdicts(part, _values(part, judged))
        for attempt, verdict in judged:
            if attempt.example is first:
                value = _value(part, attempt, verdict, with_outcome=with_outcome)
                by_text.setdefault(attempt.rollout.text, {})[part.name] = f"{part.name} {value}"
    width = max(len(_shorten(text)) for text in by_text)
    lines = [f"  {_shorten(text):{width}}  {', '.join(values.values())}" for text, values in by_text.items()]
    return Note("shown", "\n".join([f"made-up responses to {first.where}:", *lines]))


def _value(part: RewardPart, attempt: Attempt, verdict: Verdict, *, with_outcome: bool) -> str:
    if verdict.reward is None:
        return verdict.outcome or "not asked"
    value, text = verdict.parts.get(part.name, verdict.reward), judged_text(attempt.rollout, part)
    is_unmatched = not value and part.pattern and (part.type == "regex" or not re.search(part.pattern, text))
    outcome = (", accepted" if part.accepts(value) else ", rejected") if with_outcome else ""
    return f"{value:g}{outcome}{' (the pattern does not match)' if is_unmatched else ''}"


def _shorten(text: str) -> str:
    return f'"{shortened(text, _LONGEST_SHOWN)}"'
