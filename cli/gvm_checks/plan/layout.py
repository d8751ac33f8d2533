"""Finds the cheapest way to put a job on its GPUs. Pure."""

import itertools
import math
from collections.abc import Iterator

from gvm_api.gpu_time.gpus import GPUS
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_checks.plan.duration import training
from gvm_checks.plan.estimate import Estimate, learner_parts
from gvm_checks.plan.fields import Fields, with_fields
from gvm_checks.plan.learner import learner_memory
from gvm_checks.plan.machine import GPUS_PER_NODE, Machine
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.resources import pod_gibibytes, resources
from gvm_checks.plan.servers import margin, server_beside_learner
from gvm_checks.plan.workload import Assumptions, workload

_MIN_GAIN = 1.05
"""A less usual setting must be faster by this factor, because the plan cannot resolve smaller differences."""
_LEAD, _LEAD_GAIN = 2, 1.15
"""The maxStaleness for a fleet, and how much faster it must be, because its samples are older."""
_MICRO_BATCHES = (16_384, 8192, 4096, 32_768, 65_536)
_ONE_GPU = {"nvidia.com/gpu": 1}
ONCE = "learner.reduceOncePerUpdate"
_STATES: tuple[Fields, ...] = (
    {"learner.zeroStage": 2, ONCE: True},
    {"learner.zeroStage": 2},
    {"learner.zeroStage": 2, ONCE: True, "learner.offload": "optimizer"},
    {"learner.zeroStage": 2, "learner.offload": "optimizer"},
    {"learner.zeroStage": 3},
    {"learner.zeroStage": 3, "learner.offload": "optimizer"},
    {"learner.zeroStage": 3, "learner.offload": "all"},
)
_ACTIVATIONS: tuple[Fields, ...] = (
    {"learner.gradientCheckpointing": False},
    {"learner.gradientCheckpointing": True},
    {"learner.gradientCheckpointing": True, "learner.offloadActivations": True},
)


def cheapest_layout(
    job: GVMTrainingJob, shape: ModelShape, machine: Machine, assumed: Assumptions, *, allows_nccl: bool
) -> Fields | None:
    """The fields that give the fewest GPU hours, or None if nothing fits. GPUs that are left over count as paid."""
    best, least = None, math.inf
    # A layout must not win because it can afford fewer evaluations.
    base = with_fields(job.spec, {"evaluation.everyIterations": job.spec.evaluation.every_iterations or 10})
    for split, stays in _splits(machine):
        settings = _fastest_learner(with_fields(base, split), shape, machine, assumed, stays=stays)
        if settings is None:
            continue
        with_learner = with_fields(base, split | settings)
        for servers in _with_leads(with_learner, _servers(with_learner, shape, machine, allows_nccl=allows_nccl)):
            spec = with_fields(with_learner, servers)
            planned = Estimate(job.model_copy(update={"spec": spec}), shape, machine.gpu, assumed)
            unusual = (
                spec.rollout.colocate,
                spec.weight_sync.backend == "nccl",
                spec.learner.offload != "none",
                spec.learner.replicas > 1,
                planned.num_gpus < machine.num_gpus,
            )
            cost = planned.run_seconds * _MIN_GAIN ** sum(unusual) * (_LEAD_GAIN if planned.has_lead else 1)
            if cost < least and planned.servers_fit and _fits_host(spec, shape, machine):
                best, least = split | settings | servers, cost
    return best


def unsized_layout(job: GVMTrainingJob, machine: Machine) -> Fields:
    """For a model of unknown size: half of the GPUs for the learner."""
    num_nodes = math.ceil(machine.num_gpus / (2 * GPUS_PER_NODE))
    per_node = math.ceil(machine.num_gpus / 2) // num_nodes
    num_servers = machine.num_gpus - num_nodes * per_node
    fields = _split(num_nodes, per_node, colocate=not num_servers)
    fields |= {"rollout.replicas": max(1, num_servers), "rollout.resources.limits": _ONE_GPU}
    learner_gib, server_gib = 64 * per_node, 32
    node_gib = learner_gib + server_gib * max(1, min(num_servers, machine.nodes[0] - per_node))
    share = min(1, (machine.host_memory / 2**30 - 1) / node_gib) if machine.host_memory else 1  # 1 GiB: the allocator
    requested = max(1, int(share * learner_gib)), max(1, int(share * server_gib))
    return fields | resources(with_fields(job.spec, fields), requested, usual=(learner_gib, server_gib))


