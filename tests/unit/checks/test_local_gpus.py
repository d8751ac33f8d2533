"""The detection of this machine's GPUs, and what is checked before a job starts on them."""

import re
import shlex
import threading

import pynvml
import pytest
from job_cases import ROOT
from nvidia_stand_in import nvidia_driver

from gvm_api.load import load_with_warnings, validate_job
from gvm_checks.local_gpus import LocalGpus, detect_gpus
from gvm_cli.packages import exit_unless_installed, installation_problem
from gvm_cli.run.gpus import visible_gpus
from gvm_operator.children import containers
from gvm_operator.children.site import Images, cluster_site

T4, L4, H100, B200 = "Tesla T4, 15360, 7.5", "NVIDIA L4, 23034, 8.9", "H100, 81559, 9.0", "B200, 183359, 10.0"
GPU = {"resources": {"limits": {"nvidia.com/gpu": 1}}}


def gpu_job(rollout=None, **sections):
    spec = {"model": {"path": "org/model"}, "dataset": {"path": "org/data"}, "learner": GPU}
    spec |= {"rollout": GPU | {"colocate": True, "replicas": 1} | (rollout or {})} | sections
    header = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "job"}}
    return validate_job(header | {"spec": spec})


def program(path, script="exit 0"):
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


@pytest.fixture
def problem(tmp_path, monkeypatch):
    """What keeps a job from starting on these GPUs, on a machine with gcc and Python.h, but without CUDA's toolkit."""
    program(tmp_path / "gcc")
    (tmp_path / "Python.h").touch()
    monkeypatch.setattr("gvm_checks.compilers.sysconfig.get_path", lambda *_: str(tmp_path))
    monkeypatch.setenv("CUDA_HOME", str(tmp_path))
    monkeypatch.setattr("gvm_cli.packages.version", lambda _: "1.0+cu130")
    for name in ("CC", "CXX"):
        monkeypatch.delenv(name, raising=False)

    def check(*gpus, job=None, **options):
        nvidia_driver(tmp_path, monkeypatch, *gpus, **options)
        return str(installation_problem((job or gpu_job()).spec, has_gpus=True) or "")

    return check


@pytest.mark.parametrize(
    ("named", "expected"),
    [
        (None, [("1", "NVIDIA L4"), ("0", "Tesla T4")]),
        ("0", [("0", "Tesla T4")]),
        ("GPU-1a, 0", [("GPU-1abc", "NVIDIA L4"), ("0", "Tesla T4")]),
        ("1,-1,0", [("1", "NVIDIA L4")]),
        ("-1", []),
        ("", []),
    ],
)
def test_gpus_are_those_that_cuda_would_show_and_usable_ones_come_first(tmp_path, monkeypatch, named, expected):
    nvidia_driver(tmp_path, monkeypatch, T4, L4)
    if named is not None:
        monkeypatch.setenv("CUDA_VISIBLE_DEVICES", named)
    assert [(gpu.id, gpu.name) for gpu in detect_gpus().devices] == expected


def test_the_largest_usable_gpus_come_first_unless_the_user_names_them(tmp_path, monkeypatch):
    nvidia_driver(tmp_path, monkeypatch, "NVIDIA RTX A400, 4094, 8.6", T4, H100, "NVIDIA GB10, [N/A]", H100)
    assert visible_gpus() == ["2", "4", "0", "3", "1"]
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "0,2")
    assert visible_gpus() == ["0", "2"]


@pytest.mark.parametrize(("named", "passed_on"), [("MIG-1d", "MIG-1def"), ("GPU-10", "GPU-10abc"), ("GPU-1", "GPU-1")])
def test_a_shortened_uuid_is_completed_unless_it_is_ambiguous(tmp_path, monkeypatch, named, passed_on):
    nvidia_driver(tmp_path, monkeypatch, *[H100] * 11, slices=["3g.40gb"] * 2)
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", named)
    assert visible_gpus() == [passed_on]


def test_a_container_may_have_gpus_without_nvml(tmp_path, monkeypatch):
    nvidia_driver(tmp_path, monkeypatch)
    assert detect_gpus() == LocalGpus()
    for name in ("nvidia3", "nvidia5", "nvidiactl"):
        (tmp_path / name).touch()
    assert visible_gpus() == ["0", "1"]


def test_mig_slices_take_the_place_of_their_gpu_and_cannot_use_nccl(problem):
    apart = {"colocate": False}
    assert problem(H100, job=gpu_job(apart), slices=["3g.40gb", "1c.3g.40gb"]) == ""
    assert [(gpu.id, gpu.memory) for gpu in detect_gpus().devices] == [("MIG-0def", 40e9), ("MIG-1def", 40e9)]
    with_nccl = gpu_job(apart, weightSync={"backend": "nccl"})
    assert "NCCL cannot connect MIG slices" in problem(H100, job=with_nccl, slices=["3g.40gb"] * 2)


