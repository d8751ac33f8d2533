"""Finds the fields that a job sets, but that have no effect together with its other fields.

Fields that only a cluster uses, such as nodeSelector, do not count, because the same file runs there.
"""

import re
from collections.abc import Iterator
from functools import partial
from typing import Any, NamedTuple

from pydantic import BaseModel
from pydantic.alias_generators import to_camel

from gvm_api import resolved
from gvm_api.errors import SpecProblem
from gvm_api.migrations.filled_in import is_filled_in
from gvm_api.spec import JobSpec, PodSpec

_OF_TWO_STAGES = "pilotSamples revisitPilotSamples pilotReuse alpha beta gradNorm measureVariance"
_OF_FIXED_RATES = "prior.accepted prior.rejected discount memory"
_COMPARING = ["exact", "math"]
_OF_TYPES = {"retries": ["http"], "signature": ["python"], "requireOrder": _COMPARING, "ignore": _COMPARING}


class _Unused(NamedTuple):
    section: str
    names: str
    why: str
    fix: str = ""
    """Empty: remove the fields."""


def unused_fields(spec: JobSpec, written: dict[str, Any]) -> list[SpecProblem]:
    """One warning for each group of fields that have no effect for the same reason.

    `written` is the spec as the user wrote it. If all defaults are written out, only other values count as set.
    """
    unreported = set(_set_paths(spec, written, has_defaults=is_filled_in(written)))
    warnings: list[SpecProblem] = []
    for group in (*_allocation(spec), *_algorithm(spec), *_model(spec), *_roles(spec), *_storage(spec)):
        paths = [path for name in group.names.split() if (path := f"{group.section}.{name}") in unreported]
        unreported -= {pending for pending in unreported for path in paths if f"{pending}.".startswith(f"{path}.")}
        if paths:
            fields = ", ".join(re.sub(r"\.(\d+)", r"[\1]", f"spec.{path}") for path in paths)
            verb, them = ("has", "it") if len(paths) == 1 else ("have", "them")
            warnings.append(SpecProblem(fields, f"{verb} no effect {group.why}", group.fix or f"remove {them}"))
    return warnings


def _set_paths(value: Any, written: Any, *, has_defaults: bool) -> Iterator[str]:
    """Paths of the fields in a part of the spec that the user chose, and of the objects that contain one."""
    if isinstance(value, tuple) and isinstance(written, list):
        for index, (item, written_part) in enumerate(zip(value, written, strict=False)):
            yield from (f"{index}.{path}" for path in _set_paths(item, written_part, has_defaults=has_defaults))
    if not isinstance(value, BaseModel) or not isinstance(written, dict):
        return
    for name, field in type(value).model_fields.items():
        part, written_part = getattr(value, name), written.get(str(field.alias))
        if written_part is None:
            continue
        inner = [f"{field.alias}.{path}" for path in _set_paths(part, written_part, has_defaults=has_defaults)]
        is_default = part == field.get_default(call_default_factory=True, validated_data=dict(value))
        if inner or not (isinstance(part, BaseModel) or (has_defaults and is_default)):
            yield from (str(field.alias), *inner)


def _allocation(spec: JobSpec) -> Iterator[_Unused]:
    allocation = spec.allocation
    policy = allocation.policy
    unused = partial(_Unused, "allocation")
    if allocation.is_installed:
        return  # it can read every field
    yield unused("groupSize", f"with policy {policy}, only with a policy of your own")
    if not allocation.selects:
        yield unused("exploration", f"with policy {policy}, only with gvm_auto")
    if allocation.has_two_stages:
        yield from (unused(names, why) for names, why in _paper(spec))
        return
    if allocation.is_uniform:
        needs_cap = allocation.samples_per_prompt > type(allocation).model_fields["max_samples"].default
        yield unused(
            "minSamples" if needs_cap else "minSamples maxSamples", "with policy uniform, whose sizes are fixed"
        )
        if not spec.algorithm.fits_baseline:  # which starts from the predicted rates
            yield unused("prior", "with policy uniform, which uses no acceptance rates")
    yield unused(f"{_OF_TWO_STAGES} {_OF_FIXED_RATES}", f"with policy {policy}, only with gvm_paper")


