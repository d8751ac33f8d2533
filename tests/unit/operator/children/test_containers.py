"""What each role's container runs: modules that exist, vLLM's flags, one value a variable."""

import importlib.util
from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest
from cluster_in_memory import new_job

from gvm_api.load import validate_job
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children import containers
from gvm_operator.children.site import Images, Site, cluster_site


def job_with(**spec: Any) -> GVMTrainingJob:
    return validate_job(new_job(**spec))


def site_of(job: GVMTrainingJob) -> Site:
    return cluster_site(job, Images(rollout="r:1", allocator="a:1", learner="l:1"))


def flags(job: GVMTrainingJob) -> dict[str, str]:
    command = containers.rollout(job, site_of(job))["command"][3:]
    pairs = dict(zip(command, [*command[1:], ""], strict=True))
    return {name: "" if value.startswith("--") else value for name, value in pairs.items() if name.startswith("--")}


@pytest.mark.parametrize("render", [containers.allocator, containers.learner])
def test_a_command_is_a_python_module_that_is_installed(render: Any) -> None:
    job = job_with()
    command = render(job, replace(site_of(job), has_pods=False))["command"]
    assert command[:2] == ["python", "-m"]
    package = command[2].split(".")[0]
    assert importlib.util.find_spec(package) is not None


def test_the_site_s_image_serves_unless_the_role_names_its_own() -> None:
    job = job_with(learner={"image": "mine:2"})
    images = [
        render(job, site_of(job))["image"] for render in (containers.rollout, containers.allocator, containers.learner)
    ]
    assert images == ["r:1", "a:1", "mine:2"]


def test_on_a_cpu_the_server_computes_in_float32_without_graphs() -> None:
    given = flags(job_with())
    assert given["--dtype"] == "float32"
    assert given["--enforce-eager"] == ""
    assert given["--max-model-len"] == "4096"
    assert "--revision" not in given
    assert "--trust-remote-code" not in given


EXECUTOR = "--distributed-executor-backend"


def test_on_a_cpu_the_model_runs_in_the_engine_s_process_unless_the_user_splits_it_or_says_otherwise() -> None:
    assert flags(job_with())[EXECUTOR] == "vllm.v1.executor.uniproc_executor.UniProcExecutor"
    assert EXECUTOR not in flags(job_with(rollout={"resources": {"limits": {"nvidia.com/gpu": 1}}}))
    for name in ("tensor-parallel-size", "pipeline-parallel-size"):
        assert EXECUTOR not in flags(job_with(rollout={"engineArgs": {name: 2}}))
    assert flags(job_with(rollout={"engineArgs": {"distributed-executor-backend": "mp"}}))[EXECUTOR] == "mp"


@pytest.mark.servers
def test_vllm_has_the_executor_that_is_named() -> None:
    from vllm.utils.import_utils import resolve_obj_by_qualname
    from vllm.v1.executor.abstract import Executor

    assert issubclass(resolve_obj_by_qualname(flags(job_with())[EXECUTOR]), Executor)


def test_on_gpus_the_server_is_sharded_and_computes_in_bfloat16() -> None:
    given = flags(job_with(rollout={"resources": {"limits": {"nvidia.com/gpu": 4}}}))
    assert given["--dtype"] == "bfloat16"
    assert given["--tensor-parallel-size"] == "4"
    assert "--enforce-eager" not in given


def test_a_server_on_gpus_always_gets_its_share_of_memory() -> None:
    gpu = {"resources": {"limits": {"nvidia.com/gpu": 1}}}
    assert flags(job_with(rollout=gpu))["--gpu-memory-utilization"] == "0.92"
    assert flags(job_with(rollout=gpu | {"colocate": True}, learner=gpu))["--gpu-memory-utilization"] == "0.92"
    assert "--gpu-memory-utilization" not in flags(job_with())


@pytest.mark.parametrize(
    ("rollout", "places"),
    [
        ({}, "260"),
        ({"concurrency": 64, "resources": {"limits": {"nvidia.com/gpu": 1}}}, "68"),
        ({"resources": {"limits": {"nvidia.com/gpu": 1}}}, None),
        ({"engineArgs": {"max-num-batched-tokens": 256}}, "256"),
    ],
)
def test_probes_have_places_beside_the_responses(rollout: dict[str, Any], places: str | None) -> None:
    assert flags(job_with(rollout=rollout)).get("--max-num-seqs") == places


@pytest.mark.parametrize(("backend", "expected"), [("http", "gvm_http"), ("filesystem", "gvm_filesystem")])
def test_the_server_loads_our_weight_transfer(backend: str, expected: str) -> None:
    assert (
        flags(job_with(weightSync={"backend": backend}))["--weight-transfer-config"] == f'{{"backend": "{expected}"}}'
    )


