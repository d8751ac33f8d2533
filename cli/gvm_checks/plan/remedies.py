"""Finds the field that makes a job fit, by trying changes on copies of the job. Pure."""

import math
from bisect import bisect_left
from collections.abc import Iterable, Iterator

from kubernetes.utils.quantity import parse_quantity

from gvm_api.gpu_time.gpus import GB, GPUS
from gvm_api.gpu_time.server_memory import FIXED_CACHE, SHARE_TAKEN, SLEEP_MODE
from gvm_api.job_file.changes import ON_RESUME, differences
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.paths import value_at
from gvm_api.spec import JobSpec, LoraSpec
from gvm_api.spec.defaults import ADAPTER_LEARNING_RATE
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.fields import Fields, as_advice, with_entries, with_fields
from gvm_checks.plan.layout import ONCE, learner_settings
from gvm_checks.plan.learner import host_gibibytes
from gvm_checks.plan.machine import GPUS_PER_NODE
from gvm_checks.plan.model_shape import ModelShape
from gvm_runs.adjustments import is_adjustable

_IN_TURN: Fields = {"algorithm.maxStaleness": 0}
_MORE_GPUS = "use more GPUs or larger ones"
_LIMIT_STEP = 256
"""Tokens between the limits of a response that are tried."""


def faults(planned: Estimate) -> list[str]:
    """One line for each thing that does not fit, with the field that helps. Empty if everything fits."""
    spec, shape = planned.job.spec, planned.shape
    memory, lines = GPUS[planned.gpu].memory / GB, []
    if not planned.learner_fits:
        parts = sorted(planned.learner_parts.items(), key=lambda part: -part[1])[:2]
        most = " and ".join(f"{size / GB:.1f} GB of {name}" for name, size in parts)
        fix = _advice(planned, _learner_remedies(spec, shape), "learner_fits")
        lines.append(
            f"spec.learner: needs {sum(planned.learner_parts.values()) / GB:.1f} GB on each GPU, including {most}, but "
            f"the {planned.gpu} has {memory:g} GB; {fix}"
        )
    elif not planned.can_overlap:
        fix = _advice(planned, _overlap_remedies(spec, shape), "can_overlap")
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
        fix = _advice(planned, _server_remedies(spec, shape), "servers_fit")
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
    """Changes that make room for overlap and leave the training as it is. Offloading is slower than taking turns."""
    staying: Fields = {f"rollout.engineArgs.{SLEEP_MODE}": False}
    alike = [fields for fields in _learner_remedies(spec, shape) if not {"model.lora", "model.dtype"} & fields.keys()]
    cheap = [fields for fields in alike if "learner.offload" not in fields]
    offloading = [fields for fields in alike if "learner.offload" in fields]
    return [*cheap, _IN_TURN, *offloading, *([staying] if spec.rollout.engine_args.get(SLEEP_MODE) else [])]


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


def _advice(before: Estimate, tries: Iterable[Fields], wanted: str) -> str:
    """The first of the changes that gives the job the `wanted` property of `Estimate`.

    A job does not say whether it continues a run. So if only a new run can make that change, another one follows.
    """
    helpful = ((changes, after) for changes in tries if (after := _tried(before, changes, wanted)))
    first = next(helpful, None)
    if first is None:
        return f"{_MORE_GPUS}; gvm init finds a layout that fits"
    advice = _as_advice(*first, wanted)
    fixed = _fixed_in_a_run(before, *first)
    if not fixed:
        return advice
    possible = (remedy for remedy in helpful if not _fixed_in_a_run(before, *remedy))
    other = next(possible, None) or _longest_limit(before, wanted)
    other_advice = _MORE_GPUS if other is None else _as_advice(*other, wanted)
    return f"{advice}. A resumed run cannot change {' or '.join(fixed)}; for that, {other_advice}"


def _tried(before: Estimate, changes: Fields, wanted: str) -> Estimate | None:
    """The estimate with these changes, or None if they do not help."""
    manifest = before.job.model_dump(mode="json", by_alias=True, exclude_unset=True)
    try:
        changed = validate_job(manifest | {"spec": with_entries(manifest["spec"], changes)})
    except InvalidJobError:  # the spec does not allow them
        return None
    after = Estimate(changed, before.shape, before.gpu, before.assumed)
    harms_servers = before.servers_fit and not after.servers_fit
    return after if getattr(after, wanted) and not harms_servers else None


def _as_advice(changes: Fields, after: Estimate, wanted: str) -> str:
    return as_advice(changes | (_host_remedy(after, is_new=True) if wanted == "learner_fits" else {}))


def _fixed_in_a_run(before: Estimate, changes: Fields, after: Estimate) -> list[str]:
    """The changed fields that a resumed run must keep."""
    found = differences(before.job.spec, after.job.spec)
    fixed = {change.field for change in found if change.affects > ON_RESUME and not is_adjustable(change.field)}
    return [path for path in changes if f"spec.{path}" in fixed]


def _longest_limit(before: Estimate, wanted: str) -> tuple[Fields, Estimate] | None:
    """The highest limit of a response's tokens that helps. A resumed run has often just raised it."""
    spec = before.job.spec
    limits = range(_LIMIT_STEP, spec.rollout.max_response_tokens, _LIMIT_STEP)
    tries = [_with_limit(spec, limit) for limit in reversed(limits)]
    place = bisect_left(tries, True, key=lambda changes: _tried(before, changes, wanted) is not None)
    helpful = ((changes, after) for changes in tries[place:] if (after := _tried(before, changes, wanted)))
    return next(helpful, None)


def _with_limit(spec: JobSpec, limit: int) -> Fields:
    """A lower limit of a response's tokens, with the smallest micro-batch that it allows."""
    changes: Fields = {"rollout.maxResponseTokens": limit}
    longest = with_fields(spec, changes).longest_sequence
    return changes | {"learner.microBatchTokens": longest}
