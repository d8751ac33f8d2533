"""A run's first and last evaluation side by side: the change in its results, and responses to the same prompts."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from gvm_api.iteration import METRICS, IterationRecord
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.evaluations import Change, change, read_results, scores_of
from gvm_runs.figures.sft import start_label

Sample = dict[str, Any]
"""With the keys of latest_samples.json."""


@dataclass(frozen=True, kw_only=True, slots=True)
class BeforeAndAfter:
    """The first and the last evaluation on one set."""

    since: int
    iteration: int
    change: Change | None
    """The change in accuracy, if the run has one."""
    reward_change: Change | None = None
    pairs: list[tuple[Sample, Sample]]
    """Both responses to a few prompts, chosen regardless of their results. Empty if the run kept no responses."""
    start: str
    """See `start_label`."""


def before_and_after(run: RunDirectory, lines: Sequence[IterationRecord]) -> dict[str, BeforeAndAfter]:
    """The comparison for each set that was evaluated at least twice, by the set's name."""
    names = dict.fromkeys(name for line in lines for name in line.scores)
    return {name: comparison for name in names if (comparison := _compare(run, lines, name))}


def _compare(run: RunDirectory, lines: Sequence[IterationRecord], name: str) -> BeforeAndAfter | None:
    in_accuracy, in_reward = (change(run, lines, name, metric=metric) for metric in METRICS)
    if len(evaluated := list(scores_of(lines, name))) < 2:
        return None
    since, iteration = evaluated[0], evaluated[-1]
    return BeforeAndAfter(
        since=since,
        iteration=iteration,
        change=in_accuracy,
        reward_change=in_reward,
        start=start_label(lines),
        pairs=_pairs(run, name, since, iteration),
    )


def _pairs(run: RunDirectory, name: str, since: int, iteration: int) -> list[tuple[Sample, Sample]]:
    before, after = (read_results(run, at).get(name) for at in (since, iteration))
    if before is None or after is None:
        return []
    later = {sample.get("prompt_id"): sample for sample in after.preview}
    return [(sample, later[key]) for sample in before.preview if (key := sample.get("prompt_id")) in later]
