"""The doctor's verdicts on machines that these tests do not have."""

from dataclasses import replace

import pytest
from job_cases import job_with

from gvm_api.load import validate_job
from gvm_trainer.process.hardware import RankFacts
from gvm_trainer.trials import machines
from gvm_trainer.trials.machines import ServerFacts

GPU = {"limits": {"nvidia.com/gpu": 1}}
ON_GPUS = {"spec/learner/resources": GPU, "spec/rollout/resources": GPU, "spec/rollout/replicas": 1}
SPEC = validate_job(job_with(ON_GPUS | {"spec/weightSync/backend": "nccl"})).spec
RANK = RankFacts(
    host="a",
    gpu="NVIDIA H100 (79 GiB)",
    gpu_name="NVIDIA H100",
    driver="580.65.06",
    versions={"torch": "2.13.0", "nvidia-nccl-cu13": "2.29.7"},
    bytes_per_second=2e11,
    is_sum_right=True,
    peak_memory_share=0.5,
)
ENVIRONMENT = {
    "torch_version": "2.13.0+cu130",
    "is_cuda_available": "True",
    "nvidia_driver_version": "580.65.06",
    "nvidia_gpu_models": "\nGPU 0: NVIDIA H100\nGPU 1: NVIDIA H100\n",
    "pip_packages": "numpy==2.3.0\nnvidia-nccl-cu13==2.29.7\ntransformers==5.19.0",
}


def verdicts(ranks=(RANK, RANK), spec=SPEC, **environment):
    servers = [ServerFacts.of(ENVIRONMENT | environment, vllm_version="0.32.0")]
    return [
        machines.learner_gpus(spec, ranks),
        machines.server_gpus(spec, servers),
        machines.versions(spec, ranks, servers),
        machines.all_reduce(ranks),
    ]


def test_healthy_machines_pass_with_a_description():
    assert [(check.result, check.found.splitlines()[-1]) for check in verdicts()] == [
        ("ok", "2 ranks on 1 machine: NVIDIA H100 (79 GiB), driver 580.65.06"),
        ("ok", "1 server: NVIDIA H100, driver 580.65.06"),
        ("ok", "servers: nvidia-nccl-cu13 2.29.7, torch 2.13.0+cu130, transformers 5.19.0, vllm 0.32.0"),
        ("ok", "200 GB/s between 2 ranks"),
    ]


@pytest.mark.parametrize(
    ("rank", "server", "name", "result", "remedy"),
    [
        ({"gpu": ""}, {}, "learner's GPUs", "failed", "CUDA image"),
        ({"gpu": "NVIDIA A100 (40 GiB)"}, {}, "learner's GPUs", "warning", "nodeSelector"),
        ({}, {"is_cuda_available": "False"}, "servers' GPUs", "failed", "CUDA image"),
        ({}, {"pip_packages": "nvidia-nccl-cu13==2.30.7"}, "versions", "failed", "backend: http"),
        ({"versions": {**RANK.versions, "torch": "2.13.1"}}, {}, "versions", "warning", "digest"),
        ({"bytes_per_second": 1e9}, {}, "all-reduce", "warning", "NET/Socket"),
        ({"is_sum_right": False}, {}, "all-reduce", "failed", "nccl-tests"),
    ],
)
def test_each_fault_is_named_alone_with_its_remedy(rank, server, name, result, remedy):
    (fault,) = [check for check in verdicts([RANK, replace(RANK, **rank)], **server) if check.result != "ok"]
    assert (fault.name, fault.result) == (name, result)
    assert remedy in fault.remedy


def test_versions_of_nccl_may_differ_if_the_weights_go_over_http():
    checks = verdicts(spec=validate_job(job_with(ON_GPUS)).spec, pip_packages="nvidia-nccl-cu13==2.30.7")
    assert {check.result for check in checks} == {"ok"}
