"""Finds the cheapest way to put a job on its GPUs, by the estimates of `gvm plan`. Pure."""

import itertools
import math
from collections.abc import Iterator
from functools import cache
from typing import Any, TypeVar

from pydantic import BaseModel
from pydantic.alias_generators import to_snake

from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_cli.init.machine import Machine
from gvm_cli.init.plan import Fields
from gvm_cli.plan.duration import training
from gvm_cli.plan.estimate import estimate, learner_parts
from gvm_cli.plan.gpus import GPUS, GPUS_PER_NODE
from gvm_cli.plan.learner import PROCESS_MEMORY, checkpoint_bytes, host_gibibytes, learner_memory, model_bytes
from gvm_cli.plan.model_shape import ModelShape
from gvm_cli.plan.workload import default_assumptions, workload

Part = TypeVar("Part", bound=BaseModel)

_VALUE_BYTES = 2
"""New jobs run in bfloat16 on GPUs."""
_MARGIN = 0.15
"""Added to the learner's memory other than weights and optimiser, for fragmentation and errors of the plan."""
_MIN_GAIN = 1.05
"""A less usual setting must be faster by this factor, because the plan cannot resolve smaller differences."""
_MICRO_BATCHES = (16_384, 8192, 4096, 32_768, 65_536)
_ONCE = "learner.reduceOncePerUpdate"
_STATES: tuple[Fields, ...] = (
    {"learner.zeroStage": 2, _ONCE: True},
    {"learner.zeroStage": 2},
    {"learner.zeroStage": 2, _ONCE: True, "learner.offload": "optimizer"},
    {"learner.zeroStage": 2, "learner.offload": "optimizer"},
    {"learner.zeroStage": 3},
    {"learner.zeroStage": 3, "learner.offload": "optimizer"},
    {"learner.zeroStage": 3, "learner.offload": "all"},
)
_ACTIVATIONS: tuple[Fields, ...] = (
    {},
    {"learner.gradientCheckpointing": True},
    {"learner.gradientCheckpointing": True, "learner.offloadActivations": True},
)
_attribute = cache(to_snake)


def cheapest_layout(job: GVMTrainingJob, shape: ModelShape, machine: Machine, *, allows_nccl: bool) -> Fields | None:
    """The fields that give the fewest GPU hours, or None if nothing fits. GPUs that are left over count as paid."""
    assumed, best, least = default_assumptions(job.spec), None, math.inf
    for split in _splits(machine):
        settings = _fastest_learner(_with(job.spec, split), shape, machine)
        if settings is None:
            continue
        with_learner = _with(job.spec, split | settings)
        for servers in _servers(with_learner, shape, machine, allows_nccl=allows_nccl):
            spec = _with(with_learner, servers)
            planned = estimate(job.model_copy(update={"spec": spec}), shape, machine.gpu, assumed)
            unusual = (
                spec.rollout.colocate,
                spec.weight_sync.backend == "nccl",
                spec.learner.offload != "none",
                spec.learner.replicas > 1,
                planned.num_gpus < machine.num_gpus,
            )
            cost = planned.seconds * _MIN_GAIN ** sum(unusual)
            if cost < least and planned.servers_fit and _fits_host(spec, shape, machine):
                best, least = split | settings | servers, cost
    if best is None:
        return None
    spec = _with(job.spec, best)
    learner_gib, server_gib = _host_gibibytes(spec, shape)
    return best | _resources(spec, learner_gib, server_gib) | {"storage.size": f"{_volume_gibibytes(spec, shape)}Gi"}


def unsized_layout(job: GVMTrainingJob, machine: Machine) -> Fields:
    """For a model of unknown size: half of the GPUs for the learner."""
    num_nodes = math.ceil(machine.num_gpus / (2 * GPUS_PER_NODE))
    per_node = math.ceil(machine.num_gpus / 2) // num_nodes
    num_servers = machine.num_gpus - num_nodes * per_node
    fields = _split(num_nodes, per_node, colocate=not num_servers) | {"learner.gradientCheckpointing": True}
    fields |= {"rollout.replicas": max(1, num_servers), "rollout.resources.limits": {"nvidia.com/gpu": 1}}
    return fields | _resources(_with(job.spec, fields), 64 * per_node, 32)


def _splits(machine: Machine) -> Iterator[Fields]:
    """Each size of the learner, on as few nodes as possible."""
    for num_learners in range(1, machine.num_gpus):
        num_nodes = math.ceil(num_learners / GPUS_PER_NODE)
        per_node, remainder = divmod(num_learners, num_nodes)
        if not remainder and per_node <= machine.nodes[num_nodes - 1]:
            yield _split(num_nodes, per_node, colocate=False)
    yield _split(1, machine.nodes[0], colocate=True)


