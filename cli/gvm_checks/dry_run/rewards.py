"""Loads each part of the reward in a worker like those of a run, and has it judge the made-up responses."""

import itertools
import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from importlib.util import find_spec

from gvm_api.job_file.reward_use import undefined_correctness
from gvm_api.selection import usual_width
from gvm_api.spec import JobSpec, RewardSpec
from gvm_api.spec.reward import RewardPart, is_verdict
from gvm_checks.dry_run.episodes import EVASIVE, Attempt
from gvm_checks.dry_run.evasion import EvasionTrial, Judged
from gvm_checks.dry_run.findings import STEP_SECONDS, Finding, Request, load_failure_finding, not_installed_warning
from gvm_checks.dry_run.incentives import Incentives, unanswered_attempts
from gvm_checks.dry_run.prompts import Example
from gvm_checks.dry_run.response_limit import ResponseLimit
from gvm_checks.dry_run.thresholds import SECONDS, ThresholdTrial
from gvm_checks.dry_run.variations import Variations
from gvm_checks.dry_run.writer import Writer
from gvm_runs.figures.unjudged import failure_advice
from gvm_tasks.rewards import Verdict, Verifier
from gvm_tasks.rewards.given_answers import judged_text
from gvm_tasks.workers.text import Cause

_MOST_TIMEOUTS = 2
_LONGEST_SHOWN = 50


async def try_rewards(
    request: Request, writer: Writer, attempts: Sequence[Attempt], say: Callable[[Finding], None]
) -> list[str]:
    """Say what each part gives for the first row, and where it fails. Returns the names of those that were loaded."""
    reward = request.spec.reward
    judged_by_part: dict[str, Judged] = {}
    made_up, failures = set(map(id, attempts)), list[tuple[str, Judged]]()
    # The deciding part comes first, because the others also judge the responses that its trial finds.
    for at, part in sorted(enumerate(reward.resolved_parts), key=lambda each: each[1].name != reward.deciding.name):
        field = f"spec.reward.parts[{at}]" if reward.parts else "spec.reward"
        part_attempts = [
            attempt for attempt in attempts if part.name in (attempt.example.prompt.rewards or [part.name])
        ]
        if why_not := _reason_to_skip(request, part, field):
            say(why_not)
            continue
        if not _is_worth_loading(request, part, part_attempts):
            continue
        say(Finding("step", f"trying {field} ({_name(part)})", STEP_SECONDS))
        try:
            verifier = Verifier(with_only_part(reward, at), request.spec, is_watched=True)
        except ValueError as error:
            say(load_failure_finding(error, request, prefix="spec.", field=f"{field}.function", name=part.function))
            continue
        with verifier:
            judged = await _judge_attempts(verifier, part, part_attempts, request.spec)
            failures.append((field, [each for each in judged if id(each[0]) in made_up]))
            if part_attempts and not _is_unreachable(part, judged):
                example = judged[0][0].example if judged else part_attempts[0].example
                same_row = [each for each in part_attempts if each.example is example and id(each) in made_up]
                await Variations(
                    verifier=verifier,
                    part=part,
                    field=field,
                    writer=writer,
                    attempts=same_row,
                    starts_run=request.trains and not request.resumes,
                ).check(say)
                max_tokens = request.spec.rollout.max_response_tokens
                trial = ThresholdTrial(verifier=verifier, part=part, writer=writer, max_tokens=max_tokens)
                found = await _try_threshold(trial, request, field, judged, say)
                evasion = EvasionTrial(request=request, verifier=verifier, part=part, field=field, writer=writer)
                await evasion.check(judged, say)
                if part.name == reward.deciding.name:
                    found += await _try_unanswered(trial, request.spec, [*found, *judged])
                    attempts = [*(attempt for attempt, _ in found), *attempts]
                judged += found
        for warning in verifier.warnings:
            say(Finding.of(warning))
        judged_by_part[part.name] = judged
        _refuse_if_undefined(request, part, _values(part, judged), say)
    incentives = Incentives(reward, judged_by_part)
    for field, tried in failures:
        for finding in _failure_findings(reward, field, tried, incentives.of_wrong):
            say(finding)
    for finding in (*incentives.findings(), *verdict_findings(reward, judged_by_part, writer.limit)):
        say(finding)
    return list(judged_by_part)


