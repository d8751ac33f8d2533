"""The gauges that show a single number of an iteration's record, each with the function that reads it.

To export a field of the record, mark it with `gvm_api.iteration.Gauge`. Only numbers that are calculated from several
fields are declared here.
"""

from collections.abc import Callable, Iterator
from operator import attrgetter

from gvm_api.base import field_docstrings
from gvm_api.iteration import Gauge, IterationRecord
from gvm_api.wording import share
from gvm_metrics.family import JOB, Family, gauge

Read = Callable[[IterationRecord], float | None]
"""Returns None if the value was not measured."""


_CALCULATED: dict[Family, Read] = {
    gauge("gvm_iteration_seconds", "seconds", "Duration of the last iteration."): (
        lambda line: line.stage_seconds("total")
    ),
    gauge("gvm_sampled_fraction", "1", "Share of the iteration's prompts that got at least one sample."): (
        lambda line: share(line.num_sampled, line.num_prompts)
    ),
    gauge("gvm_explored_fraction", "1", "Share of the iteration's prompts that were sampled for exploration only."): (
        lambda line: share(line.num_explored, line.num_prompts)
    ),
    gauge(
        "gvm_solved_sample_fraction",
        "1",
        "Share of samples spent on prompts that got at least two and of which more than 80 % got a high reward.",
    ): (lambda line: share(line.num_samples_solved, line.num_samples)),
    gauge("gvm_episode_tool_calls", "calls", "Mean number of tool calls in an episode."): (
        lambda line: share(line.num_tool_calls, line.num_samples)
    ),
    gauge("gvm_episode_tool_errors", "calls", "Mean number of tool calls in an episode that raised an exception."): (
        lambda line: share(line.num_tool_errors, line.num_samples)
    ),
    gauge("gvm_episode_tool_tokens", "tokens", "Mean number of tokens that the environment added."): (
        lambda line: share(line.tokens_tool, line.num_samples)
    ),
    gauge("gvm_episode_tool_seconds", "seconds", "Mean time for which an episode waited for its environment."): (
        lambda line: share(line.tool_seconds, line.num_samples)
    ),
    gauge("gvm_mirror_iteration", "iterations", "Newest checkpoint that is complete in the store; 0 if none."): (
        lambda line: None if line.mirror is None else line.mirror.iteration or 0
    ),
    gauge("gvm_mirror_failing", "1", "1 if the last upload failed, otherwise 0."): (
        lambda line: None if line.mirror is None else float(bool(line.mirror.message))
    ),
}


def _marked_fields() -> Iterator[tuple[Family, Read]]:
    docstrings = field_docstrings(IterationRecord)
    for key, field in IterationRecord.model_fields.items():
        for mark in field.metadata:
            if isinstance(mark, Gauge):
                meaning = " ".join(docstrings[key].split())
                family = Family(name=mark.name, kind="gauge", unit=mark.unit, meaning=meaning, labels=JOB, key=key)
                yield family, attrgetter(key)


ITERATION_GAUGES: dict[Family, Read] = dict(_marked_fields()) | _CALCULATED
