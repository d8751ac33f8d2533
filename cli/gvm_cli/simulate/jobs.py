"""The jobs to simulate: one for each policy on the command line, validated like a job file.

A policy is written NAME,field=value,… with the job file's fields of `algorithm` and `allocation`.
"""

import difflib
import math
import re
from collections.abc import Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from typing import Any

from gvm_allocator.allocation.policies import check_policy
from gvm_api import yaml_format
from gvm_api.base import SpecPart
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.paths import value_at
from gvm_api.spec import API_VERSION, KIND, AlgorithmSpec, AllocationSpec, GVMTrainingJob, JobSpec
from gvm_api.spec.policies import policies_with

Fields = dict[str, Any]

_SECTIONS: Mapping[str, type[SpecPart]] = {"algorithm": AlgorithmSpec, "allocation": AllocationSpec}
_EFFECTIVE = ("name", "promptsPerIteration", "updatesPerIteration", "maxIterations", "seed")
"""Fields of `algorithm` that a simulation uses, or checks others by."""
_DEFAULTS: Mapping[str, Fields] = {
    # A simulation makes a single step.
    "algorithm": {"name": "raftpp", "promptsPerIteration": 1024, "maxIterations": 20, "updatesPerIteration": 1},
    "allocation": {"policy": "gvm", "samplesPerPrompt": 1, "maxSamples": 8},
}
"""Defaults of a simulation without a job file, where they differ from the spec's."""
_SHARED = ("algorithm.name", "algorithm.promptsPerIteration", "allocation.policy", "allocation.samplesPerPrompt")
"""Their defaults depend on each other, but all policies are compared with the job's algorithm and budget."""
_POOLED_INSTEAD = (
    "a pilot with a fixed weight cannot be simulated, so this is pilotReuse pooled with gradNorm.source lagged, which "
    "also trains on the pilot."
)


@dataclass(frozen=True, kw_only=True, slots=True)
class SimulatedJob:
    """A policy from the command line."""

    label: str
    spec: JobSpec
    remarks: Sequence[str] = ()
    """Remarks on settings that were chosen automatically."""

    max_seeds: int | None = None
    """Only the first seeds are simulated, if this is set."""


def base_manifest(job: GVMTrainingJob | None, options: Mapping[str, Any]) -> Fields:
    """The job on which all policies are based: a job file or the defaults, changed by options."""
    spec: Fields = {"model": {"path": "simulated"}, "dataset": {"path": "simulated"}, **deepcopy(dict(_DEFAULTS))}
    if job is not None:
        spec = job.spec.model_dump(mode="json", by_alias=True, exclude_unset=True)
        spec.get("algorithm", {}).pop("samplesPerIteration", None)
        for path in _SHARED:
            section, name = path.split(".")
            spec.setdefault(section, {})[name] = value_at(job.spec, path)
    manifest = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "simulated"}, "spec": spec}
    for name, value in options.items():
        _set_field(manifest, name, value, of="--" + name)
    return manifest


def simulated_jobs(manifest: Fields, texts: Sequence[str]) -> list[SimulatedJob]:
    """A job for each policy, in the given order.

    Raises:
        ValueError: a field does not exist, or the job is invalid. The message has one line per problem.
    """
    jobs = [_job(manifest, text) for text in texts]
    _check_labels(jobs)
    return jobs


def _check_labels(jobs: Sequence[SimulatedJob]) -> None:
    """Raise ValueError if two jobs have the same name."""
    labels = [job.label for job in jobs]
    twice = next((label for label in labels if labels.count(label) > 1), None)
    if twice is not None:
        raise ValueError(f"policy {twice!r} is given twice; remove one, or change one of its fields")


def default_jobs(manifest: Fields) -> list[SimulatedJob]:
    """The manifest's own policy, and uniform if it can use the same budget.

    Raises:
        ValueError: the job is invalid.
    """
    jobs = simulated_jobs(manifest, [policy_name(manifest)])
    return jobs if policy_name(manifest) == "uniform" else [*jobs, *uniform_job(manifest)]


def uniform_job(manifest: Fields) -> list[SimulatedJob]:
    """Uniform sampling with the manifest's budget, for comparison. Empty if it cannot have this budget."""
    try:
        return simulated_jobs(manifest, ["uniform"])
    except ValueError:
        return []


def policy_name(manifest: Fields) -> str:
    """The name of the policy in the manifest."""
    return str(manifest["spec"]["allocation"]["policy"])