def _paper(spec: JobSpec) -> Iterator[tuple[str, str]]:
    allocation = spec.allocation
    if allocation.parity == "reference":
        yield (
            "revisitPilotSamples minSamples maxSamples prior discount memory gradNorm.source "
            "gradNorm.smoothing" + ("" if allocation.pilot_reuse == "discard" else " pilotReuse"),
            "with parity reference, which plans from this iteration's pilot alone, as the paper's code does",
        )
    if allocation.pilot_samples == allocation.revisit_pilot_samples == 0:
        yield "pilotReuse", "without pilot samples"
    if allocation.alpha == 0:
        yield "beta", "with alpha 0"
    if allocation.prior.source == "predicted":
        yield "prior.source", "with policy gvm_paper, which predicts no acceptance rates"


def _algorithm(spec: JobSpec) -> Iterator[_Unused]:
    algorithm = spec.algorithm
    name = "grpo" if algorithm.teacher or "loss" in algorithm.own_functions else algorithm.name  # as far as it clips
    if not algorithm.trains_on_reward:
        yield _Unused("algorithm", "name advantage", "with rewardWeight 0")
    if algorithm.teacher is not None:
        source_field, unused = ("url", "revision") if algorithm.teacher.url else ("path", "model")
        yield _Unused("algorithm.teacher", unused, f"next to {source_field}")
    if "loss" in algorithm.own_functions:
        yield _Unused("algorithm", "dualClip", "with a loss of your own")
    if algorithm.loss == "cispo":
        yield _Unused("algorithm", "clipLow clipHigh dualClip", "with loss cispo", "its only bound is cispoCap")
    else:
        yield _Unused("algorithm", "cispoCap", f"with loss {algorithm.loss}, only with cispo")
    if algorithm.loss in ("gspo", "dppo"):
        yield _Unused("algorithm", "dualClip", f"with loss {algorithm.loss}, which has no second bound")
    if algorithm.weighting != algorithm.weights:
        yield _Unused("algorithm", "weights", f"with loss gspo, which reads it as {algorithm.weighting}")
    if name == "raft":
        yield _Unused("algorithm", "clipLow clipHigh dualClip", "with raft, which does not clip", "use name: raftpp")
    if name == "raftpp":
        yield _Unused("algorithm", "clipLow dualClip", "with raftpp, which has no negative advantages")
    if name == "raft" and not algorithm.importance_cap:
        yield _Unused("algorithm", "oldLogprobs", "with raft and importanceCap 0, which use no importance ratio")
    if name != "raft" and algorithm.old_logprobs == "rollout" and algorithm.importance_cap:
        why = (
            f"with oldLogprobs rollout, because the clipped ratio of {algorithm.name} already corrects for the servers"
        )
        yield _Unused("algorithm", "importanceCap", why, "remove it, or set oldLogprobs: learner")
    if all(part.is_built_in for part in spec.reward.resolved_parts) and 0 < (spec.reward.accept_threshold or 1) < 1:
        yield _Unused("reward", "acceptThreshold", f"with type {spec.reward.type}, whose rewards are 0 or 1")
    judges = {"reward": spec.reward} | {f"reward.parts.{at}": part for at, part in enumerate(spec.reward.parts)}
    for section, judge in judges.items():
        for field, types in _OF_TYPES.items():
            if judge.type not in types or (field == "ignore" and judge is spec.reward and spec.reward.parts):
                yield _Unused(section, field, f"unless it is next to type {' or '.join(types)}")
    if not spec.replays:
        yield _Unused("algorithm", "replay.maxAge", "without replay", "set replay.responsesPerIteration above 0")
    if not spec.evaluation.datasets:
        no_set = ("without an evaluation set", "add one to evaluation.datasets")
        yield _Unused("evaluation", "everyIterations", *no_set)
        yield _Unused("evaluation", "beforeTraining", *no_set)
        yield _Unused("storage", "keepBest" if spec.storage.keep_best and not spec.sft else "", *no_set)
    for index, data in enumerate(spec.evaluation.datasets):
        if data.temperature == 0:
            section = f"evaluation.datasets.{index}"
            yield _Unused(section, "topP topK", "at temperature 0", "set a temperature above 0")


