"""A job without GPUs on one machine: its peak memory and its disk space. Pure.

The sizes of the libraries are fitted to runs of the examples. Time is not estimated, because CPUs differ too much.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from gvm_api.gpu_time.gpus import GB
from gvm_api.spec import JobSpec
from gvm_checks.plan.fields import Fields, as_advice, with_fields
from gvm_checks.plan.learner import checkpoint_bytes, learner_memory, model_bytes, num_trained, value_bytes_of
from gvm_checks.plan.model_shape import ModelShape
from gvm_runs.figures.cadence import shortest_checkpoint_interval

_SERVER, _LEARNER, _OTHERS = GB, round(0.7 * GB), round(0.3 * GB)
"""Bytes of Python and its libraries: in a server, in a learner process, and in allocator and rewards together."""
_COPY, _LIBRARIES = "learner: copy for a checkpoint", "Python and libraries"
_LAST_RESORT = "train an adapter (model.lora) or a smaller model"
_FEWEST_TOKENS = 512
"""Smaller micro-batches would save little memory, and cost time."""
_CACHE = "VLLM_CPU_KVCACHE_SPACE"
"""The variable with a server's KV cache in GiB. The operator sets it to 1 unless the job does."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Room:
    """Bytes that a machine has."""

    memory: int
    disk: int


@dataclass(frozen=True, kw_only=True, slots=True)
class CpuEstimate:
    """Bytes by part, for all processes together."""

    memory: Mapping[str, int]
    disk: Mapping[str, int]

    @property
    def needs(self) -> Room:
        """Total memory and disk space."""
        return Room(memory=sum(self.memory.values()), disk=sum(self.disk.values()))

    @property
    def least_memory(self) -> int:
        """The bytes that are calculated, without the copy that is only made if there is room for it."""
        return self.needs.memory - self.memory[_LIBRARIES] - self.memory[_COPY]


def estimate_on_cpus(spec: JobSpec, shape: ModelShape, sequence_tokens: int | None = None) -> CpuEstimate:
    """What the job needs if its sequences have a mean of `sequence_tokens`, or else their full length."""
    num_servers, num_learners = spec.rollout.replicas, spec.learner.replicas * spec.learner.processes_per_node
    # What is offloaded stays in the same memory.
    kept = with_fields(spec, {"learner.offload": "none", "learner.offloadActivations": None})
    per_learner = learner_memory(kept, shape)
    tokens = _samples_per_update(spec) * (sequence_tokens or spec.longest_sequence)
    filled = min(1.0, tokens / spec.learner.micro_batch_tokens)
    per_learner = replace(per_learner, activations=round(filled * per_learner.activations))
    cache = {entry.get("name"): entry.get("value") for entry in spec.rollout.env}.get(_CACHE)
    memory = {f"learner: {name}": num_learners * size for name, size in per_learner.parts().items()} | {
        # An adapter's state is small, but the model into which it is merged for a checkpoint is not.
        _COPY: max(12 * num_trained(spec, shape), model_bytes(spec, shape)),
        "servers: weights, old and new": num_servers * 2 * value_bytes_of(spec) * shape.num_parameters,
        "servers: KV cache": num_servers * (int(cache) if cache and cache.isdecimal() else 1) * 2**30,
        _LIBRARIES: num_servers * _SERVER + num_learners * _LEARNER + _OTHERS,
    }
    num_written = math.ceil(spec.algorithm.max_iterations / shortest_checkpoint_interval(spec)) + (spec.sft is not None)
    checkpoints = min(num_written, spec.max_checkpoints) * checkpoint_bytes(spec, shape)
    return CpuEstimate(memory=memory, disk={"checkpoints": checkpoints, "final model": model_bytes(spec, shape)})


def cpu_faults(spec: JobSpec, shape: ModelShape, room: Room, sequence_tokens: int | None = None) -> list[str]:
    """One line for each thing that does not fit, with the fields that help."""
    needs, lines = estimate_on_cpus(spec, shape, sequence_tokens).needs, []
    if needs.memory > room.memory:
        helping = (
            as_advice(fields)
            for fields, _ in leaner_settings(spec, shape)
            if estimate_on_cpus(with_fields(spec, fields), shape, sequence_tokens).needs.memory <= room.memory
        )
        lines.append(
            f"spec.learner: the run needs up to {needs.memory / GB:.1f} GB of memory, but this machine has "
            f"{room.memory / GB:.1f} GB; {next(helping, _LAST_RESORT)}"
        )
    if needs.disk > room.disk:
        lines.append(
            f"spec.storage: the run needs {needs.disk / GB:.1f} GB of disk space, but this folder has "
            f"{room.disk / GB:.1f} GB free; lower storage.keepLast, or use gvm run --run-dir on another disk"
        )
    return lines


def _samples_per_update(spec: JobSpec) -> int:
    num_samples = math.ceil(spec.batch_size)
    num_samples += spec.num_replayed(num_samples=num_samples)
    return math.ceil(num_samples / spec.algorithm.updates_per_iteration)


def leaner_settings(spec: JobSpec, shape: ModelShape) -> Iterator[tuple[Fields, float]]:
    """Settings with the same gradient from the fastest to the smallest, and the share of the memory that each may take.

    Smaller micro-batches cost almost no time on a CPU, so they are used to leave half of the memory to other programs.
    """
    fewest, tokens = max(_FEWEST_TOKENS, spec.longest_sequence), spec.learner.micro_batch_tokens
    while tokens > fewest:
        yield {"learner.microBatchTokens": tokens}, 0.5
        tokens //= 2
    fields: Fields = {"learner.microBatchTokens": fewest}
    yield fields, 1.0
    yield fields | {"learner.zeroStage": 0}, 1.0  # without ZeRO's second copy of the weights
    if shape.details.can_recompute:
        yield fields | {"learner.zeroStage": 0, "learner.gradientCheckpointing": True}, 1.0
