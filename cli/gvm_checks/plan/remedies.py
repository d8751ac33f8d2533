"""Finds the field that makes a job fit, by trying changes on copies of the job. Pure."""

import math
from collections.abc import Iterable, Iterator

from kubernetes.utils.quantity import parse_quantity

from gvm_api.gpu_time.gpus import GB, GPUS
from gvm_api.gpu_time.server_memory import FIXED_CACHE, SHARE_TAKEN, SLEEP_MODE
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.paths import value_at
from gvm_api.spec import JobSpec, LoraSpec
from gvm_api.spec.defaults import ADAPTER_LEARNING_RATE
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.fields import Fields, as_advice, with_entries
from gvm_checks.plan.layout import ONCE, learner_settings
from gvm_checks.plan.learner import host_gibibytes
from gvm_checks.plan.machine import GPUS_PER_NODE
from gvm_checks.plan.model_shape import ModelShape

_IN_TURN: Fields = {"algorithm.maxStaleness": 0}


def faults(planned: Estimate) -> list[str]:
    """One line for each thing that does not fit, with the field that helps. Empty if everything fits."""
    spec, shape = planned.job.spec, planned.shape
    memory, lines = GPUS[planned.gpu].memory / GB, []
    if not planned.learner_fits:
        parts = sorted(planned.learner_parts.items(), key=lambda part: -part[1])[:2]
        most = " and ".join(f"{size / GB:.1f} GB of {name}" for name, size in parts)
        fix = _first_that_helps(planned, _learner_remedies(spec, shape), "learner_fits")
        lines.append(
            f"spec.learner: needs {sum(planned.learner_parts.values()) / GB:.1f} GB on each GPU, including {most}, but "
            f"the {planned.gpu} has {memory:g} GB; {fix}"
        )
    elif not planned.can_overlap:
        fix = _first_that_helps(planned, _overlap_remedies(spec, shape), "can_overlap")
        lines.append(
            f"spec.algorithm.maxStaleness: {spec.algorithm.max_staleness} samples during training, but servers and "
            f"learner have to take turns on the {planned.gpu}; {fix}"
        )
    if more := _host_remedy(planned):
        lines.append(
            f"spec.learner.resources.limits.memory: {spec.learner.resources.limits['memory']} is less than the "
            f"{planned.offloaded / GB:.1f} GB that each pod may offload; {as_advice(more)}"
        )
    split = spec.rollout.tensor_parallel_size
    if not shape.can_be_split(split):
        fitting = max(size for size in range(1, split) if shape.can_be_split(size))
        lines.append(
            f"spec.rollout: {split} GPUs cannot share the {shape.num_heads} attention heads ({shape.num_pairs} of keys "
            f"and values) and an MLP width of {shape.mlp_width}; set rollout.engineArgs.tensor-parallel-size: {fitting}"
        )
    elif not planned.servers_fit and planned.is_shared and not planned.takes_turns:
        lines.append(
            f"spec.rollout.engineArgs.{SLEEP_MODE}: false keeps the servers beside the learner, but both do not fit "
            f"the {planned.gpu} of {memory:g} GB; remove it"
        )
    elif not planned.servers_fit and (cache := spec.rollout.engine_args.get(FIXED_CACHE)):
        fault = "holds no sequence of full length"
        if planned.server.num_sequences:
            fault = f"makes a server need {planned.server.usable / GB:.1f} GB, but the {planned.gpu} has {memory:g} GB"
        lines.append(
            f"spec.rollout.engineArgs.{FIXED_CACHE}: a cache of {cache} {fault}; remove it, so that the cache takes "
            "the memory that is left"
        )
    elif not planned.servers_fit and planned.server.num_sequences:
        share = math.floor(100 * (1 - planned.left_by_learner / GB / memory)) / 100
        lines.append(
            f"spec.rollout: a server takes {planned.server.usable / GB:.1f} of {memory:g} GB, but the learner keeps "
            f"{planned.left_by_learner / GB:.1f} GB; set rollout.engineArgs.gpu-memory-utilization: {share}"
        )
    elif not planned.servers_fit:
        fix = _first_that_helps(planned, _server_remedies(spec, shape), "servers_fit")
        lines.append(
            f"spec.rollout: {planned.server.weights / GB:.1f} GB of weights on each GPU leave no room for one sequence "
            f"of full length on the {planned.gpu} of {memory:g} GB; {fix}"
        )
    return lines


