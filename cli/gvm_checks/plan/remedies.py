"""Finds the field that makes a job fit, by trying changes on copies of the job. Pure."""

import math
from collections.abc import Iterator, Mapping
from typing import Any

from kubernetes.utils.quantity import parse_quantity

from gvm_api import resolved
from gvm_api.gpu_time.server_memory import FIXED_CACHE, SHARE_TAKEN
from gvm_api.job_file.recommended import ADAPTER_LEARNING_RATE
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.spec import GVMTrainingJob, LoraSpec
from gvm_checks.plan.estimate import Estimate, estimate
from gvm_checks.plan.gpus import GB, GPUS, GPUS_PER_NODE
from gvm_checks.plan.learner import host_gibibytes
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.workload import Assumptions

Changes = Mapping[str, Any]
"""Values by field, e.g. learner.zeroStage."""


def faults(job: GVMTrainingJob, shape: ModelShape, planned: Estimate, assumed: Assumptions) -> list[str]:
    """One line for each thing that does not fit, with the field that helps. Empty if everything fits."""
    memory, lines = GPUS[planned.gpu].memory / GB, []
    if not planned.learner_fits:
        parts = sorted(planned.learner_parts.items(), key=lambda part: -part[1])[:2]
        most = " and ".join(f"{size / GB:.1f} GB of {name}" for name, size in parts)
        fix = _first_that_helps(job, shape, planned.gpu, assumed, _learner_remedies(job), "learner_fits")
        lines.append(
            f"spec.learner: needs {sum(planned.learner_parts.values()) / GB:.1f} GB on each GPU, including {most}, but "
            f"the {planned.gpu} has {memory:g} GB; {fix}"
        )
    if more := _host_remedy(job, shape, planned):
        lines.append(
            f"spec.learner.resources.limits.memory: {job.spec.learner.resources.limits['memory']} is less than the "
            f"{planned.offloaded / GB:.1f} GB that each pod may offload; {_describe_changes(more)}"
        )
    split = job.spec.rollout.tensor_parallel_size
    if not shape.can_be_split(split):
        fitting = max(size for size in range(1, split) if shape.can_be_split(size))
        lines.append(
            f"spec.rollout: {split} GPUs cannot share the {shape.num_heads} attention heads ({shape.num_pairs} of keys "
            f"and values) and an MLP width of {shape.mlp_width}; set rollout.engineArgs.tensor-parallel-size: {fitting}"
        )
    elif not planned.servers_fit and (cache := job.spec.rollout.engine_args.get(FIXED_CACHE)):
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
        fix = _first_that_helps(job, shape, planned.gpu, assumed, _server_remedies(job, shape), "servers_fit")
        lines.append(
            f"spec.rollout: {planned.server.weights / GB:.1f} GB of weights on each GPU leave no room for one sequence "
            f"of full length on the {planned.gpu} of {memory:g} GB; {fix}"
        )
    return lines


def _learner_remedies(job: GVMTrainingJob) -> Iterator[Changes]:
    """Changes in the order of their cost, free ones first, and an adapter instead of all weights last."""
    learner, spec = job.spec.learner, job.spec
    longest = spec.dataset.max_prompt_tokens + spec.rollout.max_response_tokens
    cheap: dict[str, Any] = {}
    if spec.model.dtype == "float32":
        cheap["model.dtype"] = "bfloat16"
    if learner.reduce_once_per_update:
        cheap["learner.reduceOncePerUpdate"] = False
    if not learner.gradient_checkpointing:
        cheap["learner.gradientCheckpointing"] = True
    if learner.micro_batch_tokens > longest:
        cheap["learner.microBatchTokens"] = longest
    can_shard = learner.zero_stage < 3 and not spec.rollout.colocate
    if can_shard and learner.replicas * learner.processes_per_node > 1:
        cheap["learner.zeroStage"] = 3
    yield from ({field: value} for field, value in cheap.items())
    yield cheap
    sharded = cheap | ({"learner.zeroStage": 3} if can_shard else {})
    more_gpus = [
        sharded | {"learner.processesPerNode": num_gpus, **_gpu_limit(job, "learner", num_gpus)}
        for num_gpus in (2, 4, GPUS_PER_NODE)
        if num_gpus > learner.processes_per_node
    ]
    inputs = {} if learner.offload_activations else {"learner.offloadActivations": True}
    yield from (inputs, cheap | inputs)
    offloaded = {"learner.offload": "optimizer"} if learner.offload == "none" else {}
    yield from (offloaded, cheap | offloaded, sharded | offloaded, sharded | offloaded | inputs)
    yield from more_gpus
    yield from (sharded | {"learner.offload": "all"} | extra for extra in ({}, inputs))
    if spec.model.lora is None:
        adapter: dict[str, Any] = {"model.lora": {"rank": LoraSpec().rank}}
        adapter["learner.learningRate"] = max(ADAPTER_LEARNING_RATE, min(10 * learner.learning_rate, 1e-4))
        yield from (changes | adapter for changes in ({}, cheap, cheap | inputs, *more_gpus))


