"""Translates jobs that only release 0.1.0 accepted into today's spelling.

A job that release 0.2.0 accepts has that release's meaning. The CRD admits the same jobs, and `recorded` keeps the
meaning of runs that have started.
"""

import copy
from collections.abc import Iterator
from typing import Any

from pydantic import BaseModel, ValidationError

from gvm_api.errors import SpecWarning
from gvm_api.spec import AlgorithmSpec, AllocationSpec, ModelSpec, PriorSpec
from gvm_api.spec.running import MAX_SECONDS

Manifest = dict[str, Any]

DEADLINES = ("activeDeadlineSeconds", "startupDeadlineSeconds", "ttlSecondsAfterFinished")
ALGORITHMS_OF_0_1 = ("raft", "raftpp", "grpo")
_METHOD_OF_0_1: dict[str, tuple[type[BaseModel], str]] = {
    "model": (ModelSpec, "path revision dtype trustRemoteCode chatTemplate"),
    "algorithm": (
        AlgorithmSpec,
        "name maxIterations promptsPerIteration updatesPerIteration weights clipLow clipHigh dualClip klCoefficient "
        "oldLogprobs seed",
    ),
    "allocation": (
        AllocationSpec,
        "policy samplesPerPrompt pilotSamples revisitPilotSamples pilotReuse minSamples maxSamples alpha beta prior "
        "discount gradNorm measureVariance parity",
    ),
    "allocation.prior": (PriorSpec, "accepted rejected"),
}
"""The sections that choose the training method, with the fields that they had in 0.1.0."""

LATER_FIELDS: dict[str, Any] = {
    f"{section}.{field.alias}": (
        field.default.model_dump(mode="json", exclude_none=True)
        if isinstance(field.default, BaseModel)
        else field.default
    )
    for section, (model, names) in _METHOD_OF_0_1.items()
    for field in model.model_fields.values()
    if field.alias not in names.split()
}
"""The fields that those sections have gained since, with their defaults. A job with one of them is not from 0.1.0."""


def translate_manifest(manifest: Manifest) -> tuple[Manifest, list[str]]:
    """The job in today's spelling, and a warning for each change that affects how it trains."""
    manifest = copy.deepcopy(manifest)
    spec = _section(manifest, "spec")
    _translate_run_policy(spec)
    _translate_access_modes(spec)
    warnings = list(_ignored_options(spec))
    if _may_be_of_0_1(manifest):
        warnings += _two_stages(spec)
    return manifest, warnings


def _section(value: Any, path: str) -> Manifest:
    """The object at a path. Anything else is left to validation, and counts as empty here."""
    for name in path.split("."):
        value = value.get(name) if isinstance(value, dict) else None
    return value if isinstance(value, dict) else {}


def _number(section: Manifest, name: str, default: float) -> float:
    value = section.get(name)
    return value if isinstance(value, int | float) else default


def _may_be_of_0_1(manifest: Manifest) -> bool:
    """Whether the job's method uses nothing that came later, apart from defaults that the API server has filled in."""
    spec, is_stored = _section(manifest, "spec"), "uid" in _section(manifest, "metadata")
    for path, default in LATER_FIELDS.items():
        section, _, name = path.rpartition(".")
        if _section(spec, section).get(name) not in (None, default if is_stored else None):
            return False
    allocation = _section(spec, "allocation")
    return (
        _section(spec, "algorithm").get("name", "raftpp") in ALGORITHMS_OF_0_1
        and allocation.get("policy", "gvm") in ("gvm", "uniform")
        and _number(allocation, "samplesPerPrompt", 8) % 1 == 0
    )


def _translate_run_policy(spec: Manifest) -> None:
    policy = _section(spec, "runPolicy")
    if isinstance(policy.get("suspend"), bool) and policy.pop("suspend"):
        spec["suspend"] = True
    for name in DEADLINES:
        if isinstance(policy.get(name), int):
            policy[name] = min(policy[name], MAX_SECONDS)


def _translate_access_modes(spec: Manifest) -> None:
    """Several of the job's pods mount the volume, which ReadWriteOncePod would forbid."""
    storage = _section(spec, "storage")
    modes = storage.get("accessModes")
    if not isinstance(modes, list) or not all(isinstance(mode, str) for mode in modes):
        return
    if "ReadWriteOncePod" in modes or len(modes) == 3:
        shared = ("ReadWriteOnce" if mode == "ReadWriteOncePod" else mode for mode in modes)
        storage["accessModes"] = list(dict.fromkeys(shared))


def _ignored_options(spec: Manifest) -> Iterator[str]:
    optimiser = "learningRate, learningRateSchedule, warmupSteps, weightDecay or adamBetas"
    for section, name, instead in (
        ("learner.deepspeed", "optimizer", optimiser),
        ("learner.deepspeed", "scheduler", optimiser),
        ("rollout.engineArgs", "enable-lora", "model.lora.serving"),
    ):
        if name in (options := _section(spec, section)):
            del options[name]
            yield SpecWarning(f"spec.{section}.{name}", "has no effect", f"remove it, and use {instead} instead")


def _two_stages(spec: Manifest) -> Iterator[str]:
    """In 0.1.0, policy gvm was today's gvm_paper. A job that only works with that meaning gets it."""
    allocation, algorithm = _section(spec, "allocation"), _section(spec, "algorithm")
    signs = {
        "allocation.parity reference": allocation.get("parity") == "reference",
        "algorithm.weights token_mean": algorithm.get("weights") == "token_mean",
        "allocation.pilotReuse fixed": _has_groups_of_one(spec),
        "allocation.maxSamples below 4": algorithm.get("name") == "grpo" and _number(allocation, "maxSamples", 64) < 4,
    }
    sign = next((sign for sign, is_present in signs.items() if is_present), None)
    if sign is None or allocation.get("policy") != "gvm" or spec.get("allocation", {}) not in (allocation, None):
        return
    changes = {"policy": "gvm_paper", "schedule": "two_stage"}
    if _has_groups_of_one(spec):
        changes |= _without_groups_of_one(allocation)
    try:
        AllocationSpec.model_validate(allocation | changes)
    except ValidationError:
        return  # 0.1.0 refused it too, so the error should be about the job as it is written
    spec["allocation"] = allocation | changes
    yield SpecWarning(
        "spec.allocation.policy",
        f"gvm with {sign} is read as in release 0.1.0, as the two-stage policy with "
        f"{allocation.get('samplesPerPrompt', 8)} samples per prompt",
        "in spec.allocation write " + ", ".join(f"{name}: {value}" for name, value in changes.items()),
    )


def _has_groups_of_one(spec: Manifest) -> bool:
    """Whether grpo may get a second stage of one sample, which has nothing to be compared with and teaches nothing."""
    allocation = _section(spec, "allocation")
    return (
        _section(spec, "algorithm").get("name") == "grpo"
        and allocation.get("policy", "gvm") == "gvm"
        and allocation.get("pilotReuse") == "fixed"
        and allocation.get("parity") != "reference"
        and _number(allocation, "minSamples", 1) < 2
    )


def _without_groups_of_one(allocation: Manifest) -> Manifest:
    """Two samples in the second stage if the budget allows them, or else an unbiased use of the pilot."""
    pilot = max(_number(allocation, "pilotSamples", 4), _number(allocation, "revisitPilotSamples", 0))
    return {"minSamples": 2} if pilot + 2 <= _number(allocation, "samplesPerPrompt", 8) else {"pilotReuse": "auto"}
