"""What a new job requests besides GPUs: host memory, CPUs, the node's disk, its volume, and time to stop."""

import math
from dataclasses import replace

from gvm_api.gpu_time.gpus import GPUS
from gvm_api.grace_period import DEFAULT_GRACE_SECONDS, GRACE_KEY, MIN_STOP_SECONDS
from gvm_api.spec import JobSpec
from gvm_checks.plan.duration import training
from gvm_checks.plan.fields import Fields
from gvm_checks.plan.learner import PROCESS_MEMORY, checkpoint_bytes, host_gibibytes, model_bytes, value_bytes_of
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.workload import Assumptions, default_assumptions, synced_bytes, workload
from gvm_host import hub_cache

_CACHES = 2 * 2**30
"""Bytes of disk for a pod's compiled kernels, logs and data set. An estimate."""
DISK = "ephemeral-storage"


def pod_gibibytes(spec: JobSpec, shape: ModelShape, *, per_process: int) -> tuple[int, int]:
    """Host memory of a learner's pod, and of a server, which holds the weights while it loads them or sleeps."""
    server = value_bytes_of(spec) * shape.num_parameters + per_process * max(1, spec.rollout.resources.num_gpus)
    return host_gibibytes(spec, shape, per_process=per_process), math.ceil(server / 2**30)


def disk_bytes(spec: JobSpec, shape: ModelShape, *, downloaded: int) -> tuple[int, int]:
    """Bytes of weights on the node's disk for a learner's pod, and for a server.

    Each pod downloads the model. With weight sync by http, the learner keeps the last weights for restarting servers
    while it writes the next, and a server fetches them before it loads them. Colocated servers use the learner's files.
    """
    is_staged = spec.weight_sync.backend == "http" and spec.weight_sync.medium == "Disk"
    sent = synced_bytes(spec, shape) if is_staged else 0
    return downloaded + 2 * sent, 0 if spec.rollout.colocate else downloaded + sent


def disk_requests(spec: JobSpec, shape: ModelShape, *, downloaded: int) -> tuple[Fields, Fields]:
    """The requests of a learner's pod and of a server. Without them, Kubernetes may choose a node that evicts them."""
    learner, server = (math.ceil((size + _CACHES) / 2**30) for size in disk_bytes(spec, shape, downloaded=downloaded))
    return {DISK: f"{learner}Gi"}, {DISK: f"{server}Gi"}


def sized_resources(spec: JobSpec, shape: ModelShape, *, downloaded: int, per_process: int) -> Fields:
    """The resources and the volume of a job on GPUs. Limits always leave the processes their usual memory."""
    requested = pod_gibibytes(spec, shape, per_process=per_process)
    fields = resources(spec, requested, usual=pod_gibibytes(spec, shape, per_process=PROCESS_MEMORY))
    for role, disk in zip(("learner", "rollout"), disk_requests(spec, shape, downloaded=downloaded), strict=True):
        fields[f"{role}.resources.requests"] |= disk
    return fields | {"storage.size": f"{_volume_gibibytes(spec, shape, downloaded)}Gi"}


def resources(spec: JobSpec, requested: tuple[int, int], *, usual: tuple[int, int]) -> Fields:
    """Requests and limits, from the GiB of a learner's pod and of a server. The limit is 1.5 times the usual memory."""
    fields: Fields = {}
    for name, gib, usual_gib in zip(("learner", "rollout"), requested, usual, strict=True):
        stated = getattr(spec, name).resources
        num_cpus = (2 if spec.rollout.colocate else 4) * stated.num_gpus
        limits = {"cpu": 8 * stated.num_gpus, "memory": f"{usual_gib * 3 // 2}Gi"}
        fields[f"{name}.resources.requests"] = {"cpu": num_cpus, "memory": f"{gib}Gi"}
        fields[f"{name}.resources.limits"] = limits | stated.limits
    return fields | {
        "allocator.resources.requests": {"cpu": "500m", "memory": "1Gi"},
        "allocator.resources.limits": {"cpu": 2, "memory": "4Gi"},
    }


def _volume_gibibytes(spec: JobSpec, shape: ModelShape, downloaded: int) -> int:
    """The download, the kept checkpoints and one being written, the final model, the samples, and a tenth more."""
    size = spec.max_checkpoints * checkpoint_bytes(spec, shape) + model_bytes(spec, shape)
    size = max(size + downloaded, hub_cache.ROOM * downloaded)
    num_samples = spec.algorithm.max_iterations * spec.batch_size
    return 10 * math.ceil(1.1 * (size + 4 * num_samples * spec.longest_sequence) / 2**30 / 10)


def grace_period(spec: JobSpec, shape: ModelShape, gpu: str, expected: Assumptions) -> Fields:
    """The default period, plus an iteration's updates and two checkpoints, in whole minutes.

    A stop only waits for the updates after the first, which leaves room for longer responses than the plan assumes.
    It may also have to wait for the previous checkpoint, and a volume is usually reached over the network.
    """
    usual_tokens = default_assumptions(spec).response_tokens  # responses that begin short often grow during a run
    assumed = replace(expected, response_tokens=max(expected.response_tokens, usual_tokens))
    updates = training(spec, shape, GPUS[gpu], workload(spec, shape, assumed), assumed).seconds
    checkpoint = checkpoint_bytes(spec, shape) / assumed.network
    seconds = DEFAULT_GRACE_SECONDS + 60 * math.ceil((updates + 2 * checkpoint) / 60)
    fields: Fields = {"learner.podTemplate.spec": {GRACE_KEY: seconds}}
    if seconds > MIN_STOP_SECONDS:  # a restart waits for the old pod, and a frozen one uses up its grace period
        fields["runPolicy.startupDeadlineSeconds"] = spec.run_policy.startup_deadline_seconds + seconds
    return fields
