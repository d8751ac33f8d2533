"""A run's evaluations by prompt, the best of them, and how far accuracy has changed from the first."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from pydantic import BaseModel, ValidationError

from gvm_api.figures.intervals import Estimate, paired_difference, unpaired_difference
from gvm_api.iteration import IterationRecord
from gvm_api.run_directory import RunDirectory


class SetResults(BaseModel):
    """What one evaluation found on one set."""

    accuracies: dict[str, float]
    """Share of accepted responses by prompt ID."""

    preview: list[dict[str, Any]] = []
    """One response to each of a few prompts, the same in every evaluation, as in latest_samples.json."""


class EvaluationResults(BaseModel):
    """The content of evaluations/000005.json."""

    iteration: int
    sets: dict[str, SetResults]


def read_results(run: RunDirectory, iteration: int) -> dict[str, SetResults]:
    """An evaluation's results by set. Empty if the file is damaged or missing, as in runs up to release 0.4.0."""
    try:
        return EvaluationResults.model_validate_json(run.evaluation_results(iteration).read_bytes()).sets
    except (FileNotFoundError, ValidationError):
        return {}


def accuracies_of(lines: Sequence[IterationRecord], name: str) -> dict[int, float]:
    """The accuracy on a set, by iteration."""
    found = {line.iteration: line.scores[name].accuracy for line in lines if name in line.scores}
    return {iteration: accuracy for iteration, accuracy in found.items() if accuracy is not None}


def best_iteration(lines: Sequence[IterationRecord], name: str) -> int | None:
    """The first iteration with the highest accuracy on a set. The evaluation before training has no checkpoint."""
    trained = {iteration: accuracy for iteration, accuracy in accuracies_of(lines, name).items() if iteration}
    return max(trained, key=lambda iteration: trained[iteration], default=None)


@dataclass(frozen=True, kw_only=True, slots=True)
class Change:
    """The accuracy after one iteration minus that after an earlier one."""

    since: int
    iteration: int
    difference: Estimate
    is_paired: bool
    best_of: int
    """Number of evaluations among which this one was chosen for its accuracy; 1 if it was not."""

    @property
    def verdict(self) -> str:
        """For example: no measurable change on 18 prompts."""
        return self.difference.verdict

    @property
    def text(self) -> str:
        """For example: -0.056 (95 % interval -0.261 to +0.161), no measurable change on 18 prompts."""
        found, since = self.difference, f" since iteration {self.since}" if self.since else ""
        return f"{found.value:+.3f}{since} (95 % interval {found.low:+.3f} to {found.high:+.3f}), {self.verdict}"

    @property
    def caveat(self) -> str:
        """What to know about the best of several evaluations. Otherwise empty."""
        if self.best_of == 1:
            return ""
        return f"the highest of {self.best_of} evaluations is probably too high; confirm it on other data with gvm eval"


def change(
    run: RunDirectory,
    lines: Sequence[IterationRecord],
    name: str,
    iteration: int | None = None,
    *,
    is_best: bool = False,
) -> Change | None:
    """The change on a set from its first evaluation to that after `iteration`, by default the last. None without both.

    With `is_best` the iteration was chosen for its accuracy on this set, which widens the interval.
    """
    accuracies = accuracies_of(lines, name)
    since = min(accuracies, default=0)
    iteration = max(accuracies, default=0) if iteration is None else iteration
    if iteration not in accuracies or iteration == since:
        return None
    best_of = len(accuracies.keys() - {0}) if is_best else 1
    before, after = (read_results(run, each).get(name) for each in (since, iteration))
    difference = before and after and paired_difference(before.accuracies, after.accuracies, best_of=best_of)
    if difference:
        return Change(since=since, iteration=iteration, difference=difference, is_paired=True, best_of=best_of)
    if not (num_prompts := next(line.scores[name].num_prompts for line in lines if name in line.scores)):
        return None
    difference = unpaired_difference(accuracies[since], accuracies[iteration], num_prompts=num_prompts, best_of=best_of)
    return Change(since=since, iteration=iteration, difference=difference, is_paired=False, best_of=best_of)
