"""A run's evaluations by prompt, and how far their results have changed from the first."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from pydantic import BaseModel, ValidationError

from gvm_api.iteration import EvaluationScore, IterationRecord, Metric
from gvm_runs.directory import RunDirectory
from gvm_runs.figures import intervals
from gvm_runs.figures.constant_answer import verdict_on

_MOST_UNJUDGED = 0.1
"""Unjudged responses lower a score, but this share cannot lower it by as much as a good model may lose."""


class SetResults(BaseModel):
    """What one evaluation found on one set."""

    accuracies: dict[str, float]
    """Share of accepted responses by prompt ID."""

    rewards: dict[str, float] = {}
    """Mean reward by prompt ID. Empty if no response was judged, or if the file lacks them."""

    preview: list[dict[str, Any]] = []
    """One response to each of a few prompts, the same in every evaluation, as in latest_samples.json."""

    def reward_estimate(self) -> intervals.Estimate | None:
        """The mean reward with its interval. If rewards are 0 or 1, it is that of the accuracy."""
        estimate = intervals.accuracy_estimate if self.rewards == self.accuracies else intervals.reward_estimate
        return estimate(list(self.rewards.values())) if self.rewards else None

    def minus(self, before: SetResults, metric: Metric, *, best_of: int = 1) -> intervals.Estimate | None:
        """The difference from other results on the same prompts. See `paired_difference`."""
        if metric == "accuracy" or all(results.rewards == results.accuracies for results in (before, self)):
            return intervals.paired_difference(before.accuracies, self.accuracies, best_of=best_of)
        return intervals.reward_difference(before.rewards, self.rewards, best_of=best_of)


class EvaluationResults(BaseModel):
    """The content of evaluations/000005.json."""

    iteration: int
    sets: dict[str, SetResults]


def read_results(run: RunDirectory, iteration: int) -> dict[str, SetResults]:
    """An evaluation's results by set. Empty if the file is damaged or missing."""
    try:
        return EvaluationResults.model_validate_json(run.evaluation_results(iteration).read_bytes()).sets
    except FileNotFoundError, ValidationError:
        return {}


def scoring_key(score: EvaluationScore) -> tuple[object, ...]:
    """What two scores on a set must have in common to be compared."""
    return score.fingerprint, score.code, score.num_rows or score.num_prompts, score.samples


def scores_of(lines: Sequence[IterationRecord], name: str) -> dict[int, EvaluationScore]:
    """By iteration, the scores on a set that have the rows, the settings and the reward's code of the newest one.

    They need not follow each other, because only some models are evaluated again after a change. A score without
    fingerprints is taken to have the first ones that were recorded after it, unless its numbers of rows and samples
    show otherwise.
    """
    scores = {line.iteration: line.scores[name] for line in lines if name in line.scores}
    last_change = max((line.iteration for line in lines if line.eval_replaced), default=math.inf)
    before_change = (line for line in lines if line.iteration <= last_change)
    originals = [score for line in before_change if (score := _original_scores(line).get(name))]
    first = next((score.fingerprint for score in originals if score.fingerprint), None)
    first_code = next((score.code for score in originals if score.code), None)

    def key(score: EvaluationScore) -> tuple[object, ...]:
        fingerprint, code, *sizes = scoring_key(score)
        return fingerprint or first, code or first_code, *sizes

    keys = {iteration: key(score) for iteration, score in scores.items()}
    newest = next(reversed(keys.values()), None)
    return {iteration: score for iteration, score in scores.items() if keys[iteration] == newest}


def _original_scores(line: IterationRecord) -> dict[str, EvaluationScore]:
    """The scores under the settings that trained the iteration."""
    return line.eval_replaced[0] if line.eval_replaced else line.scores


def without_inconclusive(lines: Sequence[IterationRecord]) -> list[IterationRecord]:
    """The records without the evaluations whose score on the first set says nothing certain about the model."""
    return [line.model_copy(update={"eval": None}) if is_inconclusive(line) else line for line in lines]


def is_inconclusive(line: IterationRecord) -> bool:
    """Whether the record has a score on the first set for which too many responses were not judged."""
    return not all(map(is_conclusive, list(line.scores.values())[:1]))


def is_conclusive(score: EvaluationScore) -> bool:
    """Whether enough responses were judged for the score to say something about the model."""
    return score.unjudged_fraction <= _MOST_UNJUDGED


def superseded(lines: Sequence[IterationRecord], name: str) -> list[int]:
    """The iterations whose scores `scores_of` leaves out."""
    current = scores_of(lines, name)
    return [line.iteration for line in lines if name in line.scores and line.iteration not in current]


