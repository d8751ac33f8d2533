"""Decides whether a new job fits its machine, and whether its servers and its learner share their GPUs. Pure."""

import itertools
import math
from collections.abc import Iterator
from typing import Literal

from gvm_api.spec import JobSpec
from gvm_cli.init.machine import Machine
from gvm_cli.init.promise.candidate import Activations, Demand, Learner, Offload, Servers
from gvm_cli.init.promise.memory import host_fits, learner_fits, servers_fit
from gvm_cli.init.promise.seconds import iteration_seconds, training_seconds
from gvm_cli.plan.model_shape import ModelShape

Placement = Literal["colocated", "separate"]

_MIN_GAIN = 1.05
"""A later or less usual setting must be faster by this factor."""
_STATES: tuple[tuple[int, Offload], ...] = ((2, "none"), (2, "optimizer"), (3, "none"), (3, "optimizer"), (3, "all"))
_ACTIVATIONS: tuple[Activations, ...] = ("kept", "recomputed", "offloaded")
_MICRO_BATCHES = (16_384, 8192, 4096, 32_768, 65_536)
_ONE_SERVER = Servers(count=1, size=1, uses_nccl=False)


def promised_placement(
    spec: JobSpec, shape: ModelShape, machine: Machine, *, response_tokens: int | None, allows_nccl: bool
) -> Placement | None:
    """The placement of the best layout, or None if none fits.

    Args:
        spec: the job of a recipe, without a layout.
        shape: the model's sizes.
        machine: its GPUs and host memory.
        response_tokens: the mean length of a response. None: half of the limit.
        allows_nccl: whether the weights can be sent by NCCL.
    """
    demand = _demand(spec, shape, machine, response_tokens)
    best: Placement | None = None
    least = math.inf
    for learner in filter(None, (_fastest_learner(demand, *size) for size in _learner_sizes(machine))):
        for servers in _servers(demand, learner, allows_nccl=allows_nccl):
            if not (servers_fit(demand, learner, servers) and host_fits(demand, learner, servers)):
                continue
            num_used = learner.num_gpus + (0 if learner.is_colocated else servers.count * servers.size)
            unusual = (
                learner.is_colocated,
                servers.uses_nccl,
                learner.offload != "none",
                learner.num_nodes > 1,
                num_used < machine.num_gpus,
            )
            cost = iteration_seconds(demand, learner, servers) * _MIN_GAIN ** sum(unusual)
            if cost < least:
                best, least = "colocated" if learner.is_colocated else "separate", cost
    return best


def _demand(spec: JobSpec, shape: ModelShape, machine: Machine, response_tokens: int | None) -> Demand:
    algorithm, lora, limit = spec.algorithm, spec.model.lora, spec.rollout.max_response_tokens
    prompt, response = max(1, spec.dataset.max_prompt_tokens // 2), response_tokens or max(1, limit // 2)
    num_samples = max(1, round(algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt))
    trained_share = 0.5
    if algorithm.fits_baseline:
        trained_share = 1.0
    elif algorithm.name == "grpo":  # groups whose rewards are all equal are dropped
        trained_share = 1.0 if spec.evaluation.metric == "reward" else 0.6
    return Demand(
        shape=shape,
        machine=machine,
        has_adapter=lora is not None,
        num_trained=shape.adapter_parameters(lora.rank) if lora else shape.num_parameters - shape.num_frozen,
        num_samples=num_samples,
        num_updates=algorithm.updates_per_iteration,
        tokens_trained=round(num_samples * trained_share * (prompt + response)),
        prompt_tokens=prompt,
        response_tokens=response,
        response_limit=limit,
        sequence_limit=spec.dataset.max_prompt_tokens + limit,
    )


def _learner_sizes(machine: Machine) -> Iterator[tuple[int, int, bool]]:
    """The learner's nodes, its GPUs on each, and whether the servers share them."""
    for num_gpus in range(1, machine.num_gpus):
        num_nodes = math.ceil(num_gpus / 8)
        per_node, remainder = divmod(num_gpus, num_nodes)
        if not remainder and per_node <= machine.nodes[num_nodes - 1]:
            yield num_nodes, per_node, False
    yield 1, machine.nodes[0], True


def _fastest_learner(demand: Demand, num_nodes: int, per_node: int, is_colocated: bool) -> Learner | None:
    best, least = None, math.inf
    for (zero_stage, offload), activations, tokens in itertools.product(_STATES, _ACTIVATIONS, _MICRO_BATCHES):
        learner = Learner(
            num_nodes=num_nodes,
            per_node=per_node,
            is_colocated=is_colocated,
            zero_stage=zero_stage,
            offload=offload,
            activations=activations,
            micro_batch_tokens=max(tokens, demand.sequence_limit),
        )
        if (is_colocated and zero_stage == 3) or not learner_fits(demand, learner):
            continue
        seconds = training_seconds(demand, learner)
        if seconds * _MIN_GAIN < least and host_fits(demand, learner, _ONE_SERVER):
            best, least = learner, seconds
    return best


def _servers(demand: Demand, learner: Learner, *, allows_nccl: bool) -> Iterator[Servers]:
    free = [size - learner.per_node * (node < learner.num_nodes) for node, size in enumerate(demand.machine.nodes)]
    for size in filter(demand.shape.can_be_split, (1, 2, 4, 8)):
        if learner.is_colocated:
            if learner.per_node % size == 0:
                yield Servers(count=learner.per_node // size, size=size, uses_nccl=False)
        elif count := sum(num_free // size for num_free in free):
            yield Servers(count=count, size=size, uses_nccl=False)
            if allows_nccl:
                yield Servers(count=count, size=size, uses_nccl=True)
