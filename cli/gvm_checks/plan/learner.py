"""Peak memory of one learner process, by part. Pure.

Follows `gvm_trainer.engine` on DeepSpeed: what is always allocated, plus the larger of two peaks, the backward pass of
a micro-batch and the calculation of gradient norms. `python -m benchmarks.learner_memory` compares it with
measurements.
"""

import math
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace

from gvm_api import resolved
from gvm_api.spec import JobSpec
from gvm_checks.plan.activations import backward_per_token, kept_by_kind
from gvm_checks.plan.layer_details import LayerDetails
from gvm_checks.plan.model_shape import ModelShape

_BUCKET = 200_000_000
"""Number of gradients reduced together: the learner's reduce_bucket_size."""
_MOST_GATHERED = 1_000_000_000
"""Number of parameters that ZeRO 3 keeps complete at the same time: DeepSpeed's stage3_max_live_parameters."""
_HEAD_PARTS, _PART_ELEMENTS = 8, 1 << 28
"""Least number of parts in which the learner computes logits, and the largest number of logits per part."""
PROCESS_MEMORY = 8 * 2**30
"""Bytes of host memory for the libraries, buffers and data of a process with a GPU. An estimate."""


@dataclass(frozen=True, kw_only=True, slots=True)
class LearnerMemory:
    """Bytes on a GPU."""

    weights: int
    gradients: int
    optimiser: int
    """The optimiser's moments, and its float32 copy of the weights."""
    activations: int
    logits: int
    """Logits of one part of a micro-batch, and the gradient of the output matrix."""
    buffers: int
    """Additional memory for reducing gradients or for gradient norms, if the logits leave too little."""
    reference: int
    """The frozen model for algorithm.klCoefficient. With an adapter none is needed, because the adapter is switched off
    instead."""
    teacher: int = 0
    """The weights of algorithm.teacher.path, and its outputs. Its pass ends before the policy's activations exist."""

    @property
    def peak(self) -> int:
        """The sum of all parts."""
        return sum(self.parts().values())

    @property
    def persistent(self) -> int:
        """What is kept between updates, and moves to the host while colocated servers sample."""
        return self.weights + self.optimiser + self.reference + self.teacher

    def parts(self) -> Mapping[str, int]:
        """Bytes by part, in the order of a table."""
        return {name: size for name, size in asdict(self).items() if size}


def value_bytes_of(spec: JobSpec) -> int:
    """Bytes of a weight or an activation, on the device that the job's learner requests."""
    return resolved.value_bytes(spec.model, on_gpu=spec.learner.resources.num_gpus > 0)


