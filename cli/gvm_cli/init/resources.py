"""What a new job requests besides GPUs: host memory, CPUs, the node's disk and its volume."""

import math
from pathlib import Path

from gvm_api import resolved
from gvm_api.spec import JobSpec
from gvm_checks.plan.learner import PROCESS_MEMORY, checkpoint_bytes, host_gibibytes, model_bytes
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.workload import synced_bytes
from gvm_cli.init.model import Model
from gvm_cli.init.plan import Fields

VALUE_BYTES = 2
"""New jobs run in bfloat16 on GPUs."""
_CACHES = 2 * 2**30
"""Bytes of disk for a pod's compiled kernels, logs and data set. An estimate."""
DISK = "ephemeral-storage"


def pod_gibibytes(spec: JobSpec, shape: ModelShape, *, per_process: int) -> tuple[int, int]:
    """Host memory of a learner's pod, and of a server, which holds the weights while it loads them or sleeps."""
    server = VALUE_BYTES * shape.num_parameters + per_process * max(1, spec.rollout.resources.num_gpus)
    return host_gibibytes(spec, shape, value_bytes=VALUE_BYTES, per_process=per_process), math.ceil(server / 2**30)


def disk_bytes(spec: JobSpec, shape: ModelShape, *, downloaded: int) -> tuple[int, int]:
    """Bytes of weights on the node's disk for a learner's pod, and for a server.

    Each pod downloads the model. With weight sync by http, the learner keeps the last weights for restarting servers
    while it writes the next, and a server fetches them before it loads them. Colocated servers use the learner's files.
    """
    value_bytes = resolved.value_bytes(spec.model, on_gpu=spec.learner.resources.num_gpus > 0)
    is_staged = spec.weight_sync.backend == "http" and spec.weight_sync.medium == "Disk"
    sent = synced_bytes(spec, shape, value_bytes=value_bytes) if is_staged else 0
    return downloaded + 2 * sent, 0 if spec.rollout.colocate else downloaded + sent


def disk_requests(spec: JobSpec, shape: ModelShape, model: Model) -> tuple[Fields, Fields]:
    """The requests of a learner's pod and of a server. Without them, Kubernetes may choose a node that evicts them."""
    stored = model.config.get("dtype") or model.config.get("torch_dtype")
    is_local = Path(model.path, "config.json").is_file()
    downloaded = 0 if is_local else shape.num_parameters * (2 if stored in ("bfloat16", "float16") else 4)
    learner, server = (math.ceil((size + _CACHES) / 2**30) for size in disk_bytes(spec, shape, downloaded=downloaded))
    return {DISK: f"{learner}Gi"}, {DISK: f"{server}Gi"}


def sized_resources(spec: JobSpec, shape: ModelShape, model: Model, *, per_process: int) -> Fields:
    """The resources and the volume of a job on GPUs. Limits always leave the processes their usual memory."""
    requested = pod_gibibytes(spec, shape, per_process=per_process)
    fields = resources(spec, requested, usual=pod_gibibytes(spec, shape, per_process=PROCESS_MEMORY))
    for role, disk in zip(("learner", "rollout"), disk_requests(spec, shape, model), strict=True):
        fields[f"{role}.resources.requests"] |= disk
    return fields | {"storage.size": f"{_volume_gibibytes(spec, shape)}Gi"}


def resources(spec: JobSpec, requested: tuple[int, int], *, usual: tuple[int, int]) -> Fields:
    """Requests and limits, from the GiB of a learner's pod and of a server. The limit is 1.5 times the usual memory."""
    fields: Fields = {}
    for name, role, gib, usual_gib in zip(
        ("learner", "rollout"), (spec.learner, spec.rollout), requested, usual, strict=True
    ):
        num_gpus = role.resources.num_gpus
        fields[f"{name}.resources.requests"] = {
            "cpu": (2 if spec.rollout.colocate else 4) * num_gpus,
            "memory": f"{gib}Gi",
        }
        fields[f"{name}.resources.limits"] = {
            "cpu": 8 * num_gpus,
            "memory": f"{usual_gib * 3 // 2}Gi",
            **role.resources.limits,
        }
    return fields | {
        "allocator.resources.requests": {"cpu": "500m", "memory": "1Gi"},
        "allocator.resources.limits": {"cpu": 2, "memory": "4Gi"},
    }


def _volume_gibibytes(spec: JobSpec, shape: ModelShape) -> int:
    """The kept checkpoints, one that is being written, the final model, the samples, and a tenth more."""
    size = spec.max_checkpoints * checkpoint_bytes(spec, shape, value_bytes=VALUE_BYTES)
    size += model_bytes(spec, shape, value_bytes=VALUE_BYTES)
    num_samples = (
        spec.algorithm.max_iterations * spec.algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt
    )
    return 10 * math.ceil(1.1 * (size + 4 * num_samples * spec.longest_sequence) / 2**30 / 10)