def _learner_remedies(spec: JobSpec, shape: ModelShape) -> list[Fields]:
    """Remedies with the fewest changes come first, then those with offloading, which is slow, and last an adapter."""
    base: Fields = {"model.dtype": "bfloat16"} if spec.model.dtype == "float32" else {}
    as_it_is = {"learner.microBatchTokens": spec.learner.micro_batch_tokens}
    tries = (
        {path: value for path, value in (base | {ONCE: False} | fields | size).items() if _differs(spec, path, value)}
        for fields in learner_settings(spec, shape)
        for size in (as_it_is, {})
    )
    ordered = sorted([base, *tries], key=lambda changes: ("learner.offload" in changes, len(changes)))
    if spec.model.lora is not None:
        return ordered
    rate = max(ADAPTER_LEARNING_RATE, spec.learner.learning_rate)
    adapter: Fields = {"model.lora": {"rank": LoraSpec().rank}, "learner.learningRate": rate}
    return [*ordered, *(changes | adapter for changes in ordered)]


def _overlap_remedies(spec: JobSpec, shape: ModelShape) -> list[Fields]:
    """Changes that make room for overlap, cost little time, and leave the training as it is."""
    costly = {"learner.offload", "model.lora", "model.dtype"}
    return [*(fields for fields in _learner_remedies(spec, shape) if not costly & fields.keys()), _IN_TURN]


def _differs(spec: JobSpec, path: str, value: object) -> bool:
    return (value_at(spec, path) or False) != value


def _host_remedy(planned: Estimate, *, is_new: bool = False) -> Fields:
    """A memory limit for the pod's peak. A job's present settings only get one if the offloaded state cannot fit."""
    spec = planned.job.spec
    limit, needed = spec.learner.resources.limits.get("memory"), host_gibibytes(spec, planned.shape)
    if limit is None or parse_quantity(limit) >= (needed * 2**30 if is_new else planned.offloaded):
        return {}
    # A lower request would let the scheduler choose a node without that memory.
    kinds = ("requests", "limits") if "memory" in spec.learner.resources.requests else ("limits",)
    return {f"learner.resources.{kind}.memory": f"{needed}Gi" for kind in kinds}


def _server_remedies(spec: JobSpec, shape: ModelShape) -> Iterator[Fields]:
    resources = spec.rollout.resources
    if spec.model.dtype == "float32":
        yield {"model.dtype": "bfloat16"}
    if "gpu-memory-utilization" in spec.rollout.engine_args:
        yield {"rollout.engineArgs.gpu-memory-utilization": SHARE_TAKEN}
    for num_gpus in (2, 4, GPUS_PER_NODE):
        if num_gpus > resources.num_gpus and shape.can_be_split(num_gpus):
            name = next(iter(resources.gpu_names), "nvidia.com/gpu")
            yield {"rollout.resources.limits": {**resources.limits, name: num_gpus}}


def _first_that_helps(before: Estimate, tries: Iterable[Fields], wanted: str) -> str:
    manifest = before.job.model_dump(mode="json", by_alias=True, exclude_unset=True)
    for changes in tries:
        try:
            changed = validate_job(manifest | {"spec": with_entries(manifest["spec"], changes)})
        except InvalidJobError:  # the spec does not allow them
            continue
        planned = Estimate(changed, before.shape, before.gpu, before.assumed)
        if getattr(planned, wanted) and (planned.servers_fit or not before.servers_fit):
            return as_advice(changes | (_host_remedy(planned, is_new=True) if wanted == "learner_fits" else {}))
    return "use more GPUs or larger ones; gvm init finds a layout that fits"