def _job(manifest: Fields, text: str) -> SimulatedJob:
    asked = _parse_policy(text)
    changes_policy = asked.get("policy", policy_name(manifest)) != policy_name(manifest)
    changed = _for_another_policy(manifest) if changes_policy else deepcopy(manifest)
    for name, value in asked.items():
        _set_field(changed, name, value, of=f"policy {text!r}")
    attempts = [changed]
    if changes_policy and "schedule" not in asked:
        is_two_stage = asked["policy"] in policies_with("is_sequential", value=False)
        attempts = [_with_fields(changed, "allocation", schedule="two_stage" if is_two_stage else "sequential")]
    if not asked.keys() & {"samplesPerPrompt", "promptsPerIteration"}:
        attempts += [whole for candidate in attempts if (whole := _in_whole_samples(candidate)) is not None]
    faults: list[InvalidJobError] = []
    for attempt in attempts:
        try:
            spec = validate_job(attempt).spec
        except InvalidJobError as error:
            faults.append(error)
            continue
        check_policy(spec.allocation, spec.algorithm.family)
        remarks = _budget_remarks(text, spec, changed)
        if spec.pilot_reuse == "fixed":
            spec = validate_job(
                _with_fields(attempt, "allocation", pilotReuse="pooled", gradNorm={"source": "lagged"})
            ).spec
            remarks.append(f"{text}: {_POOLED_INSTEAD}")
        return SimulatedJob(label=text.removeprefix("policy="), spec=spec, remarks=remarks)
    raise faults[0]


def _for_another_policy(manifest: Fields) -> Fields:
    """The manifest with the same budget, and without settings that only some policies allow."""
    changed = deepcopy(manifest)
    allocation, algorithm = (changed["spec"].get(section, {}) for section in ("allocation", "algorithm"))
    if allocation.pop("parity", None) == "reference":  # its pilot is not part of samplesPerPrompt
        allocation["samplesPerPrompt"] += allocation.get("pilotSamples", AllocationSpec().pilot_samples)
    allocation.pop("knownRates", None)
    for without_effect in ("weights", "maxStaleness"):
        algorithm.pop(without_effect, None)
    return changed


def _parse_policy(text: str) -> Fields:
    """The fields of NAME,field=value,…. NAME may be omitted, or written as policy=NAME."""
    fields: Fields = {}
    for place, part in enumerate(text.split(",")):
        name, equals, value = part.strip().partition("=")
        if equals:
            try:
                fields[name] = _value(value)
            except ValueError as error:
                raise ValueError(f"policy {text!r}: {part!r} has no value that a job file could have") from error
        elif place == 0 and name:
            fields["policy"] = name
        else:
            raise ValueError(
                f"policy {text!r}: {part!r} is not a field; write NAME,field=value, e.g. uniform,maxSamples=4"
            )
    return fields


def _value(text: str) -> Any:
    """A value as in a job file."""
    return yaml_format.load_all(f"value: {text}")[0]["value"]


def _set_field(manifest: Fields, name: str, value: Any, *, of: str) -> None:
    """Set a field of algorithm or allocation. Nested fields are written part.field, and the section may be named."""
    head, *rest = re.sub(r"^(spec\.)?(algorithm|allocation)\.", "", name).split(".")
    fields = {
        section: {f.alias or key for key, f in model.model_fields.items()} for section, model in _SECTIONS.items()
    }
    section = next((section for section, names in fields.items() if head in names), None)
    if section is None:
        close = difflib.get_close_matches(head, sorted(set().union(*fields.values())), n=1)
        hint = f"did you mean {close[0]}?" if close else "use a field of spec.algorithm or spec.allocation"
        raise ValueError(f"{of}: unknown field {head!r}; {hint}")
    if section == "algorithm" and head not in _EFFECTIVE:
        raise ValueError(f"{of}: {head} has no effect in a simulation; remove it")
    parent = manifest["spec"].setdefault(section, {})
    *parts, last = head, *rest
    for part in parts:
        parent = parent.setdefault(part, {})
        if not isinstance(parent, dict):
            raise ValueError(f"{of}: {part} has no fields such as {name}; set {part} itself")
    parent[last] = value


def _with_fields(manifest: Fields, section: str, **fields: Any) -> Fields:
    changed = deepcopy(manifest)
    changed["spec"].setdefault(section, {}).update(fields)
    return changed


def _in_whole_samples(manifest: Fields) -> Fields | None:
    """The same budget as whole samples on fewer prompts, or None if it is that already.

    A prompt gets at least two if they are compared, and under gvm_paper as many again as its pilot has.
    """
    allocation, algorithm = (manifest["spec"].get(section, {}) for section in ("allocation", "algorithm"))
    size, pilot = allocation.get("samplesPerPrompt"), allocation.get("pilotSamples", AllocationSpec().pilot_samples)
    width, is_raft = algorithm["promptsPerIteration"], algorithm["name"] in ("raft", "raftpp")
    fewest = 1 if is_raft or algorithm.get("baseline", "group") != "group" else 2
    if allocation.get("policy") == "gvm_paper" and isinstance(pilot, int):
        fewest = max(fewest, 2 * pilot)
    if not isinstance(size, int | float) or not isinstance(width, int) or size <= 0:
        return None
    whole = max(math.ceil(size), fewest)
    if size == whole:
        return None
    fewer = _with_fields(manifest, "algorithm", promptsPerIteration=max(1, round(width * size / whole)))
    return _with_fields(fewer, "allocation", samplesPerPrompt=whole)


def _budget_remarks(text: str, spec: JobSpec, asked: Fields) -> list[str]:
    if spec.algorithm.prompts_per_iteration == asked["spec"]["algorithm"]["promptsPerIteration"]:
        return []
    return [
        f"{text}: spends the same budget as whole samples, {spec.allocation.samples_per_prompt:g} on each of "
        f"{spec.algorithm.prompts_per_iteration} prompts."
    ]