def scoring_change(lines: Sequence[IterationRecord], name: str) -> str:
    """What has changed about the scores on a set, and which of them count, as a clause. Empty if nothing has."""
    current = scores_of(lines, name)
    outdated = [line.scores[name] for line in lines if name in line.scores and line.iteration not in current]
    repeated = [line for line in lines if line.eval_replaced and line.iteration in current]
    replaced = [scores[name] for line in repeated for scores in line.eval_replaced or () if name in scores]
    if not (outdated or replaced):
        return ""
    before = (replaced or outdated)[-1]
    is_code = before.code and before.code != current[max(current)].code
    changed = "the code of the reward or the environment" if is_code else "the set or how it is sampled"
    if repeated:
        iterations = ", ".join(f"{line.iteration:,}" for line in repeated)
        models = f"models of iterations {iterations} were" if repeated[1:] else f"model of iteration {iterations} was"
        return f"{changed} has changed, so the {models} evaluated again, and scores from before that do not count"
    if max(superseded(lines, name)) > min(current):
        return f"{changed} has changed and changed back, so the scores in between do not count"
    return f"{changed} has changed, so only scores from iteration {min(current):,} on count"


def since_code_change(lines: Sequence[IterationRecord]) -> list[IterationRecord]:
    """The records whose training rewards can be compared with the latest.

    Only scores name the reward's code, so after a change these begin with the first evaluation under the new code.
    """
    scores = [(index, score) for index, line in enumerate(lines) for score in _original_scores(line).values()]
    codes = [(index, score.code) for index, score in scores if score.code]
    return list(lines[max((index for (_, before), (index, code) in pairwise(codes) if code != before), default=0) :])


def code_change(lines: Sequence[IterationRecord]) -> str:
    """Why `since_code_change` leaves out records, as a clause. Empty if it has all of them."""
    if len(current := since_code_change(lines)) == len(lines):
        return ""
    return f"the code of the reward or the environment was changed before iteration {current[0].iteration:,}"


def values_of(lines: Sequence[IterationRecord], name: str, metric: Metric) -> dict[int, float]:
    """One metric of `scores_of`, wherever it was measured.

    Once a reward has turned out not to say what is correct, the earlier accuracies mean nothing either.
    """
    scores = scores_of(lines, name)
    if metric == "accuracy" and any(score.has_only_rewards for score in scores.values()):
        return {}
    return {at: value for at, score in scores.items() if (value := score.value(metric)) is not None}


@dataclass(frozen=True, kw_only=True, slots=True)
class Change:
    """The result after one iteration minus that after an earlier one."""

    since: int
    iteration: int
    difference: intervals.Estimate
    best_of: int
    """Number of evaluations among which this one was chosen for its result; 1 if it was not."""
    verdict: str
    """For example: no measurable change on 18 prompts."""
    follows_sft: bool = False

    @property
    def text(self) -> str:
        """For example: -0.056 (95 % interval -0.261 to +0.161), no measurable change on 18 prompts."""
        estimate, since = self.difference, ""
        if self.since:
            since = f" since iteration {self.since}"
        elif self.follows_sft:
            since = " since SFT"
        return (
            f"{estimate.value:+.3f}{since} (95 % interval {estimate.low:+.3f} to {estimate.high:+.3f}), {self.verdict}"
        )

    @property
    def caveat(self) -> str:
        """A warning that the best of several evaluations is biased upwards. Empty for any other evaluation."""
        if self.best_of == 1:
            return ""
        return (
            f"the highest of {self.best_of} evaluations is probably too high, so the interval of its change is "
            "widened; confirm it on other data with gvm eval"
        )


def change(
    run: RunDirectory,
    lines: Sequence[IterationRecord],
    name: str,
    iteration: int | None = None,
    *,
    metric: Metric = "accuracy",
    is_best: bool = False,
) -> Change | None:
    """The change on a set from its first evaluation to that after `iteration`, by default the last. None without both.

    With `is_best` the iteration was chosen for its result on this set, which widens the interval.
    """
    values = values_of(lines, name, metric)
    since = min(values, default=0)
    iteration = max(values, default=0) if iteration is None else iteration
    if iteration not in values or iteration == since:
        return None
    best_of = len(values.keys() - {0}) if is_best else 1
    before, after = (read_results(run, at).get(name) for at in (since, iteration))
    first, score = (scores_of(lines, name)[at] for at in (since, iteration))
    are_judged = is_conclusive(first) and is_conclusive(score)
    difference = after.minus(before, metric, best_of=best_of) if before and after else None
    if difference is None:
        if metric == "reward" or not (num_prompts := score.num_prompts):
            return None
        difference = intervals.unpaired_difference(
            values[since], values[iteration], num_prompts=num_prompts, best_of=best_of
        )
    return Change(
        since=since,
        iteration=iteration,
        difference=difference,
        best_of=best_of,
        verdict=verdict_on(difference, score, metric) if are_judged else "but too few responses were judged to tell",
        follows_sft=lines[0].sft is not None,
    )
