"""A run's first and last evaluation side by side: the change in its results, and responses to the same prompts."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from gvm_api.iteration import IterationRecord
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.evaluations import Change, SetResults, change, read_results, scores_of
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
    return {name: _compare(run, lines, name) for name in names if len(scores_of(lines, name)) > 1}


def _compare(run: RunDirectory, lines: Sequence[IterationRecord], name: str) -> BeforeAndAfter:
    since, *_, iteration = scores_of(lines, name)
    before, after = (read_results(run, at).get(name, SetResults(accuracies={})).preview for at in (since, iteration))
    later = {sample.get("prompt_id"): sample for sample in after}
    return BeforeAndAfter(
        since=since,
        iteration=iteration,
        change=change(run, lines, name, metric="accuracy"),
        reward_change=change(run, lines, name, metric="reward"),
        start=start_label(lines),
        pairs=[(sample, later[key]) for sample in before if (key := sample.get("prompt_id")) in later],
    )
