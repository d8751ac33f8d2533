"""Generates docs/metrics-jsonl.md, the page with every key of the file: `python -m tools.metrics_jsonl_reference`.

Owns the layout only. The descriptions are the docstrings of the models in `gvm_api.iteration`.
"""

from collections.abc import Iterable, Iterator

from gvm_api import iteration
from gvm_api.base import field_docstrings
from gvm_api.iteration import Figures, IterationRecord
from gvm_runs.verdicts.rejections import CAUSES
from tools.markdown import table, type_name

_HEAD = """\
# Keys of metrics.jsonl

A run writes one JSON object per iteration to `metrics.jsonl` in its [run directory](run-directory.md). This page lists
every key, for your own plots and scripts. `make generate` writes it from the models in `gvm_api.iteration`.

- Values are counts or means of one iteration, unless their description says otherwise. Shares range from 0 to 1.
- A key that is missing or `null` was not measured, or does not apply to the job. NaN and infinities are written as
  `null` too.
- Iteration 0 is the evaluation before reinforcement learning, after any [supervised fine-tuning](sft.md). Its line has
  no keys about samples or updates.

This command prints the accuracy of each evaluation on the set `heldout`:

```bash
jq -c 'select(.eval) | [.iteration, .eval.heldout.accuracy]' runs/NAME/metrics.jsonl
```

The metrics for Prometheus have [a page of their own](metrics.md)."""

_SECTIONS = {
    "iteration": "## Position in the run",
    "accept_rate": "## Samples and rewards\n\nOnly the policy `gvm_paper` has a pilot. Otherwise "
    "all samples belong to the main stage.",
    "turns_mean": "## Episodes\n\nThese keys have no value unless the job has an [environment](tutorials/tools.md).",
    "num_samples_pilot": "## Allocation\n\nThese keys show how the samples were divided among the prompts, and how "
    "that affects the variance of the gradient.\n[How samples are allocated](algorithm.md) explains the terms.",
    "reward_mean_uniform": "## Random groups\n\nThese keys [estimate](algorithm.md#what-random-groups-would-show) what "
    "the iteration would have shown with randomly chosen prompts.",
    "num_replayed": "## Replay\n\nWith [replay](algorithm.md#replay), updates also train on stored "
    "responses from earlier iterations.",
    "num_updates_skipped": "## Updates\n\nMeasurements of the optimiser steps are averaged over the iteration's "
    "updates, and are null if there were none.",
    "num_retries_rollout": "## Servers and weight sync\n\nThe weights are synced at the end of an iteration.",
    "num_prompts_dropped": "## Unused prompts and rejected samples",
    "samples_total": "## Totals and cost\n\n[What a sample costs](algorithm.md#what-a-sample-costs) explains the "
    "prices.",
    "decisions": "## Tuning, mirror and evaluations",
    "idle_rollout": "## Time",
}
"""The beginning of each section, by its first key. A section ends where the next one begins, in the record's order."""


def text() -> str:
    """The whole page as Markdown."""
    return "\n\n".join((_HEAD, *_sections(), "## Nested objects", *_objects())) + "\n"


def _sections() -> Iterator[str]:
    sections: list[list[str]] = []
    for key in IterationRecord.model_fields:
        if key in _SECTIONS:
            sections.append([])
        sections[-1].append(key)
    for keys in sections:
        yield _SECTIONS[keys[0]]
        yield _keys(IterationRecord, keys)
        if "rejections" in keys:
            yield "The keys of `rejections` are these causes:"
            yield table(("cause", "the responses …"), ((f"`{cause}`", fact) for cause, (fact, _) in CAUSES.items()))


def _objects() -> Iterator[str]:
    for name, node in IterationRecord.model_json_schema()["$defs"].items():
        model = getattr(iteration, name)
        yield f"### {name}\n\n{node['description']}\n\n{_keys(model, model.model_fields)}"


def _keys(model: type[Figures], keys: Iterable[str]) -> str:
    nodes, descriptions = model.model_json_schema()["properties"], field_docstrings(model)
    rows = ((f"`{key}`", type_name(nodes[key]), descriptions[key]) for key in keys)
    return table(("key", "type", "description"), rows)


if __name__ == "__main__":
    print(text(), end="")