def _gpu_limit(job: GVMTrainingJob, role: str, num_gpus: int) -> Changes:
    """A role's limits with another number of the GPUs that it already uses."""
    resources = getattr(job.spec, role).resources
    name = next(iter(resources.gpu_names), "nvidia.com/gpu")
    return {f"{role}.resources.limits": {**resources.limits, name: num_gpus}}


def _host_remedy(job: GVMTrainingJob, shape: ModelShape, planned: Estimate, *, is_new: bool = False) -> Changes:
    """A memory limit for the pod's peak. A job's present settings only get one if the offloaded state cannot fit."""
    limit = job.spec.learner.resources.limits.get("memory")
    needed = host_gibibytes(job.spec, shape, value_bytes=resolved.value_bytes(job.spec.model, on_gpu=True))
    if limit is None or parse_quantity(limit) >= (needed * 2**30 if is_new else planned.offloaded):
        return {}
    # A lower request would let the scheduler choose a node without that memory.
    kinds = ("requests", "limits") if "memory" in job.spec.learner.resources.requests else ("limits",)
    return {f"learner.resources.{kind}.memory": f"{needed}Gi" for kind in kinds}


def _server_remedies(job: GVMTrainingJob, shape: ModelShape) -> Iterator[Changes]:
    current_gpus = job.spec.rollout.resources.num_gpus
    if job.spec.model.dtype == "float32":
        yield {"model.dtype": "bfloat16"}
    if "gpu-memory-utilization" in job.spec.rollout.engine_args:
        yield {"rollout.engineArgs.gpu-memory-utilization": SHARE_TAKEN}
    for num_gpus in (2, 4, GPUS_PER_NODE):
        if num_gpus > current_gpus and shape.can_be_split(num_gpus):
            yield _gpu_limit(job, "rollout", num_gpus)
    correction = {} if job.spec.algorithm.importance_cap else {"algorithm.importanceCap": 2}
    yield {"rollout.engineArgs.kv-cache-dtype": "fp8", **correction}  # last, because it changes the samples


def _first_that_helps(
    job: GVMTrainingJob, shape: ModelShape, gpu: str, assumed: Assumptions, tries: Iterator[Changes], wanted: str
) -> str:
    servers_fitted = estimate(job, shape, gpu, assumed).servers_fit
    for changes in tries:
        if (changed := _with_changes(job, changes)) is None:
            continue
        planned = estimate(changed, shape, gpu, assumed)
        if getattr(planned, wanted) and (planned.servers_fit or not servers_fitted):
            memory = _host_remedy(changed, shape, planned, is_new=True) if wanted == "learner_fits" else {}
            return _describe_changes({**changes, **memory})
    return "use a GPU with more memory, or a smaller model"


def _with_changes(job: GVMTrainingJob, changes: Changes) -> GVMTrainingJob | None:
    """The job with other values, or None if the spec does not allow them."""
    manifest = job.model_dump(mode="json", by_alias=True, exclude_unset=True)
    for field, value in changes.items():
        *path, last = field.split(".")
        place = manifest["spec"]
        for part in path:
            place = place.setdefault(part, {})
        place[last] = value
    try:
        return validate_job(manifest)
    except InvalidJobError:
        return None


def _describe_changes(changes: Changes) -> str:
    return "set " + " and ".join(f"{field}: {_format_value(value)}" for field, value in changes.items())


def _format_value(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {element}" for key, element in value.items()) + "}"
    if isinstance(value, float) and value < 1e-3:
        return f"{value:.1e}"  # YAML 1.1 reads 1e-05 as text
    return str(value).lower() if isinstance(value, bool) else str(value)
