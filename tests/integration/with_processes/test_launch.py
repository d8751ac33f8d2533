"""A node's torchrun command, and the process that becomes it: a stand-in for torchrun says how it was started."""

import json
import os
import subprocess
import sys
import textwrap
from pathlib import Path
from typing import Any

import psutil
import pytest

from gvm_api.spec import LearnerSpec
from gvm_trainer.launch import _num_cpus, torchrun_command

JOB = """
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata: {name: job-1}
spec:
  model: {path: policy}
  dataset: {path: train.jsonl}
  learner: {replicas: 3, processesPerNode: 2}
"""

STAND_IN = """
import json, os, sys
print(json.dumps({"arguments": sys.argv[1:], "threads": os.environ["OMP_NUM_THREADS"], "process": os.getpid(),
                  "interfaces": [os.environ.get(f"{name}_SOCKET_IFNAME") for name in ("GLOO", "NCCL")]}))
"""


def test_torchrun_command_for_a_multi_node_learner() -> None:
    learner = LearnerSpec(replicas=4, processes_per_node=8)
    assert torchrun_command(learner, node_rank=2, host="job-1-learner-0", port=29500, seconds=3600) == [
        sys.executable,
        "-m",
        "gvm_trainer.process.torchrun",
        "--nnodes=4",
        "--node-rank=2",
        "--nproc-per-node=8",
        "--master-addr=job-1-learner-0",
        "--master-port=29500",
        "--rdzv-conf=timeout=3600",
        "--max-restarts=0",
        "--shutdown-timeout=600",
        "-m",
        "gvm_trainer",
    ]


@pytest.mark.parametrize(("grace", "limit"), [(30, 600), (None, 600), (1500, 1500), (1500.0, 1500)])
def test_torchrun_waits_for_at_least_the_grace_period(grace: object, limit: int) -> None:
    learner = LearnerSpec(pod_template={"spec": {"terminationGracePeriodSeconds": grace}})
    assert f"--shutdown-timeout={limit}" in torchrun_command(learner, node_rank=0, host="job", port=1, seconds=1)


