"""Assigns this machine's GPUs to the processes of a run, like a cluster's device plugin."""

from collections.abc import Mapping, Sequence

from gvm_checks.local_gpus import VARIABLE, detect_gpus
from gvm_cli.terminal import invalid_job


def visible_gpus() -> list[str]:
    """How CUDA_VISIBLE_DEVICES names each GPU that a run may use."""
    return [gpu.id for gpu in detect_gpus().devices]


def share_gpus(wanted: Mapping[str, int], gpus: Sequence[str]) -> dict[str, str]:
    """CUDA_VISIBLE_DEVICES for each process. Each GPU is used by one process, and those that request none see none.

    Empty on a machine without GPUs, where the job runs on the CPU.

    Raises:
        InvalidJobError: the machine has GPUs, but fewer than all processes together request.

    Example:
        share_gpus({"rollout-0": 2, "learner-0": 1}, ["0", "1", "2", "3"])  # {"rollout-0": "0,1", "learner-0": "2"}
    """
    if not gpus:
        return {}
    if (num_wanted := sum(wanted.values())) > len(gpus):
        available = "is 1" if len(gpus) == 1 else f"are {len(gpus)}"
        raise invalid_job(
            "spec.rollout.resources, spec.learner.resources",
            f"the job needs {num_wanted} GPUs, but there {available} ({VARIABLE} counts)",
            "lower rollout.replicas or the limits of nvidia.com/gpu",
        )
    free = iter(gpus)
    return {name: ",".join(next(free) for _ in range(number)) for name, number in wanted.items()}


def in_common(servers: Mapping[str, int], learner: str, gpus: Sequence[str]) -> dict[str, str]:
    """CUDA_VISIBLE_DEVICES for each process, if the learner uses the GPUs of all servers.

    Raises:
        InvalidJobError: the machine has no GPUs, or fewer than all servers together request.

    Example:
        in_common({"rollout-0": 1, "rollout-1": 1}, "learner-0", ["0", "1"])
        # {"rollout-0": "0", "rollout-1": "1", "learner-0": "0,1"}
    """
    if not gpus:
        raise invalid_job("spec.rollout.colocate", "this machine has no GPUs to share", "remove it")
    shared = share_gpus(servers, gpus)
    return {**shared, learner: ",".join(shared.values())}