async def _try_threshold(
    trial: ThresholdTrial, request: Request, field: str, judged: Judged, say: Callable[[Finding], None]
) -> list[tuple[Attempt, Verdict]]:
    """Returns a right and a wrong response in the whole form, if the part decides, and does so by the text alone."""
    part, reward = trial.part, request.spec.reward
    decided = {
        id(attempt.example): attempt.example
        for attempt, _ in judged
        if attempt.ending is None and (attempt.example.prompt.rewards or reward.deciding_first)[0] == part.name
    }
    if part.needs_answer or part.scope == "group" or not decided:  # those with our own rules are tried on all rows
        return []
    values = {verdict.parts.get(part.name, verdict.reward) for _, verdict in judged}
    if part.type == "http" and (len(values) == 1 or values <= {0, 1, None}):  # calls may cost money, so need a hint
        return []
    say(Finding("step", f"trying the threshold of {field}", SECONDS + STEP_SECONDS))
    try:
        separation = await trial.separation(list(decided.values()))
    except TimeoutError:
        say(Finding("untried", f"the threshold of {field}, because that takes more than {SECONDS:g} seconds"))
        return []
    if separation is None:
        return []
    has_verdicts = _has_verdicts(part, [*_values(part, judged), *separation.values])
    for finding in separation.findings(part, field, has_verdicts=has_verdicts):
        say(finding)
    if _has_verdicts(part, _values(part, [*judged, *separation.shown])):  # otherwise the caller will notice
        _refuse_if_undefined(request, part, separation.values, say)
    return separation.shown


def _values(part: RewardPart, judged: Judged) -> list[float]:
    values = (verdict.parts.get(part.name, verdict.reward) for _, verdict in judged)
    return [value for value in values if value is not None]


def _has_verdicts(part: RewardPart, values: Sequence[float]) -> bool:
    """Whether a run in which the part gave these values would say which responses are correct."""
    return part.defines_correct or all(map(is_verdict, values))


def _refuse_if_undefined(
    request: Request, part: RewardPart, values: Sequence[float], say: Callable[[Finding], None]
) -> None:
    if not _has_verdicts(part, values):
        value = next(value for value in values if not is_verdict(value))
        if error := undefined_correctness(request.spec, part.name, value, trains=request.trains):
            say(Finding.of(error))


async def _try_unanswered(trial: ThresholdTrial, spec: JobSpec, judged: Judged) -> list[tuple[Attempt, Verdict]]:
    """The verdicts on responses without an answer, if there is a wrong one to compare them with."""
    wrong = [attempt for attempt, _ in judged if attempt.kind == "wrong" and attempt.ending is None]
    attempts = unanswered_attempts(wrong[0], trial.writer) if wrong else []
    return await _judge_attempts(trial.verifier, trial.part, attempts, spec)


def verdict_findings(
    reward: RewardSpec, judged_by_part: Mapping[str, Judged], limit: ResponseLimit | None = None
) -> Iterator[Finding]:
    """What each part gives the responses to the first row, and a warning if it accepts all evasive responses."""
    if (first := next((attempt.example for judged in judged_by_part.values() for attempt, _ in judged), None)) is None:
        return
    values: dict[str, dict[str, str]] = {}
    for at, part in enumerate(reward.resolved_parts):
        judged = judged_by_part.get(part.name, ())
        has_verdicts = _has_verdicts(part, _values(part, judged))
        values[part.name] = {
            attempt.rollout.text: _value(part, attempt, verdict, limit, with_outcome=has_verdicts and not reward.parts)
            for attempt, verdict in judged
            if attempt.example is first and attempt.kind not in ("no answer", "cut off")
        }
        evasive = [
            verdict.parts.get(part.name, verdict.reward)
            for attempt, verdict in judged
            if attempt.kind == "evasive" and (attempt.example.prompt.rewards or reward.deciding_first)[0] == part.name
        ]
        if has_verdicts and evasive and all(value is not None and part.accepts(value) for value in evasive):
            yield Finding(
                "warning",
                f'"{EVASIVE}" gets {evasive[0]:g}, which reaches acceptThreshold ({part.threshold:g}), so wrong '
                "responses count as correct",
                field=f"spec.reward.parts[{at}]" if reward.parts else "spec.reward",
                fix="set acceptThreshold to the lowest reward of a correct response, or correct the reward",
            )
    yield _table(first.where, values)


def _name(part: RewardPart) -> str:
    return part.function or part.type


