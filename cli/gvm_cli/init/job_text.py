"""Writes the fields of a new job as YAML with comments. Pure."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from gvm_api import names
from gvm_api.job_file.recommended import group_size
from gvm_api.spec import JobSpec
from gvm_api.spec.policies import facts_of
from gvm_cli.init.plan import Fields

_COMMENTS = {
    "dataset.maxPromptTokens": "longer prompts are dropped",
    "reward.type": "math | exact | regex | python | http",
    "algorithm.name": "raft | raftpp | grpo | dr_grpo | rloo | maxrl",
    "algorithm.baseline": "for short responses: noisy failures count less",
    "algorithm.promptsPerIteration": "considered per iteration; many get no sample",
    "algorithm.maxStaleness": "servers sample while the learner trains",
    "allocation.cost": "count prefill and training too",
    "allocation.samplesPerPrompt": "on average",
    "rollout.replicas": "vLLM servers",
    "rollout.colocate": "servers and learner use the same GPUs",
    "learner.replicas": "nodes",
    "learner.processesPerNode": "one per GPU",
    "learner.stopOnCollapse": "and keep a checkpoint to go back to",
    "learner.adamEpsilon": "the default of 1e-8 is close to the gradients of large models",
    "learner.reduceOncePerUpdate": "saves traffic between GPUs, costs memory",
    "learner.gradientCheckpointing": "saves memory, costs time",
    "learner.podTemplate": "time to finish the updates and write a checkpoint when stopped",
    "weightSync.backend": "from GPU to GPU; use http if NCCL cannot connect the pods",
    "evaluation": "on prompts that are not trained on",
    "evaluation.metric": "the mean reward chooses the best model",
    "runPolicy.startupDeadlineSeconds": "includes the wait for a learner that is stopping",
    "runPolicy.restartAfterSilenceSeconds": "restarts a frozen learner",
}
_UNQUOTED = {
    "dtype",
    "type",
    "name",
    "baseline",
    "policy",
    "cost",
    "offload",
    "backend",
    "metric",
    "accessModes",
    "size",
    "cpu",
    "memory",
    "ephemeral-storage",
}
"""Keys whose values are never the user's text."""


def job_text(fields: Fields) -> str:
    """The job file, named after its model."""
    name = re.sub(r"[^a-z0-9]+", "-", Path(fields["model.path"]).name.lower()).lstrip("-0123456789")
    lines = [
        "# All other fields have defaults. In a cluster, kubectl explain gvmjob.spec describes them.",
        "apiVersion: gvm.rlhflow.dev/v1alpha1",
        "kind: GVMTrainingJob",
        "metadata:",
        f"  name: {name[: names.MAX_JOB_NAME].strip('-') or 'job'}",
        "spec:",
    ]
    hints = dict(_hints(fields))
    for section in (str(field.alias) for field in JobSpec.model_fields.values()):
        lines += [*_entry(section, fields), *hints.get(section, "").splitlines()]
    return "\n".join(lines) + "\n"


def _hints(fields: Fields) -> Iterator[tuple[str, str]]:
    """Fields that the user may want to add, commented out, by section."""
    if fields["reward.type"] == "exact" and "reward.pattern" not in fields:
        yield "reward", "    # pattern: '#### (.+)'          # finds the answer; unset: all of the response"
    if "algorithm.replay" not in fields:
        yield "algorithm", "    # This job replays stored responses. A fair baseline needs replay.responsesPerIteration"
    if "allocation.knownRates" not in fields:
        yield "allocation", "    # knownRates: {column: pass_rate}  # or path: an earlier run of gvm, verl or TRL"
    if "learner.resources.limits" not in fields:
        yield "learner", "    # In a cluster, gvm plan's peak memory is enough for each role's resources.limits.memory"
    if "evaluation.datasets" not in fields:
        columns = {key: fields[f"dataset.{key}"] for key in ("promptField", "answerField")}
        example = _flow("", {"name": "heldout", "path": "eval.jsonl", **columns})
        yield "evaluation", f"  # evaluation:\n  #   datasets:\n  #   - {example}"


def _entry(path: str, fields: Fields) -> Iterator[str]:
    """The lines of a field, or of a section with all fields below it."""
    depth, key = path.count(".") + 1, path.rpartition(".")[2]
    children = dict.fromkeys(other.split(".")[depth] for other in fields if other.startswith(f"{path}."))
    if path not in fields and not children:
        return
    indent, is_block = "  " * depth, bool(children) or key == "datasets"
    line = f"{indent}{key}:" + ("" if is_block else f" {_flow(key, fields[path])}")
    yield f"{line:35} # {comment}" if (comment := _comment(path, fields)) else line
    for child in sorted(children, key=lambda name: name in ("resources", "limits")):
        yield from _entry(f"{path}.{child}", fields)
    for item in fields[path] if key == "datasets" else ():
        for index, (name, value) in enumerate(item.items()):
            yield f"{indent}{' ' if index else '-'} {name}: {_flow(name, value)}"


def _comment(path: str, fields: Fields) -> str:
    if path == "allocation.policy":
        width = group_size(fields["algorithm.name"])
        num_samples = fields["algorithm.promptsPerIteration"] * fields["allocation.samplesPerPrompt"]
        num_prompts = max(1, round(num_samples / width))
        budget = f"samplesPerPrompt: {width} and promptsPerIteration: {num_prompts}"
        loses_scale = facts_of(fields[path]).has_trl_scale and "algorithm.weights" not in fields
        scale = ", plus weights: token_mean" if loses_scale else ""
        rates = ", without knownRates" if "allocation.knownRates" in fields else ""
        if "algorithm.baseline" in fields:
            return f"plain GRPO is uniform, with baseline: group, {budget}{scale}{rates}"
        return f"the baseline is uniform, with {budget}{scale}{rates}"
    if path == "learner.microBatchTokens":
        least = fields["dataset.maxPromptTokens"] + fields["rollout.maxResponseTokens"]
        return f"lower it to save memory, down to {least}" if fields[path] > least else "the longest sequence must fit"
    return _COMMENTS.get(path, "")


def _flow(key: str, value: Any) -> str:
    """A value on one line."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{name}: {_flow(name, item)}" for name, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(_flow(key, item) for item in value) + "]"
    if isinstance(value, float) and value < 1e-3:
        return f"{value:.1e}".replace("e-0", "e-")  # YAML 1.1 reads 1e-06 as text
    if key in _UNQUOTED:
        return str(value)
    if key in ("systemPrompt", "pattern"):  # in single quotes, a backslash is no escape
        return "'" + str(value).replace("'", "''") + "'"
    return json.dumps(value, ensure_ascii=False)  # JSON is valid YAML
