"""Assigns this machine's GPUs to the processes of a run, like a cluster's device plugin."""

from collections.abc import Sequence

from gvm_api.spec import JobSpec
from gvm_checks.local_gpus import VARIABLE, detect_gpus
from gvm_cli.terminal import invalid_job


def visible_gpus() -> list[str]:
    """How CUDA_VISIBLE_DEVICES names each GPU that a run may use."""
    return [gpu.id for gpu in detect_gpus().devices]


def assign_gpus(spec: JobSpec, servers: Sequence[str], learners: Sequence[str]) -> dict[str, str]:
    """CUDA_VISIBLE_DEVICES for each process, such as {"rollout-0": "0,1", "learner-0": "2"}.

    Each GPU is used by one process, unless the learner shares those of all servers. Those that request none see none.
    Empty on a machine without GPUs, where the job runs on the CPU.

    Raises:
        InvalidJobError: the machine has fewer GPUs than all processes together request, or none to share.
    """
    if not (gpus := visible_gpus()):
        if spec.rollout.shares_gpus:
            raise invalid_job("spec.rollout.colocate", "this machine has no GPUs to share", "remove it")
        return {}
    wanted = dict.fromkeys(servers, spec.rollout.resources.num_gpus)
    if not spec.rollout.shares_gpus:
        wanted |= dict.fromkeys(learners, spec.learner.resources.num_gpus)
    if (num_wanted := sum(wanted.values())) > len(gpus):
        available = "is 1" if len(gpus) == 1 else f"are {len(gpus)}"
        raise invalid_job(
            "spec.rollout.resources, spec.learner.resources",
            f"the job needs {num_wanted} GPUs, but there {available} ({VARIABLE} counts)",
            "lower rollout.replicas or the limits of nvidia.com/gpu",
        )
    free = iter(gpus)
    assigned = {name: ",".join(next(free) for _ in range(number)) for name, number in wanted.items()}
    return assigned | {learners[0]: ",".join(assigned.values())} if spec.rollout.shares_gpus else assigned
