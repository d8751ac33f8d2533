"""A run's first and last evaluation side by side: the change in its results, and responses to the same prompts."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from gvm_api.figures.evaluations import Change, change, read_results
from gvm_api.figures.sft import start_label
from gvm_api.iteration import IterationRecord
from gvm_api.run_directory import RunDirectory

Sample = dict[str, Any]
"""With the keys of latest_samples.json."""


@dataclass(frozen=True, kw_only=True, slots=True)
class BeforeAndAfter:
    """The first and the last evaluation on one set."""

    change: Change
    """The change in accuracy."""
    reward_change: Change | None = None
    pairs: list[tuple[Sample, Sample]]
    """Both responses to a few prompts, chosen regardless of their results. Empty if the run kept no responses."""
    start: str
    """See `start_label`."""


def before_and_after(run: RunDirectory, lines: Sequence[IterationRecord]) -> dict[str, BeforeAndAfter]:
    """The comparison for each set that was evaluated at least twice, by the set's name."""
    changes = {name: change(run, lines, name) for name in dict.fromkeys(name for line in lines for name in line.scores)}
    return {
        name: BeforeAndAfter(
            change=accuracy_change,
            reward_change=change(run, lines, name, metric="reward"),
            start=start_label(lines),
            pairs=_pairs(run, name, accuracy_change),
        )
        for name, accuracy_change in changes.items()
        if accuracy_change
    }


def _pairs(run: RunDirectory, name: str, accuracy_change: Change) -> list[tuple[Sample, Sample]]:
    before, after = (
        read_results(run, iteration).get(name) for iteration in (accuracy_change.since, accuracy_change.iteration)
    )
    if before is None or after is None:
        return []
    later = {sample.get("prompt_id"): sample for sample in after.preview}
    return [(sample, later[key]) for sample in before.preview if (key := sample.get("prompt_id")) in later]