def test_engine_arguments_override_defaults_and_false_negates_a_flag() -> None:
    args = {
        "max-num-seqs": 32,
        "kv-cache-dtype": "fp8",
        "enforce-eager": False,
        "enable-prefix-caching": False,
        "no-enable-chunked-prefill": False,
    }
    given = flags(job_with(rollout={"engineArgs": args}))
    assert given["--max-num-seqs"] == "32"
    assert given["--kv-cache-dtype"] == "fp8"
    assert {"--no-enforce-eager", "--no-enable-prefix-caching", "--enable-chunked-prefill"} <= given.keys()
    assert not {"--enforce-eager", "--enable-prefix-caching", "--no-enable-chunked-prefill"} & given.keys()


def test_other_ways_to_split_a_server_leave_fewer_gpus_to_split_its_layers() -> None:
    def tensor_parallel(num_gpus: int, **sizes: int) -> str:
        args = {f"{kind}-parallel-size": size for kind, size in sizes.items()}
        resources = {"limits": {"nvidia.com/gpu": num_gpus}}
        return flags(job_with(rollout={"resources": resources, "engineArgs": args}))["--tensor-parallel-size"]

    assert tensor_parallel(8) == "8"
    assert tensor_parallel(8, pipeline=2) == "4"
    assert tensor_parallel(8, data=2, pipeline=2) == "2"
    assert tensor_parallel(8, tensor=2, data=2) == "2"


@pytest.mark.parametrize(
    "resources",
    [
        {"limits": {"nvidia.com/mig-3g.40gb": 1}},
        {"limits": {"nvidia.com/gpu.shared": "1"}},
        {"claims": [{"name": "gpu"}]},
    ],
)
def test_a_slice_and_a_claim_are_gpus(resources: dict[str, Any]) -> None:
    job = job_with(rollout={"resources": resources})
    given, container = flags(job), containers.rollout(job, site_of(job))
    assert given["--dtype"] == "bfloat16"
    assert given["--tensor-parallel-size"] == "1"
    assert not {"--enforce-eager", "--no-enable-chunked-prefill"} & given.keys()
    assert not any(entry["name"].startswith("VLLM_CPU") for entry in container["env"])
    assert container["resources"] == resources


@pytest.mark.parametrize(("serving", "rank", "room"), [("merged", 9, None), ("adapter", 8, "8"), ("adapter", 9, "16")])
def test_vllm_s_lora_support_is_on_if_the_job_asks_for_it(serving: str, rank: int, room: str | None) -> None:
    job = job_with(model={"path": "org/model", "lora": {"rank": rank, "serving": serving}})
    command = containers.rollout(job, site_of(job))["command"]
    assert dict(pairwise(command)).get("--max-lora-rank") == room
    assert ("--enable-lora" in command) == (containers.ADAPTER_MIDDLEWARE in command) == (serving == "adapter")


def test_user_middleware_is_added_to_the_built_in_middleware() -> None:
    job = job_with(rollout={"engineArgs": {"middleware": "team.Trace"}})
    command = containers.rollout(job, site_of(job))["command"]
    given = [value for flag, value in pairwise(command) if flag == "--middleware"]
    assert given == ["team.Trace", *containers.MIDDLEWARE]


@pytest.mark.servers
def test_vllm_takes_every_flag_that_is_rendered() -> None:
    from vllm.entrypoints.launchers.cli_args import make_arg_parser
    from vllm.utils.argparse_utils import FlexibleArgumentParser

    parser = make_arg_parser(FlexibleArgumentParser())
    switches = ("enable-prefix-caching", "enforce-eager", "enable-log-requests", "no-enable-chunked-prefill")
    for job in (
        job_with(model={"path": "m", "revision": "main", "trustRemoteCode": True}),
        job_with(rollout={"resources": {"limits": {"nvidia.com/gpu": 2}}}),
        job_with(rollout={"engineArgs": dict.fromkeys(switches, False)}),
    ):
        command = [part.replace("$(GVM_PORT)", "8000") for part in containers.rollout(job, site_of(job))["command"]]
        parsed = parser.parse_args(command[3:])
        assert parsed.served_model_name == ["policy"]
        assert parsed.port == 8000


def test_user_variable_replaces_the_default_without_a_duplicate() -> None:
    job = job_with(rollout={"env": [{"name": "VLLM_CPU_KVCACHE_SPACE", "value": "8"}, {"name": "X", "value": "y"}]})
    entries = containers.rollout(job, site_of(job))["env"]
    assert [e for e in entries if e["name"] == "VLLM_CPU_KVCACHE_SPACE"] == [
        {"name": "VLLM_CPU_KVCACHE_SPACE", "value": "8"}
    ]
    assert entries[-1] == {"name": "X", "value": "y"}


def test_resources_pull_policy_and_env_from_are_left_out_unless_given() -> None:
    job = job_with()
    assert set(containers.learner(job, site_of(job))) == {"name", "image", "command", "env"}
    given = job_with(
        learner={
            "resources": {"requests": {"cpu": 2}},
            "imagePullPolicy": "Always",
            "envFrom": [{"secretRef": {"name": "hub"}}],
        }
    )
    container = containers.learner(given, site_of(given))
    assert container["resources"] == {"requests": {"cpu": 2}}
    assert container["imagePullPolicy"] == "Always"
    assert container["envFrom"] == [{"secretRef": {"name": "hub"}}]
