"""Fits a new job without GPUs to the memory of its machine, by the estimates of `gvm plan`. Pure."""

from collections.abc import Iterator

from gvm_api.spec import JobSpec
from gvm_checks.plan.cpus import estimate_on_cpus
from gvm_checks.plan.model_shape import ModelShape
from gvm_cli.init.layout import with_fields
from gvm_cli.init.machine import Machine
from gvm_cli.init.model import Model
from gvm_cli.init.plan import Fields
from gvm_cli.init.resources import disk_requests

_FEWEST_TOKENS = 512
"""Smaller micro-batches would save little memory, and cost time."""


def sized_for_cpus(spec: JobSpec, shape: ModelShape, model: Model, machine: Machine) -> tuple[Fields, str]:
    """The fields that make the job fit, and a note about its memory. Its gradient stays the same.

    Raises:
        ValueError: the calculated bytes exceed --host-memory. Without that option, the job may be for another machine.
    """
    for fields, share in _candidates(spec, shape):
        planned = estimate_on_cpus(with_fields(spec, fields), shape)
        if planned.needs.memory <= share * machine.node_memory:
            break
    needed, least = (f"{size / 2**30:.1f} GiB" for size in (planned.needs.memory, planned.least_memory))
    note = f"It needs up to {needed} of memory, of {machine.described_memory}."
    if planned.least_memory > machine.node_memory and machine.memory_option:
        raise ValueError(
            f"--host-memory {machine.memory_option}: host memory is the limit, because training on CPUs needs at least "
            f"{least}; use {'' if spec.model.lora else '--lora, '}a smaller model or a larger machine"
        )
    if planned.needs.memory > machine.node_memory:
        note += f" Warning: it may run out, and needs at least {least}. --lora or a smaller model needs less."
    learner, server = disk_requests(spec, shape, model)
    return fields | {"learner.resources.requests": learner, "rollout.resources.requests": server}, note


def _candidates(spec: JobSpec, shape: ModelShape) -> Iterator[tuple[Fields, float]]:
    """Settings from the fastest to the smallest, each with the share of the memory that it may take.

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