def launch(tmp_path: Path, job: str = JOB, **environment: str) -> tuple[int, dict[str, Any]]:
    """The launcher's process id, and what torchrun would have got."""
    stand_in = tmp_path / "torch" / "distributed"
    stand_in.mkdir(parents=True)
    for package in (stand_in.parent, stand_in):
        (package / "__init__.py").write_text("def TCPStore(*_, **__): ...")
    parser = "import types\ndef parse_args(_): return types.SimpleNamespace(master_addr='', node_rank=0)\n"
    (stand_in / "run.py").write_text(f"{parser}def main():\n{textwrap.indent(STAND_IN, '    ')}")
    (signals := stand_in / "elastic" / "multiprocessing").mkdir(parents=True)
    (signals / "api.py").write_text("class SignalException(Exception): ...")
    (tmp_path / "policy").mkdir()
    (tmp_path / "job.yaml").write_text(job)
    inherited = {k: v for k, v in os.environ.items() if k not in ("OMP_NUM_THREADS", "JOB_COMPLETION_INDEX")}
    settings = {
        "PYTHONPATH": os.pathsep.join([str(tmp_path), *filter(None, [os.environ.get("PYTHONPATH")])]),
        "GVM_JOB_FILE": str(tmp_path / "job.yaml"),
        "GVM_RUN_DIR": str(tmp_path),
        "GVM_LEARNER_ID": "pod-uid",
        "GVM_ALLOCATOR_URL": "http://allocator:8001",
        "GVM_ALLOCATOR_TOKEN": "secret",
        "GVM_ROLLOUT_URLS": "http://rollout:8000",
        "GVM_WEIGHTS_HOST": "127.0.0.1",
        "GVM_WEIGHTS_PORT": "9000",
        "GVM_HOST": "127.0.0.1",
        "GVM_PORT": "8000",
        "GVM_RENDEZVOUS_HOST": "job-1-learner-0",
        "GVM_RENDEZVOUS_PORT": "29400",
    }
    process = subprocess.Popen(
        [sys.executable, "-m", "gvm_trainer.launch"],
        env=inherited | settings | environment,
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    out, err = process.communicate(timeout=60)
    assert process.returncode == 0, err
    return process.pid, json.loads(out)


def test_the_launcher_becomes_torchrun_with_the_jobs_shape(tmp_path: Path) -> None:
    pid, started = launch(tmp_path, JOB_COMPLETION_INDEX="2")
    assert started["process"] == pid, "signals reach torchrun itself"
    assert started["interfaces"] == [None, None], "other nodes must reach it"
    assert started["arguments"] == [
        "--nnodes=3",
        "--node-rank=2",
        "--nproc-per-node=2",
        "--master-addr=job-1-learner-0",
        "--master-port=29400",
        "--rdzv-conf=timeout=1800",
        "--max-restarts=0",
        "--shutdown-timeout=600",
        "-m",
        "gvm_trainer",
    ]


@pytest.mark.parametrize(("backend", "interfaces"), [("http", ["lo", "lo"]), ("nccl", ["lo", None])])
def test_the_ranks_of_a_single_pod_meet_on_the_loopback(tmp_path: Path, backend: str, interfaces: list[str]) -> None:
    _, started = launch(tmp_path, JOB.replace("replicas: 3", "replicas: 1") + f"  weightSync: {{backend: {backend}}}\n")
    assert "--master-addr=127.0.0.1" in started["arguments"]
    assert started["interfaces"] == interfaces


@pytest.mark.parametrize("index", [{}, {"JOB_COMPLETION_INDEX": ""}], ids=["unset", "empty"])
def test_without_an_index_the_node_is_the_first(tmp_path: Path, index: dict[str, str]) -> None:
    _, started = launch(tmp_path, **index)
    assert "--node-rank=0" in started["arguments"]


def test_threads_are_shared_out_where_nobody_set_them(tmp_path: Path) -> None:
    _, started = launch(tmp_path)
    assert int(started["threads"]) == max(1, len(os.sched_getaffinity(0)) // 2)


@pytest.mark.parametrize(("limit", "num_cpus"), [("50000 100000", 0.5), ("max 100000", None), (None, None)])
def test_a_pod_s_limit_counts_and_not_the_node_s_cores(
    tmp_path: Path, limit: str | None, num_cpus: float | None
) -> None:
    file = tmp_path / "cpu.max"
    if limit:
        file.write_text(limit)
    assert _num_cpus(file) == (num_cpus or len(os.sched_getaffinity(0)))


def test_threads_that_somebody_set_stay(tmp_path: Path) -> None:
    _, started = launch(tmp_path, OMP_NUM_THREADS="7")
    assert started["threads"] == "7"


RANK = """
import time
from gvm_trainer.launch import end_with_torchrun
end_with_torchrun()
print("up", flush=True)
time.sleep(60)
"""
TORCHRUN = f"""
import os, subprocess, sys
os.environ["GVM_TORCHRUN_PID"] = str(os.getpid())
rank = subprocess.Popen([sys.executable, "-c", {RANK!r}], start_new_session=True)
print(rank.pid, flush=True)
rank.wait()
"""


def test_a_rank_ends_with_a_torchrun_that_is_killed() -> None:
    """The rank has its own session, and no supervisor has recorded it yet."""
    with subprocess.Popen([sys.executable, "-c", TORCHRUN], stdout=subprocess.PIPE, text=True) as torchrun:
        assert torchrun.stdout is not None
        rank = psutil.Process(int(torchrun.stdout.readline()))
        assert torchrun.stdout.readline() == "up\n"
        torchrun.kill()
        _, alive = psutil.wait_procs([rank], timeout=30)
        assert not alive


def test_a_rank_does_not_start_if_its_torchrun_has_already_ended() -> None:
    ended = subprocess.run(
        [sys.executable, "-c", RANK],
        env=os.environ | {"GVM_TORCHRUN_PID": "1000000000"},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert (ended.returncode, ended.stdout) == (1, "")
    assert "torchrun ended before" in ended.stderr