def learner_memory(spec: JobSpec, shape: ModelShape) -> LearnerMemory:
    """The memory of one process."""
    learner, size, e = spec.learner, shape.num_parameters, value_bytes_of(spec)
    trained = num_trained(spec, shape)
    stage = resolved.zero_stage(learner, is_bfloat16=e == 2)
    num_ranks = learner.replicas * learner.processes_per_node
    weights = e * _num_resident_parameters(spec, size)
    gradients = 4 * (trained // num_ranks if stage >= 2 else trained)
    if stage == 3 and learner.offload != "none":  # they are added up next to the optimiser
        gradients = 0
    state = 8 * trained if stage == 0 else 12 * trained // num_ranks
    tokens, activations = learner.micro_batch_tokens, _activations(spec, shape)
    matrix = e * shape.vocabulary_parameters if spec.model.lora is None else 0  # an adapter does not change it
    logits = _logits_per_token(shape) * -(-tokens // _head_parts(shape, tokens))
    if learner.gradient_checkpointing and shape.details != LayerDetails():
        # The logits are freed before a layer is recomputed. What it needs beyond an ordinary layer takes their place.
        ordinary = _activations(spec, replace(shape, details=LayerDetails()))
        logits = max(0, logits - (activations - ordinary))
    logits += 3 * matrix
    reduction = 2 * matrix + _reduction(stage, trained)  # its gradient is copied while the last one still exists
    if stage == 1:  # each process copies its share of the summed gradients, when the activations are gone
        reduction += max(0, 4 * (trained // num_ranks + min(trained, _BUCKET)) - activations)
    scoring = _gradient_sum_bytes(spec, shape) - gradients
    return LearnerMemory(
        weights=weights,
        gradients=gradients,
        optimiser=0 if learner.offload != "none" else state,
        activations=activations,
        logits=logits,
        buffers=max(0, max(reduction, scoring) - logits),
        reference=_reference(spec, weights, adapter=e * trained),
        teacher=sum(_teacher(spec, shape, model, e) for model in shape.auxiliary),
    )


def _reference(spec: JobSpec, weights: int, *, adapter: int) -> int:
    """Bytes of the KL reference. With an adapter it uses the policy's frozen weights, except after sft with ZeRO 3."""
    if spec.model.lora is None:
        return weights * (spec.algorithm.kl_coefficient > 0)
    return (weights if spec.learner.zero_stage == 3 else adapter) * spec.saves_reference


def _num_resident_parameters(spec: JobSpec, size: int) -> int:
    """How many of a model's `size` parameters are on one GPU: its share, and those that ZeRO 3 has gathered."""
    learner = spec.learner
    kept = size // (learner.replicas * learner.processes_per_node) if learner.zero_stage == 3 else size
    kept = 0 if learner.offload == "all" else kept
    return kept + (min(size, _MOST_GATHERED) if kept < size else 0)


def offloaded_bytes(spec: JobSpec, shape: ModelShape) -> int:
    """Most bytes that the processes of one pod keep in host memory for offloading and colocation."""
    learner, value_bytes, size = spec.learner, value_bytes_of(spec), 0
    if learner.offload != "none":  # float32 weights, their gradients and two moments
        size += 16 * num_trained(spec, shape) // learner.replicas
    if spec.rollout.colocate:
        size += learner.processes_per_node * learner_memory(spec, shape).persistent
    if learner.offload == "all":
        size += value_bytes * sum(model.num_parameters for model in (shape, *shape.auxiliary)) // learner.replicas
    if learner.offload_activations:
        # torch rounds pinned blocks up to a power of two, and keeps those of smaller micro-batches: as much again.
        block = 1 << (learner.micro_batch_tokens * value_bytes * shape.width - 1).bit_length()
        size += 2 * block * shape.num_layers * learner.processes_per_node
    return size


def host_gibibytes(spec: JobSpec, shape: ModelShape, *, per_process: int = PROCESS_MEMORY) -> int:
    """Host memory for one pod. Its peak is while it loads the model, or copies its state for a checkpoint."""
    learner, weights = spec.learner, value_bytes_of(spec) * shape.num_parameters
    loading = weights * (1 if learner.zero_stage == 3 else learner.processes_per_node)
    saving = weights + 12 * num_trained(spec, shape) // learner.replicas
    peak = max(loading, saving + offloaded_bytes(spec, shape))
    return math.ceil((peak + (learner.processes_per_node + 1) * per_process) / 2**30)  # one more for the rewards


def checkpoint_bytes(spec: JobSpec, shape: ModelShape) -> int:
    """Bytes of a checkpoint: the model or its adapter, the optimiser's moments and float32 weights, any reference."""
    return model_bytes(spec, shape) + (12 + value_bytes_of(spec) * spec.saves_reference) * num_trained(spec, shape)


def model_bytes(spec: JobSpec, shape: ModelShape) -> int:
    """Bytes of the model or its adapter, as it is exported."""
    is_adapter = spec.model.lora is not None and spec.model.lora.export == "adapter"
    return value_bytes_of(spec) * (num_trained(spec, shape) if is_adapter else shape.num_parameters)


def num_trained(spec: JobSpec, shape: ModelShape) -> int:
    """Number of trained parameters: all but those of a vision encoder, or those of the adapter."""
    lora = spec.model.lora
    if lora is None:
        return shape.num_parameters - shape.num_frozen
    return shape.adapter_parameters(lora.rank, lora.target_modules)


def _activations(spec: JobSpec, shape: ModelShape) -> int:
    """Activations of all layers. If they are recomputed, those of one layer and the inputs of all."""
    e, tokens, on_gpu = value_bytes_of(spec), spec.learner.micro_batch_tokens, spec.learner.resources.num_gpus > 0
    longest = spec.dataset.max_prompt_tokens + spec.rollout.max_response_tokens
    kinds = kept_by_kind(shape.in_job(spec), value_bytes=e, length=longest, on_gpu=on_gpu)
    if not spec.learner.gradient_checkpointing:
        return tokens * (sum(count * size for count, size in kinds) + backward_per_token(shape))
    layer = max(size for _, size in kinds) + backward_per_token(shape)
    # If the inputs are offloaded, the embeddings and the current layer's input remain.
    num_inputs = min(2, shape.num_layers) if spec.learner.offload_activations else shape.num_layers
    return tokens * (layer + num_inputs * e * shape.width)


def _head_parts(shape: ModelShape, tokens: int) -> int:
    return max(_HEAD_PARTS, -(-tokens * shape.num_vocab // _PART_ELEMENTS))


def _teacher(spec: JobSpec, shape: ModelShape, teacher: ModelShape, e: int) -> int:
    """The teacher's bytes. With ZeRO 3 each process copies its head, whose parts take three more float32 per logit."""
    tokens = spec.learner.micro_batch_tokens
    weights = _num_resident_parameters(spec, teacher.num_parameters) + teacher.vocabulary_parameters * (
        spec.learner.zero_stage == 3
    )
    return e * (weights + tokens * teacher.width) + 12 * shape.num_vocab * -(-tokens // _head_parts(shape, tokens))


def _logits_per_token(shape: ModelShape) -> int:
    """Logits, their logarithms, probabilities and a product, in float32. With a soft cap its input is kept as well."""
    return (20 if shape.softcaps_logits else 16) * shape.num_vocab


def _reduction(stage: int, size: int) -> int:
    """Buckets in float32. Stage 3 keeps one, and has two copies while it reduces it."""
    if stage == 3:
        return 4 * _BUCKET + 8 * min(size, _BUCKET)
    return 4 * _BUCKET if stage else 0


def _gradient_sum_bytes(spec: JobSpec, shape: ModelShape) -> int:
    """Bytes for four sums of the gradients of head or adapter, with which gvm_paper measures the variance."""
    is_measured = spec.allocation.has_two_stages and spec.allocation.measure_variance
    is_adapter = spec.allocation.grad_norm.parameters == "adapter"
    return 16 * (num_trained(spec, shape) if is_adapter else shape.vocabulary_parameters) if is_measured else 0
