"""Writes the fields of a new job as YAML with comments, without those that have their default value. Pure."""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from gvm_api import names
from gvm_api.load import parse_job
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_checks.plan.fields import Fields, with_entries

_COMMENTS = {
    "dataset.maxPromptTokens": "longer prompts are dropped",
    "environment.stepTimeoutSeconds": "between two requests of the agent",
    "environment.maxToolResultTokens": "longer results are cut",
    "environment.concurrency": "episodes at the same time, each in a process",
    "reward.type": "math | exact | regex | python | http",
    "algorithm.name": "raft | raftpp | grpo | dr_grpo | rloo | maxrl",
    "algorithm.samplesPerIteration": "the batch",
    "learner.microBatchTokens": "lower it to save memory, down to the longest prompt and response",
    "rollout.replicas": "vLLM servers",
    "rollout.colocate": "servers and learner use the same GPUs",
    "learner.replicas": "nodes",
    "learner.reduceOncePerUpdate": "saves traffic between GPUs, costs memory",
    "learner.gradientCheckpointing": "true saves memory, and costs time",
    "learner.podTemplate": "time to finish the updates and write a checkpoint when stopped",
    "weightSync.backend": "from GPU to GPU; use http if NCCL cannot connect the pods",
    "evaluation": "on prompts that are not trained on",
    "runPolicy.startupDeadlineSeconds": "includes the wait for a learner that is stopping",
}
_UNQUOTED = {"dtype", "type", "name", "baseline", "offload", "backend", "size", "cpu", "memory", "ephemeral-storage"}
"""Keys whose values are never the user's text."""


def job_text(fields: Fields, annotations: Mapping[str, str]) -> str:
    """The shortest file that gives the job of these fields."""
    settings = job_of(fields).spec.model_dump()
    for path in reversed(list(fields)):
        if _settings(fewer := {name: value for name, value in fields.items() if name != path}) == settings:
            fields = fewer
    return _text(fields, annotations)


def job_of(fields: Fields) -> GVMTrainingJob:
    """The job with these fields. Raises InvalidJobError if there is none."""
    return parse_job(_text(fields, {}), source="the new job")


def _settings(fields: Fields) -> dict[str, Any] | None:
    """All values of the job, with its defaults. None if it lacks a required field."""
    try:
        return JobSpec.model_validate(with_entries({}, fields)).model_dump()
    except ValidationError:
        return None


def _text(fields: Fields, annotations: Mapping[str, str]) -> str:
    """The job file, named after its model."""
    name = re.sub(r"[^a-z0-9]+", "-", Path(fields["model.path"]).name.lower()).lstrip("-0123456789")
    lines = [
        "# All other fields have defaults. gvm validate shows those that follow from this job.",
        "apiVersion: gvm.rlhflow.dev/v1alpha1",
        "kind: GVMTrainingJob",
        "metadata:",
        f"  name: {name[: names.MAX_JOB_NAME].strip('-') or 'job'}",
        *([f"{'  annotations:':35} # what the job is sized for; gvm plan reads them"] if annotations else []),
        *(f"    {key}: {json.dumps(value)}" for key, value in annotations.items()),
        "spec:",
    ]
    for section in (str(field.alias) for field in JobSpec.model_fields.values()):
        lines += _entry(section, fields)
        if section == "reward" and fields.get("reward.type") == "exact" and "reward.pattern" not in fields:
            lines.append("    # pattern: '#### (.+)'          # finds the answer; unset: all of the response")
    return "\n".join(lines) + "\n"


def _entry(path: str, fields: Fields) -> Iterator[str]:
    """The lines of a field, or of a section with all fields below it."""
    depth, key = path.count(".") + 1, path.rpartition(".")[2]
    children = dict.fromkeys(other.split(".")[depth] for other in fields if other.startswith(f"{path}."))
    if path not in fields and not children:
        return
    indent, is_block = "  " * depth, bool(children or (key == "datasets" and fields[path]))
    line = f"{indent}{key}:" + ("" if is_block else f" {_flow(key, fields[path])}")
    yield f"{line:35} # {comment}" if (comment := _COMMENTS.get(path)) else line
    for child in sorted(children, key=lambda name: name in ("resources", "limits")):
        yield from _entry(f"{path}.{child}", fields)
    for item in fields[path] if key == "datasets" else ():
        for index, (name, value) in enumerate(item.items()):
            yield f"{indent}{' ' if index else '-'} {name}: {_flow(name, value)}"


def _flow(key: str, value: Any) -> str:
    """A value on one line."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{name}: {_flow(name, item)}" for name, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(_flow(key, item) for item in value) + "]"
    if key in _UNQUOTED:
        return str(value)
    if key in ("systemPrompt", "pattern"):  # in single quotes, a backslash is no escape
        return "'" + str(value).replace("'", "''") + "'"
    return json.dumps(value, ensure_ascii=False)  # JSON is valid YAML
