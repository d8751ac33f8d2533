"""Advises numbers of servers and learner processes, from where the latest iterations' time went. Pure.

Used time of the servers is divided among them, and the learner's passes among its processes. Everything else keeps its
duration: the wait for the longest responses, weight syncs and checkpoints.
"""

import itertools
from collections.abc import Iterator
from typing import NamedTuple

from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_cli.records.run import Run
from gvm_runs.figures.stages import seconds_of

_LATEST = 20
_MOST_SLOWER, _LEAST_SAVED = 0.1, 0.1
_MOST_PER_NODE = 8


class Size(NamedTuple):
    """The numbers that can be advised."""

    num_servers: int
    num_nodes: int
    per_node: int


_FIELDS = ("rollout.replicas", "learner.replicas", "learner.processesPerNode")


def advice(run: Run) -> str:
    """The cheapest size that has no more GPUs and is hardly slower. Empty if the run does not allow an estimate."""
    spec, lines = run.job.spec, _comparable_records(run)
    if not lines or spec.rollout.colocate:
        return ""
    now = Size(lines[-1].num_servers or 1, spec.learner.replicas, spec.learner.processes_per_node)
    measured = sum(seconds_of(line, "total") for line in lines)

    def relative(size: Size) -> tuple[float, float, Size]:
        time = sum(seconds_with(line, spec, now, size) for line in lines) / measured
        return time * _num_devices(spec, size) / _num_devices(spec, now), time, size

    cost, time, best = min(
        candidate for candidate in map(relative, _sizes(spec, now)) if candidate[1] <= 1 + _MOST_SLOWER
    )
    if cost > 1 - _LEAST_SAVED:
        return "Other numbers of servers or learner processes are not estimated to save much without slowing the run."
    fields = " and ".join(f"{name}: {new}" for name, old, new in zip(_FIELDS, now, best, strict=True) if new != old)
    unit = "GPU-hours" if spec.rollout.resources.num_gpus and spec.learner.resources.num_gpus else "process-hours"
    return (
        f"With {fields}, an iteration is estimated to take {time:.0%} of the time and {cost:.0%} of the {unit}. "
        "Change the resources to match, and check with gvm plan that the job still fits."
    )


def seconds_with(line: IterationRecord, spec: JobSpec, now: Size, size: Size) -> float:
    """How long an iteration that ran with `now` would take with `size`."""
    total = seconds_of(line, "total")
    sampling = max(1e-9, server_seconds(line))
    used = min(sampling, (1 - (line.unused_rollout or 0.0)) * total)
    training = learner_seconds(line)

    def seconds(size: Size) -> float:
        servers = sampling + used * (now.num_servers / size.num_servers - 1)
        learner = training * now.num_nodes * now.per_node / (size.num_nodes * size.per_node)
        alongside = (
            servers * max(0.0, 1 - seconds_of(line, "evaluate") / sampling) if spec.algorithm.max_staleness else 0.0
        )
        return servers + learner - min(alongside, learner)

    return total + seconds(size) - seconds(now)


def server_seconds(line: IterationRecord) -> float:
    """The time in which an iteration's servers sampled, also alongside the learner and for an evaluation."""
    return (1 - (line.idle_rollout or 0.0)) * seconds_of(line, "total") - seconds_of(line, "sync")


def learner_seconds(line: IterationRecord) -> float:
    """The time of an iteration's passes through the learner's model."""
    return seconds_of(line, "grad_norms") + seconds_of(line, "score") + seconds_of(line, "train")


def steady_records(run: Run) -> list[IterationRecord]:
    """The iterations that sampled one batch and trained on one. With overlap, the first samples more, the last none."""
    algorithm = run.job.spec.algorithm
    last = range(algorithm.max_iterations - algorithm.max_staleness + 1, algorithm.max_iterations + 1)
    left_out = (1, *last) if algorithm.max_staleness else ()
    return [line for line in run.trained if line.iteration not in left_out]


def _comparable_records(run: Run) -> list[IterationRecord]:
    """The latest iterations with today's servers. By then gvm_auto trains on more of its samples than at first."""
    lines = [line for line in steady_records(run) if line.unused_rollout is not None]
    return [
        line for line in lines[-_LATEST:] if line.num_servers == lines[-1].num_servers and seconds_of(line, "total")
    ]


def _sizes(spec: JobSpec, now: Size) -> Iterator[Size]:
    """Up to twice as many of a role. Processes on CPUs may share their cores, so more of them are never advised."""
    more_servers, more_learners = (2 if role.resources.num_gpus else 1 for role in (spec.rollout, spec.learner))
    most_per_node = now.per_node if now.num_nodes > 1 else min(more_learners * now.per_node, _MOST_PER_NODE)
    learners = {(1, number) for number in range(1, max(now.per_node, most_per_node) + 1)}
    if now.num_nodes > 1:  # one node's volume and network may not serve several
        learners |= {(number, now.per_node) for number in range(1, more_learners * now.num_nodes + 1)}
    for servers, learner in itertools.product(range(1, more_servers * now.num_servers + 1), learners):
        if _num_devices(spec, size := Size(servers, *learner)) <= _num_devices(spec, now):
            yield size


def _num_devices(spec: JobSpec, size: Size) -> int:
    return size.num_servers * max(1, spec.rollout.resources.num_gpus) + size.num_nodes * size.per_node