def _model(spec: JobSpec) -> Iterator[_Unused]:
    if spec.environment is None:
        yield _Unused("model", "responseTemplate", "without an environment, whose tool calls it reads")
    elif spec.environment.agent is None:
        yield _Unused("environment", "models", "without an agent, whose requests name them")
    if spec.model.path.startswith(("/", ".", "~")) or spec.model.path.count("/") > 1:
        yield _Unused("model", "revision", "for a directory, only for a hub ID")
    if not spec.dataset.use_chat_template:
        yield _Unused("model", "chatTemplate chatTemplateKwargs", "on training with dataset.useChatTemplate false")
    sets = {f"evaluation.datasets.{index}": data for index, data in enumerate(spec.evaluation.datasets)}
    for section, data in {"dataset": spec.dataset, **sets}.items():
        if data.is_single_file:
            yield _Unused(section, "config", "for a single file")


def _unused_with_colocate(rollout: PodSpec, learner: PodSpec) -> Iterator[_Unused]:
    why = "with colocate, because in a cluster the servers run in the learner's pod"
    merged = ("resources", "env", "env_from", "volumes", "volume_mounts")
    differing = [name for name in PodSpec.model_fields if getattr(rollout, name) != getattr(learner, name)]
    yield _Unused(
        "rollout", " ".join(to_camel(name) for name in differing if name not in merged), why, "set that in spec.learner"
    )
    for name, key in (("volumes", "name"), ("volume_mounts", "mountPath")):
        learner_entries = {entry[key]: entry for entry in getattr(learner, name)}
        for entry in getattr(rollout, name):
            if learner_entries.get(entry[key], entry) != entry:
                clash = f"for {entry[key]} {why}, which has its own"
                yield _Unused("rollout", to_camel(name), clash, f"choose another {key}")


def _roles(spec: JobSpec) -> Iterator[_Unused]:
    if spec.rollout.colocate:
        yield from _unused_with_colocate(spec.rollout, spec.learner)
    if "gradient_clipping" in spec.learner.deepspeed:
        yield _Unused("learner", "maxGradNorm", "next to deepspeed.gradient_clipping", "remove one of them")
    zero = spec.learner.deepspeed.get("zero_optimization")
    is_bfloat16 = resolved.dtype(spec.model, on_gpu=spec.learner.resources.num_gpus > 0) == "bfloat16"
    stage = resolved.zero_stage(spec.learner, is_bfloat16=is_bfloat16)
    if isinstance(zero, dict) and zero.get("stage", spec.learner.zero_stage) != spec.learner.zero_stage:
        yield _Unused("learner", "zeroStage", "next to deepspeed.zero_optimization.stage", "remove that")
    elif stage > max(1, spec.learner.zero_stage):
        yield _Unused("learner", "zeroStage", "below 2 in bfloat16, where stage 2 is used", "write zeroStage: 2")
    if spec.learner.reduce_once_per_update and stage > 1:
        yield _Unused("learner", "reduceOncePerUpdate", "with zeroStage 3, or with a single process")
    if spec.learner.warmup_steps >= spec.algorithm.max_iterations * spec.algorithm.updates_per_iteration > 0:
        yield _Unused("learner", "learningRateSchedule", "because the run ends during the warm-up", "lower warmupSteps")


def _storage(spec: JobSpec) -> Iterator[_Unused]:
    if spec.weight_sync.backend != "http":
        yield _Unused("weightSync", "medium", f"with backend {spec.weight_sync.backend}, only with http")
    claim_fields = "size storageClassName claimRetentionPolicy"
    if spec.storage.volume:
        yield _Unused("storage", f"{claim_fields} accessModes", "next to volume, which needs no claim")
    if spec.storage.existing_claim is not None:
        yield _Unused("storage", claim_fields, "next to existingClaim, which is used as it is")