def test_only_the_gpus_that_the_job_gets_must_support_its_type(problem):
    assert problem(T4, L4) == ""
    assert "CUDA 13 needs 7.5" in problem("Tesla V100-SXM2-32GB, 32768, 7.0")
    assert "bfloat16 needs 8.0; choose other GPUs" in problem(T4, L4, job=gpu_job({"colocate": False}))
    assert problem(T4, job=gpu_job(model={"path": "org/model", "dtype": "float32"})) == ""


@pytest.mark.parametrize("package", ["vLLM", "torch"])
def test_builds_for_cpus_are_refused_for_a_job_that_gets_gpus(problem, monkeypatch, package):
    monkeypatch.setattr("gvm_cli.packages.version", lambda name: "1.0+cpu" if name == package.lower() else "1.0")
    assert f"the installed {package} is built for CPUs; run gvm setup --device cuda" in problem(L4)


@pytest.mark.parametrize(("named", "is_refused"), [("1", True), ("3,0", True), ("0,3", False)])
def test_a_gpu_that_does_not_exist_is_refused_if_the_job_would_get_it(problem, monkeypatch, named, is_refused):
    assert problem(L4) == ""
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", named)
    assert ("does not list" in str(installation_problem(gpu_job().spec, has_gpus=True))) == is_refused


def test_an_old_driver_gets_a_warning(problem, capsys):
    assert problem(L4) == ""
    exit_unless_installed(gpu_job().spec, has_gpus=True)
    assert capsys.readouterr().err == ""
    assert problem(L4, version="550.54") == ""
    exit_unless_installed(gpu_job().spec, has_gpus=True)
    assert "driver 580 or newer, and this one is 550.54" in capsys.readouterr().err


def test_the_error_of_the_driver_is_shown_once(tmp_path, monkeypatch, capsys):
    def fail():
        raise pynvml.NVMLError(pynvml.NVML_ERROR_DRIVER_NOT_LOADED)

    nvidia_driver(tmp_path, monkeypatch)
    assert (detect_gpus(), capsys.readouterr().err) == (LocalGpus(), ""), "there is no driver"
    monkeypatch.setattr(pynvml, "nvmlInit", fail)
    assert detect_gpus() == detect_gpus() == LocalGpus()
    assert capsys.readouterr().err.count("driver failed (Driver Not Loaded)") == 1


def test_a_driver_that_hangs_is_given_up(tmp_path, monkeypatch, capsys):
    nvidia_driver(tmp_path, monkeypatch, L4)
    released = threading.Event()
    monkeypatch.setattr(pynvml, "nvmlShutdown", released.wait)
    monkeypatch.setattr("gvm_checks.local_gpus._TIMEOUT_SECONDS", 0.1)
    assert detect_gpus() == LocalGpus()
    released.set()
    assert "did not answer within 0.1 s" in capsys.readouterr().err


def test_what_triton_lacks_is_named_with_the_command_that_installs_it(problem, tmp_path):
    (tmp_path / "gcc").unlink()
    (tmp_path / "Python.h").unlink()
    assert re.search(
        r"C compiler .* and Python's headers .*; .*apt-get install build-essential python3-dev", problem(L4)
    )


@pytest.mark.parametrize(
    ("gpu", "engine_args", "needs_nvcc"),
    [
        (H100, {}, False),
        (H100, {"kv-cache-dtype": "fp8"}, False),
        (L4, {"kv-cache-dtype": "fp8"}, True),
        (L4, {"attention-backend": "FLASHINFER"}, True),
        (B200, {}, True),
        (B200, {"attention-backend": "TRITON_ATTN"}, False),
    ],
)
def test_nvcc_is_only_needed_for_flashinfers_attention(problem, tmp_path, gpu, engine_args, needs_nvcc):
    job = gpu_job({"engineArgs": engine_args})
    assert ("lacks nvcc" in problem(gpu, job=job)) == needs_nvcc
    program(tmp_path / "bin/nvcc")
    assert ("lacks a C++ compiler" in problem(gpu, job=job)) == needs_nvcc
    program(tmp_path / "c++")
    assert problem(gpu, job=job) == ""


def test_servers_on_gpus_do_not_compile_flashinfers_sampler():
    job = gpu_job()
    server = containers.rollout(job, cluster_site(job, Images()))
    assert {"name": "VLLM_USE_FLASHINFER_SAMPLER", "value": "0"} in server["env"]


@pytest.mark.parametrize("name", ["first", "arithmetic"])
def test_a_job_without_gpus_is_told_the_options_with_which_it_runs_on_one(problem, name):
    file = ROOT / f"examples/{name}.yaml"
    options = problem(L4, job=load_with_warnings(file, [])[0]).partition("; add ")[2].partition(", or run")[0]
    job, _ = load_with_warnings(file, shlex.split(options)[1::2])
    assert job.spec.rollout.shares_gpus
    assert problem(L4, job=job) == ""
