"""Starts this node's torchrun processes: `python -m gvm_trainer.launch`.

Before that it checks the GPUs and downloads the models. The node's rank is JOB_COMPLETION_INDEX, as set by an Indexed
Job, or 0. In a pod that it shares with the servers, it starts those too.
"""

import os
import signal
import sys
from functools import partial
from pathlib import Path

from gvm_api import env
from gvm_api.grace_period import stop_seconds
from gvm_api.job_file.changes import refuse_hidden
from gvm_api.load import load_job
from gvm_api.outages import Outage
from gvm_api.spec import JobSpec, LearnerSpec
from gvm_api.spec.teacher import blaming_the_teacher
from gvm_host import gpus
from gvm_host.model_folder import ambiguous_model
from gvm_host.model_source import ModelSource, hand_on, locate
from gvm_host.parent_end import signal_at_parent_end
from gvm_host.user_code import declare_code
from gvm_runs.hub_commits import OF_TEACHER, recorded_commits
from gvm_trainer.checkpoints import fence
from gvm_trainer.process.caches import keep_caches
from gvm_trainer.process.pod_files import keep_output
from gvm_trainer.process.shared_pod import run_with_servers
from gvm_trainer.process.termination import as_invalid_input, report_to_doctor, termination_message
from gvm_trainer.records.startup import load_with_progress

_TORCHRUN_PID = "GVM_TORCHRUN_PID"
"""Environment variable by which a rank recognises its parent."""


def torchrun_command(learner: LearnerSpec, *, node_rank: int, host: str, port: int, seconds: int) -> list[str]:
    """torchrun's arguments for one node, which waits `seconds` for the others."""
    return [
        sys.executable,
        "-m",
        "gvm_trainer.process.torchrun",
        f"--nnodes={learner.replicas}",
        f"--node-rank={node_rank}",
        f"--nproc-per-node={learner.processes_per_node}",
        f"--master-addr={host}",
        f"--master-port={port}",
        f"--rdzv-conf=timeout={seconds}",
        "--max-restarts=0",  # after a failure, the caller restarts all processes from the checkpoint
        f"--shutdown-timeout={stop_seconds(learner)}",
        "-m",
        "gvm_trainer",
    ]


def end_with_torchrun() -> None:
    """Kill this rank as soon as torchrun has ended.

    A killed torchrun would otherwise leave ranks that go on training next to those of the restart.
    """
    signal_at_parent_end(signal.SIGKILL)()
    if os.environ.get(_TORCHRUN_PID, str(os.getppid())) != str(os.getppid()):
        sys.exit("torchrun ended before this rank had started")


def main() -> None:
    """Replace this process by torchrun, or supervise torchrun and the servers."""
    keep_output()
    node_rank = int(os.environ.get("JOB_COMPLETION_INDEX") or 0)
    fence.take_over(node_rank)
    settings = env.learner_env()
    job = load_job(settings.job_file, is_recorded=True, skips_unknown=True)
    declare_code(job.spec)
    keep_caches(job.metadata.name, node_rank)
    with termination_message():
        check_gpus()
        with as_invalid_input():  # once for all ranks of this node
            refuse_hidden(job.spec)
            hand_on(*load_with_progress(job, settings, partial(_download, job.spec, settings.run_dir)))
    os.environ.setdefault("OMP_NUM_THREADS", str(_threads(job.spec.learner)))
    os.environ.setdefault("OMP_WAIT_POLICY", "PASSIVE")  # idle threads would spin, and take cores from the servers
    has_one_node = job.spec.learner.replicas == 1
    if has_one_node:
        os.environ |= env.on_loopback(nccl=job.spec.weight_sync.backend != "nccl") | os.environ
    command = torchrun_command(
        job.spec.learner,
        node_rank=node_rank,
        host=env.LOOPBACK if has_one_node else env.require(env.RENDEZVOUS_HOST),
        port=int(env.require(env.RENDEZVOUS_PORT)),
        seconds=job.spec.run_policy.startup_deadline_seconds,
    )
    if env.SERVER_COMMAND in os.environ:
        with termination_message():
            sys.exit(run_with_servers(command, job.spec, settings.rollout_urls))
    os.environ[_TORCHRUN_PID] = str(os.getpid())
    os.execv(command[0], command)


def _download(spec: JobSpec, run_dir: Path, outage: Outage) -> list[ModelSource]:
    """The policy and its teacher, at the commits with which the run started."""
    if env.CODE_DIR in os.environ and (problem := ambiguous_model(spec)):
        raise problem
    sources = [locate(spec.model, commits=recorded_commits(run_dir), outage=outage)]
    if spec.teacher_model is not None:
        with blaming_the_teacher():
            sources.append(locate(spec.teacher_model, commits=recorded_commits(run_dir, OF_TEACHER), outage=outage))
    return sources


def check_gpus() -> None:
    """Check that torch can use the GPUs that this learner was given. Otherwise it would train on the CPU.

    Raises:
        RuntimeError: it cannot. Another node's driver may work, so this is no invalid input.
    """
    if not gpus.are_given():
        return
    import torch

    if torch.cuda.is_available():
        return
    try:
        torch.cuda.init()  # type: ignore[no-untyped-call]
        reason = "it finds none"
    except (RuntimeError, AssertionError) as error:
        reason = " ".join(str(error).split())
    finding = (
        f"spec.learner.resources gives this learner GPUs, but torch {torch.__version__} in {gpus.software()} cannot "
        f"use them: {reason}"
    )
    fix = "check the node's driver, and that spec.learner.image is built for CUDA"
    report_to_doctor("learner's GPUs", finding, fix)
    raise RuntimeError(f"{finding}; {fix}")


def _threads(learner: LearnerSpec) -> int:
    """Threads of one process; torchrun's own default is 1, which leaves cores idle on a CPU."""
    return max(1, int(_num_cpus() / learner.processes_per_node))


def _num_cpus(cpu_max: Path = Path("/sys/fs/cgroup/cpu.max")) -> float:
    """CPUs that this process may use. A Kubernetes CPU limit is a share of the time on all cores."""
    num_cores = len(os.sched_getaffinity(0))
    try:
        quota, period = cpu_max.read_text().split()
        return min(num_cores, int(quota) / int(period))
    except OSError, ValueError:  # another version of cgroups, or "max"
        return num_cores


if __name__ == "__main__":
    main()