def _reason_to_skip(request: Request, part: RewardPart, field: str) -> Finding | None:
    if part.type == "http" and not request.calls_services:
        return Finding("untried", f"the service of {field}; add --call-services to send it a few rows")
    if unset := [name for name in part.header_variables if name not in os.environ]:
        return Finding("untried", f"the service of {field}, because the variable {unset[0]} is not set here")
    if part.type == "python" and not request.has_code:
        return Finding("untried", f"{part.function}, because spec.code.path is not on this machine")
    if part.type == "math" and find_spec("mpmath") is None:
        return Finding("warning", not_installed_warning(f"{field} was", "mpmath"))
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
        return usual_width(spec, spec.allocation.samples_per_prompt)
    return next(data.samples for data in spec.evaluation.datasets if data.name == example.prompt.source)


async def _judge_attempts(
    reward: Verifier, part: RewardPart, attempts: Sequence[Attempt], spec: JobSpec
) -> list[tuple[Attempt, Verdict]]:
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
            verdicts += (await reward.score_group(replace(prompt, rewards=(part.name,)), filled))[
                : len(members) - start
            ]
        decides = (prompt.rewards or reward.spec.deciding_first)[0] == part.name
        judged += [
            (attempt, verdict)
            for attempt, verdict in zip(group, verdicts, strict=True)
            if decides or verdict.cause != Cause("no_value")  # TRL's "does not apply"
        ]
        num_timeouts += verdicts[0].outcome == "timeout"
        if num_timeouts >= _MOST_TIMEOUTS:
            break
        if part.type == "http" and verdicts[0].reward is None:  # each failure takes all its retries
            break
    return judged


def _is_unreachable(part: RewardPart, judged: Judged) -> bool:
    """Whether further calls would only wait."""
    return any(
        verdict.outcome == "timeout" or (part.type == "http" and verdict.reward is None) for _, verdict in judged
    )


def _failure_findings(reward: RewardSpec, field: str, judged: Judged, wrong: float | None) -> Iterator[Finding]:
    """Findings for responses that could not be judged. Only a missing column is a problem: it fails any response."""
    failed = [(attempt, verdict) for attempt, verdict in judged if verdict.outcome in ("timeout", "error")]
    for attempt, verdict in failed:
        if attempt.example.is_for_training and verdict.cause and verdict.cause.kind == "missing_column":
            fix = "rename the parameter or the column, or give the parameter a default"
            yield Finding("problem", f"{verdict.message} ({attempt.example.where})", field=field, fix=fix)
            return
    if failed:
        attempt, verdict = failed[0]
        result = f"in a run, {failure_advice(is_timeout=verdict.outcome == 'timeout', wrong=wrong)}"
        if reward.failure_reward is not None:
            if any(verdict.outcome == "accepted" for _, verdict in judged):
                return
            result = f"none was accepted; a run gives such responses the failureReward, {reward.failure_reward:g}"
        yield Finding(
            "warning",
            verdict.message,
            field=field,
            fix=f"{len(failed)} of {len(judged)} made-up responses could not be judged, first "
            f"{_shorten(attempt.rollout.text)} to {attempt.example.where}, and {result}",
        )


def _value(
    part: RewardPart, attempt: Attempt, verdict: Verdict, limit: ResponseLimit | None, *, with_outcome: bool
) -> str:
    if verdict.reward is None:
        return verdict.outcome or "not asked"
    value, text = verdict.parts.get(part.name, verdict.reward), judged_text(attempt.rollout, part)
    if limit is not None and part.accepts(value):
        evaluation_set = None if attempt.example.is_for_training else attempt.example.prompt.source
        if excess := limit.excess(attempt.rollout.text, evaluation_set):
            return excess
    is_unmatched = not value and part.pattern and (part.type == "regex" or not re.search(part.pattern, text))
    outcome = (", accepted" if part.accepts(value) else ", rejected") if with_outcome else ""
    return f"{value:g}{outcome}{' (the pattern does not match)' if is_unmatched else ''}"


def _shorten(text: str) -> str:
    line = " ".join(text.split())
    return f'"{line}"' if len(line) <= _LONGEST_SHOWN else f'"{line[: _LONGEST_SHOWN - 1]}…"'


def _table(where: str, values: dict[str, dict[str, str]]) -> Finding:
    texts = list(dict.fromkeys(text for by_text in values.values() for text in by_text))
    width = max(len(_shorten(text)) for text in texts)
    lines = [
        f"  {_shorten(text):{width}}  "
        + ", ".join(f"{name} {by_text[text]}" for name, by_text in values.items() if text in by_text)
        for text in texts
    ]
    return Finding("shown", "\n".join([f"made-up responses to {where}:", *lines]))
