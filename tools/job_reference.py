"""Generates docs/job-reference.md, the page with every field: `python -m tools.job_reference`.

Owns the layout only. The descriptions are the docstrings of the models.
"""

import json
import re
from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

from pydantic import BaseModel

from gvm_api import names
from gvm_api.base import section_of
from gvm_api.job_file.changes import ON_RESUME, WHILE_SUSPENDED
from gvm_api.spec import API_VERSION, KIND, JobSpec, PodSpec
from gvm_api.spec.affects import Affects
from gvm_api.spec.defaults import DERIVED
from tools.crd import retired
from tools.crd.defaults import stand_ins
from tools.crd.definition import schema
from tools.crd.immutability import fields
from tools.crd.rules import declared_rules
from tools.crd.structural import Schema, at

_HEAD = f"""\
# Job reference

Every field of a job and of its status. `make generate` writes this page from the models in `common/gvm_api/`.

`gvm validate FILE` checks a job file, and `kubectl explain gvmjob.spec` shows these descriptions in a terminal. Only
`model.path` and `dataset.path` are required. This is the [recommended job](convergence.md#advice):

```yaml
apiVersion: {API_VERSION}
kind: {KIND}
metadata:
  name: my-job                           # at most {names.MAX_JOB_NAME} characters
spec:
  model: {{path: Qwen/Qwen2.5-Math-1.5B}}
  dataset: {{path: train.jsonl}}
```

Fields marked “–” have no default; the description says what happens if they are unset. A quantity is an amount in
Kubernetes notation, such as `500m`, `4` or `16Gi`."""

MAIN_FIELDS = {
    "model.path": "the model",
    "model.lora": "an adapter instead of all weights",
    "dataset.path": "the prompts",
    "dataset.promptField": "the column with the question",
    "dataset.answerField": "the column with the answer",
    "reward.type": "how responses are judged",
    "algorithm.maxIterations": "the length of the run",
    "algorithm.samplesPerIteration": "the batch",
    "rollout.maxResponseTokens": "the longest response",
    "rollout.resources": "each server's GPUs",
    "learner.resources": "the learner's GPUs",
    "learner.learningRate": "the step size",
    "evaluation.datasets": "held-out prompts",
}
"""The fields that most jobs set, below `spec`."""
_OF_TWO_STAGES = {
    "pilotSamples",
    "revisitPilotSamples",
    "pilotReuse",
    "alpha",
    "beta",
    "gradNorm",
    "parity",
    "discount",
    "memory",
    "measureVariance",
}
"""The fields of spec.allocation that the recommended policy does not read, because they serve the paper's."""


class Row(NamedTuple):
    """One field, as the page shows it."""

    path: str
    kind: str
    default: str
    meaning: str

    @property
    def top(self) -> str:
        """The first part of the path."""
        return re.split(r"[.\[`]", self.path)[1]


def text() -> str:
    """The whole page as Markdown."""
    whole = schema()
    retired.drop_from(whole)
    _add_defaults(whole)
    job = whole["properties"]
    rows = [row for row in _rows(job["status"], "") if row.top not in names.ROLES or "." not in row.path]  # as roles[]
    status = _section("status", job["status"]["description"], rows, has_defaults=False)
    return "\n\n".join((_HEAD, _main_fields(), *_sections(job["spec"]), status, _conflicts(), _changing())) + "\n"


def _add_defaults(job: Schema, model: type[BaseModel] = JobSpec, path: str = "spec") -> None:
    """The CRD lacks the defaults that the models apply. A derived one is in its field's description."""
    for field in model.model_fields.values():
        place = f"{path}.{field.alias}"
        if place in stand_ins() and place.removeprefix("spec.") not in DERIVED:
            at(job, place)["default"] = stand_ins()[place]
        if section := section_of(field):
            _add_defaults(job, section, f"{place}[]" if "items" in at(job, place) else place)
        elif "[]" in path and isinstance(field.default, str | int | float):
            at(job, place)["default"] = field.default


def _main_fields() -> str:
    lines = (f"- [`{path}`](#spec{path.partition('.')[0]}): {meaning}" for path, meaning in MAIN_FIELDS.items())
    return "## The fields that matter first\n\n" + "\n".join(lines)


def _sections(spec: Schema) -> Iterator[str]:
    sections = {name: node for name, node in spec["properties"].items() if "properties" in node}
    plain = {name: node for name, node in spec["properties"].items() if name not in sections}
    yield _section("spec", "Fields outside the sections below.", list(_rows({"properties": plain}, "")))
    described: dict[str, str] = {}
    for name, section in sections.items():
        meaning = section["description"]
        if name in names.ROLES:
            meaning += " It also takes the [pod settings](#pod-settings)."
        rows = [_once(name, row, described) for row in _rows(section, "") if not _is_apart(name, row)]
        yield _section(f"spec.{name}", meaning, rows)
    rows = [row for row in _rows(spec["properties"][names.ROLLOUT], "") if _is_of_pods(names.ROLLOUT, row)]
    yield _section("Pod settings", "Fields of spec.rollout, spec.learner and spec.allocator.", rows)
    rows = [row for row in _rows(sections["allocation"], "") if _is_of_two_stages("allocation", row)]
    yield _section("Two stages", "Fields of spec.allocation for the paper's allocation, `policy: gvm_paper`.", rows)