def _split(num_nodes: int, per_node: int, *, colocate: bool) -> Fields:
    return {
        **({"rollout.colocate": True} if colocate else {"algorithm.maxStaleness": 1}),
        **({"learner.replicas": num_nodes, "storage.accessModes": ["ReadWriteMany"]} if num_nodes > 1 else {}),
        "learner.processesPerNode": per_node,
        "learner.resources.limits": {"nvidia.com/gpu": per_node},
    }


def _fastest_learner(base: JobSpec, shape: ModelShape, machine: Machine) -> Fields | None:
    card, assumed, best, least = GPUS[machine.gpu], default_assumptions(base), None, math.inf
    states = [state for state in _STATES if state["learner.zeroStage"] < 3 or not base.rollout.colocate]
    states = [state for state in states if _ONCE not in state or base.learner.resources.num_gpus > 1]
    sizes = dict.fromkeys(max(tokens, base.longest_sequence) for tokens in _MICRO_BATCHES)
    for state, activations, tokens in itertools.product(states, _ACTIVATIONS, sizes):
        fields = {**state, **activations, "learner.microBatchTokens": tokens}
        spec = _with(base, fields)
        memory = learner_memory(spec, shape, value_bytes=_VALUE_BYTES)
        peak = sum(learner_parts(memory, is_shared=spec.rollout.colocate).values())
        if peak + _MARGIN * (peak - memory.persistent) > card.memory:
            continue
        work = workload(spec, shape, assumed, value_bytes=_VALUE_BYTES)
        seconds = training(spec, shape, card, work, assumed).seconds
        if seconds * _MIN_GAIN < least and _fits_host(spec, shape, machine):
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


def _host_gibibytes(spec: JobSpec, shape: ModelShape) -> tuple[int, int]:
    """Of a learner's pod, and of a server, which holds the weights while it loads them or sleeps."""
    server = _VALUE_BYTES * shape.num_parameters + PROCESS_MEMORY * max(1, spec.rollout.resources.num_gpus)
    return host_gibibytes(spec, shape, value_bytes=_VALUE_BYTES), math.ceil(server / 2**30)


def _fits_host(spec: JobSpec, shape: ModelShape, machine: Machine) -> bool:
    """Whether a node has the memory for one of the learner's pods, and for the servers next to it."""
    learner_gib, server_gib = _host_gibibytes(spec, shape)
    free = machine.nodes[0] - (0 if spec.rollout.colocate else spec.learner.processes_per_node)
    num_servers = min(spec.rollout.replicas, free // max(1, spec.rollout.resources.num_gpus))
    return (learner_gib + num_servers * server_gib) * 2**30 <= machine.node_memory


def _resources(spec: JobSpec, learner_gib: int, server_gib: int) -> Fields:
    """Memory is requested as planned, and limited to half as much again."""
    fields: Fields = {}
    for name, role, gib in (("rollout", spec.rollout, server_gib), ("learner", spec.learner, learner_gib)):
        num_gpus = role.resources.num_gpus
        fields[f"{name}.resources.requests"] = {
            "cpu": (2 if spec.rollout.colocate else 4) * num_gpus,
            "memory": f"{gib}Gi",
        }
        fields[f"{name}.resources.limits"] = {
            "cpu": 8 * num_gpus,
            "memory": f"{gib * 3 // 2}Gi",
            **role.resources.limits,
        }
    return fields | {
        "allocator.resources.requests": {"cpu": "500m", "memory": "1Gi"},
        "allocator.resources.limits": {"cpu": 2, "memory": "4Gi"},
    }


def _volume_gibibytes(spec: JobSpec, shape: ModelShape) -> int:
    """The kept checkpoints, one that is being written, the final model, the samples, and a tenth more."""
    size = (spec.storage.keep_last + spec.storage.keep_best + 1) * checkpoint_bytes(
        spec, shape, value_bytes=_VALUE_BYTES
    )
    size += model_bytes(spec, shape, value_bytes=_VALUE_BYTES)
    num_samples = (
        spec.algorithm.max_iterations * spec.algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt
    )
    return 10 * math.ceil(1.1 * (size + 4 * num_samples * spec.longest_sequence) / 2**30 / 10)


def _with(part: Part, fields: Fields) -> Part:
    """A copy with other values. It is not validated, which would take too long for thousands of candidates."""
    changes: dict[str, Any] = {}
    sections: dict[str, Fields] = {}
    for path, value in fields.items():
        name, _, rest = path.partition(".")
        if rest:
            sections.setdefault(_attribute(name), {})[rest] = value
        else:
            changes[_attribute(name)] = value
    changes |= {name: _with(getattr(part, name), inner) for name, inner in sections.items()}
    return part.model_copy(update=changes)