def _splits(machine: Machine) -> Iterator[tuple[Fields, bool]]:
    """Each size of the learner, on as few nodes as possible, and whether it must leave room for a server."""
    for num_learners in range(1, machine.num_gpus):
        num_nodes = math.ceil(num_learners / GPUS_PER_NODE)
        per_node, remainder = divmod(num_learners, num_nodes)
        if not remainder and per_node <= machine.nodes[num_nodes - 1]:
            yield _split(num_nodes, per_node, colocate=False), False
    for stays in (True, False):
        yield _split(1, machine.nodes[0], colocate=True), stays


def _split(num_nodes: int, per_node: int, *, colocate: bool) -> Fields:
    return {
        "rollout.colocate": colocate,
        "algorithm.maxStaleness": int(not colocate),
        "learner.replicas": num_nodes,
        "learner.processesPerNode": per_node,
        "learner.resources.limits": {"nvidia.com/gpu": per_node},
    }


def learner_settings(base: JobSpec, shape: ModelShape) -> Iterator[Fields]:
    """The ways of trading a learner's speed for memory, the usual ones first."""
    states = [state for state in _STATES if state["learner.zeroStage"] < 3 or not base.rollout.colocate]
    if base.learner.processes_per_node == 1:
        states = [state for state in states if ONCE not in state]
    micro_batches = [min(_MICRO_BATCHES)] if shape.has_unknown_layers else _MICRO_BATCHES
    sizes = dict.fromkeys(max(tokens, base.longest_sequence) for tokens in micro_batches)
    ways = _ACTIVATIONS if shape.details.can_recompute else _ACTIVATIONS[:1]
    for state, activations, tokens in itertools.product(states, ways[1:] if shape.needs_checkpointing else ways, sizes):
        yield {**state, **activations, "learner.microBatchTokens": tokens}


def _fastest_learner(
    base: JobSpec, shape: ModelShape, machine: Machine, assumed: Assumptions, *, stays: bool = False
) -> Fields | None:
    card, best, least = GPUS[machine.gpu], None, math.inf
    for fields in learner_settings(base, shape):
        spec = with_fields(base, fields)
        memory = learner_memory(spec, shape)
        peak = sum(learner_parts(memory, takes_turns=spec.rollout.colocate).values())
        if peak + margin(peak, memory) > card.memory:
            continue
        seconds = training(spec, shape, card, workload(spec, shape, assumed), assumed).seconds
        if seconds * _MIN_GAIN >= least or not _fits_host(spec, shape, machine):
            continue
        servers = {"rollout.replicas": spec.learner.processes_per_node, "rollout.resources.limits": _ONE_GPU}
        if not stays or server_beside_learner(with_fields(spec, servers), shape, card):
            best, least = fields, seconds
    return best


def _servers(spec: JobSpec, shape: ModelShape, machine: Machine, *, allows_nccl: bool) -> Iterator[Fields]:
    """Servers of each size on the GPUs that the learner leaves or shares. The backend filesystem is never faster."""
    learner, colocate = spec.learner, spec.rollout.colocate
    free = [size - learner.processes_per_node * (node < learner.replicas) for node, size in enumerate(machine.nodes)]
    for size in filter(shape.can_be_split, (1, 2, 4, GPUS_PER_NODE)):
        num_servers = learner.processes_per_node // size if colocate else sum(count // size for count in free)
        if not num_servers or (colocate and learner.processes_per_node % size):
            continue
        fields: Fields = {"rollout.replicas": num_servers, "rollout.resources.limits": {"nvidia.com/gpu": size}}
        yield fields
        if allows_nccl and not colocate:
            yield fields | {"weightSync.backend": "nccl"}


def _with_leads(spec: JobSpec, layouts: Iterator[Fields]) -> Iterator[Fields]:
    """Each layout of the servers, and the same with a lead if they can load weights in mid-response."""
    for fields in layouts:
        yield fields
        if not spec.rollout.colocate and "weightSync.backend" not in fields:
            yield fields | {"algorithm.maxStaleness": _LEAD}


def node_gibibytes(spec: JobSpec, shape: ModelShape, machine: Machine) -> int:
    """Host memory of the fullest node: one with a pod of the learner and servers next to it, or with servers only."""
    learner_gib, server_gib = pod_gibibytes(spec, shape, per_process=machine.process_memory)

    def of_servers(num_gpus: int) -> int:
        return server_gib * min(spec.rollout.replicas, num_gpus // max(1, spec.rollout.resources.num_gpus))

    free = machine.nodes[0] - (0 if spec.rollout.colocate else spec.learner.processes_per_node)
    others = [] if spec.rollout.colocate else machine.nodes[spec.learner.replicas :]
    return max([learner_gib + of_servers(free), *map(of_servers, others)])


def _fits_host(spec: JobSpec, shape: ModelShape, machine: Machine) -> bool:
    return node_gibibytes(spec, shape, machine) * 2**30 <= machine.node_memory