def _once(section: str, row: Row, described: dict[str, str]) -> Row:
    """The row, or a reference in place of a description that an earlier one has. `described` has their paths."""
    path = f"`{section}.{row.path[1:]}"
    first = described.setdefault(row.meaning, path)
    return row if first == path else row._replace(meaning=f"As {first}.")


def _is_apart(section: str, row: Row) -> bool:
    return _is_of_pods(section, row) or _is_of_two_stages(section, row)


def _is_of_two_stages(section: str, row: Row) -> bool:
    return section == "allocation" and row.top in _OF_TWO_STAGES


def _is_of_pods(section: str, row: Row) -> bool:
    of_pods = {field.alias for field in PodSpec.model_fields.values()}
    return section in names.ROLES and row.top in of_pods


def _section(title: str, meaning: str, rows: list[Row], *, has_defaults: bool = True) -> str:
    shown = [row if has_defaults else (row.path, row.kind, row.meaning) for row in rows]
    head = ("field", "type", "default", "description") if has_defaults else ("field", "type", "description")
    lines = [" | ".join(cells) for cells in (head, ["---"] * len(head), *shown)]
    return f"## {title}\n\n{' '.join(meaning.split())}\n\n" + "\n".join(f"| {line} |" for line in lines)


def _rows(node: Schema, path: str) -> Iterator[Row]:
    """Fields of an object and of everything in it, as far as the schema describes them."""
    for name, child in node["properties"].items():
        default = _default(child, is_required=name in node.get("required", ()))
        yield Row(f"`{path}{name}`", _kind(child), default, _cell(child.get("description", "")))
        for inner, place in ((child, f"{path}{name}."), (child.get("items", {}), f"{path}{name}[].")):
            if _is_known(inner):
                yield from _rows(inner, place)


def _is_known(node: Schema) -> bool:
    return "properties" in node and "x-kubernetes-preserve-unknown-fields" not in node


def _default(node: Schema, *, is_required: bool) -> str:
    if is_required:
        return "**required**"
    if "default" not in node:
        return "–"
    if _is_known(node):
        return "as below"
    value = node["default"]
    return f"`{value if isinstance(value, str) else json.dumps(value)}`"


def _kind(node: Schema) -> str:
    if "enum" in node:
        return ", ".join(f"`{value}`" for value in node["enum"])
    if node.get("x-kubernetes-int-or-string") or node.get("pattern", "").endswith("[numkMGTPE])?$"):
        return "quantity"
    if node["type"] == "array":
        return f"list of {_kind(node['items'])}"
    if node["type"] == "object" and "additionalProperties" in node:
        return f"map to {_kind(node['additionalProperties'])}"
    return str(node["type"]) + _bounds(node)


def _bounds(node: Schema) -> str:
    low, high = node.get("minimum"), node.get("maximum")
    above = f" {'>' if node.get('exclusiveMinimum') else '≥'} {low}" if low is not None else ""
    below = f" {'<' if node.get('exclusiveMaximum') else '≤'} {high}" if high is not None else ""
    return f"{above} and{below}" if above and below else above + below


def _cell(meaning: str) -> str:
    return " ".join(meaning.split()).replace("|", "\\|")


def _conflicts() -> str:
    """The rules across sections and about the training method."""
    rows = sorted(
        (f"`{path}.{rule.general.field}`".replace("`spec.", "`"), rule.general.reason, rule.general.fix)
        for path, rule in declared_rules()
        if path in ("spec", "spec.algorithm", "spec.allocation")
    )
    lines = (f"| {' | '.join(cells)} |" for cells in (("field", "refused because", "fix"), ["---"] * 3, *rows))
    return "## What does not combine\n\n`gvm validate` and the API server refuse these settings.\n\n" + "\n".join(lines)


def _changing() -> str:
    head = (
        "## Changing a running job\n\nAfter a job has started (`status.startTime` is set), only these fields can be "
        "changed:"
    )
    of_pods = {f"spec.{role}.{field.alias}" for role in names.ROLES for field in PodSpec.model_fields.values()}
    always, suspended, resumed = (
        ", ".join(f"`{path}`" for path, affects in fields() if low < affects <= high and path not in of_pods)
        for low, high in pairwise((0, Affects.NOTHING, WHILE_SUSPENDED, ON_RESUME))
    )
    return (
        f"{head}\n\n- At any time: {always}.\n"
        f"- While the job is suspended: the [pod settings](#pod-settings), {suspended}.\n"
        f"- With `gvm resume` or `gvm run --resume`: all of the above, {resumed}, "
        "`spec.rollout.maxResponseTokens` and `spec.algorithm.klCoefficient`. `gvm resume` also changes "
        "`spec.learner.learningRate`. In a cluster, the volume stays."
    )


if __name__ == "__main__":
    print(text(), end="")
