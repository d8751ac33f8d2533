"""`gvm plan` estimates against real transformers models.

Cases: parameters of every architecture; what fits; which field helps; hub and folder.
"""

import json
from functools import reduce
from operator import getitem
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import torch
import yaml
from transformers import AutoConfig, AutoModelForCausalLM
from typer.testing import CliRunner

from gvm_api.gpu_time.gpus import GPUS
from gvm_api.load import load_job, validate_job
from gvm_api.spec import LoraSpec
from gvm_checks.plan.cpus import Room, cpu_faults, estimate_on_cpus
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.machine import gpu_named
from gvm_checks.plan.meta_model import inspect_model
from gvm_checks.plan.model_shape import ModelShape, model_shape
from gvm_checks.plan.remedies import faults
from gvm_checks.plan.workload import Assumptions
from gvm_cli.main import app
from gvm_trainer.engine.model.adapter import add_adapter

ROOT = Path(__file__).parents[3]
SMALL = {"vocab_size": 50, "hidden_size": 64, "intermediate_size": 160, "num_attention_heads": 8, "head_dim": 16}
EXPERTS = {"num_experts_per_tok": 2, "moe_intermediate_size": 80}
ARCHITECTURES: dict[str, dict[str, Any]] = {
    "llama": {"attention_bias": True, "mlp_bias": True},
    "mistral": {},
    "qwen2": {"tie_word_embeddings": True},
    "qwen3": {"attention_bias": True},
    "phi3": {},
    "smollm3": {"mlp_bias": True},
    "granite": {"attention_bias": True},
    "gemma": {},
    "gemma2": {},
    "gemma3_text": {},
    "mixtral": {"num_local_experts": 4, "num_experts_per_tok": 2},
    "qwen2_moe": {"num_experts": 4, "shared_expert_intermediate_size": 96, "mlp_only_layers": [1], **EXPERTS},
    "qwen3_moe": {"num_experts": 4, "decoder_sparse_step": 2, **EXPERTS},
}
"""Fields beside SMALL's."""
HAVE_EXPERTS = ("mixtral", "qwen2_moe", "qwen3_moe")
ONE_GPU = {"processesPerNode": 1, "resources": {"limits": {"nvidia.com/gpu": 1}}}
QWEN_1_5B = {
    "model_type": "qwen2",
    "vocab_size": 151_936,
    "hidden_size": 1536,
    "intermediate_size": 8960,
    "num_hidden_layers": 28,
    "num_attention_heads": 12,
    "num_key_value_heads": 2,
    "tie_word_embeddings": True,
}
QWEN_7B = QWEN_1_5B | {
    "vocab_size": 152_064,
    "hidden_size": 3584,
    "intermediate_size": 18_944,
    "num_attention_heads": 28,
    "num_key_value_heads": 4,
    "tie_word_embeddings": False,
}
QWEN3_32B = QWEN_7B | {
    "model_type": "qwen3",
    "vocab_size": 151_936,
    "hidden_size": 5120,
    "intermediate_size": 25_600,
    "num_hidden_layers": 64,
    "num_attention_heads": 64,
    "num_key_value_heads": 8,
    "head_dim": 128,
}


def configured(kind: str, num_layers: int, **changes: Any) -> Any:
    fields = {**SMALL, **ARCHITECTURES[kind], "num_key_value_heads": 2, "num_hidden_layers": num_layers, **changes}
    return AutoConfig.for_model(kind, pad_token_id=0, **fields)


def shape_of(config: Any) -> ModelShape:
    """By the file that a model's folder has."""
    return model_shape(json.loads(config.to_json_string()))


@pytest.mark.parametrize("is_tied", [True, False])
@pytest.mark.parametrize("kind", ARCHITECTURES)
def test_parameters_are_counted_as_transformers_makes_them(kind: str, is_tied: bool) -> None:
    config = configured(kind, 5, tie_word_embeddings=is_tied)
    with torch.device("meta"):
        model = AutoModelForCausalLM.from_config(config)
    assert shape_of(config).num_parameters == sum(parameter.numel() for parameter in model.parameters())


@pytest.mark.parametrize("targets", [(), ("o_proj", "down_proj")])
@pytest.mark.parametrize("kind", ["llama", "qwen3", "gemma2", "phi3"])
def test_an_adapters_parameters_are_counted_as_peft_makes_them(kind: str, targets: tuple[str, ...]) -> None:
    config = configured(kind, 3)
    model = AutoModelForCausalLM.from_config(config)
    add_adapter(model, LoraSpec(rank=4, target_modules=targets))
    trained = sum(parameter.numel() for parameter in model.parameters() if parameter.requires_grad)
    assert shape_of(config).adapter_parameters(4, targets) == trained


def write_job(folder: Path, **changes: dict[str, Any]) -> Path:
    (folder / "config.json").write_text(json.dumps(QWEN_1_5B))
    job = yaml.safe_load((ROOT / "examples/qwen2.5-math-1.5b.yaml").read_text())
    job["spec"]["model"]["path"] = str(folder)
    on_eight_gpus = {
        "algorithm": {"name": "raftpp", "maxStaleness": 0, "klCoefficient": 0.001, "replay": {}},
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 0.5, "knownRates": None},
        "rollout": {"replicas": 4},
        "learner": {
            "processesPerNode": 4,
            "resources": {"limits": {"cpu": 32, "memory": "256Gi", "nvidia.com/gpu": 4}},
        },
    }
    for section, values in (*on_eight_gpus.items(), *changes.items()):
        job["spec"].setdefault(section, {}).update(values)
    file = folder / "job.yaml"
    file.write_text(yaml.safe_dump(job))
    return file


def planned(*arguments: str) -> Any:
    return CliRunner().invoke(app, ["plan", *arguments])


def test_plan_of_a_fitting_job_shows_gpus_memory_and_times(tmp_path: Path) -> None:
    done = planned(str(write_job(tmp_path)), "--gpu", "h100")
    assert done.exit_code == 0, done.output
    assert "8 GPUs: 4 for the learner, 4 for servers" in done.output
    assert "1,543,714,304 parameters" in done.output
    assert "An iteration draws 2,048 samples, generates 3,145,728 tokens" in done.output
    for part in ("weights", "optimiser", "activations", "KV cache", "weight sync", "memory on H100"):
        assert part in done.output
    assert "A100" not in done.output


def test_the_plan_takes_gpu_and_lengths_from_the_annotations_unless_options_give_them(tmp_path: Path) -> None:
    job = yaml.safe_load((file := write_job(tmp_path)).read_text())

    def plan(annotations: dict[str, Any], *options: str) -> Any:
        job["metadata"]["annotations"] = {f"gvm.rlhflow.dev/{key}": value for key, value in annotations.items()}
        file.write_text(yaml.safe_dump(job))
        return planned(str(file), "--json", *options)

    noted, options = {"gpu": "H100", "prompt-tokens": "52"}, ("--gpu=H200", "--prompt-tokens=70")
    assert plan(noted).stdout == plan({}, "--gpu=H100", "--prompt-tokens=52").stdout != plan({}).stdout
    assert plan(noted, *options).stdout == plan({}, *options).stdout
    assert json.loads(plan({"response-tokens": "9000"}).stdout)["assumed"]["response_tokens"] == 3072
    assert "gvm.rlhflow.dev/gpu 'V100' is not known" in plan({"gpu": "V100"}).stderr
    assert "prompt-tokens 'few' is not a number" in plan({"prompt-tokens": "few"}).stderr


def test_an_evaluation_costs_as_much_as_sampling_its_responses_on_all_gpus(tmp_path: Path) -> None:
    sets = [{"name": "heldout", "holdOut": 512, "samples": 4, "temperature": 1.0}]  # as many as an iteration draws
    file = write_job(tmp_path, evaluation={"everyIterations": 20, "datasets": sets})
    plan = json.loads(planned(str(file), "--json").stdout)
    seconds = len([0, 20, 40, 60, 80, 90]) * plan["stages"][0]["seconds"] + 90 * plan["iteration"]["seconds"]
    assert plan["gpu_hours"] == pytest.approx(8 * seconds / 3600)


@pytest.mark.parametrize("name", ["7b-two-nodes", "paper/7b/raftpp-gvm-paper", "paper/7b/grpo-gvm-paper"])
def test_the_7b_examples_fit_gpus_of_80_gb_but_not_without_gradient_checkpointing(tmp_path: Path, name: str) -> None:
    (tmp_path / "config.json").write_text(json.dumps(QWEN_7B))
    file, options = ROOT / f"examples/{name}.yaml", ("--gpu", "A100-80", "--model", str(tmp_path))
    done = planned(str(file), *options)
    assert done.exit_code == 0, done.output
    assert "7,615,616,512 parameters" in done.output
    job = yaml.safe_load(file.read_text())
    job["spec"]["learner"]["gradientCheckpointing"] = False
    (tmp_path / "job.yaml").write_text(yaml.safe_dump(job))
    assert planned(str(tmp_path / "job.yaml"), *options).exit_code == 2


def planned_32b(folder: Path, *changes: tuple[str, Any]) -> dict[str, Any]:
    (folder / "config.json").write_text(json.dumps(QWEN3_32B))
    job = yaml.safe_load((ROOT / "examples/32b-long-responses.yaml").read_text())
    for path, value in changes:
        *parents, name = path.split(".")
        reduce(getitem, parents, job["spec"])[name] = value
    (folder / "job.yaml").write_text(yaml.safe_dump(job))
    return json.loads(planned(str(folder / "job.yaml"), "--gpu", "H100", "--model", str(folder), "--json").stdout)


def test_the_32b_example_fits_because_it_offloads_activations(tmp_path: Path) -> None:
    offloaded, kept = planned_32b(tmp_path), planned_32b(tmp_path, ("learner.offloadActivations", False))
    assert offloaded["problems"] == []
    assert kept["problems"][0].endswith("; set learner.offloadActivations: true")
    assert kept["learner_memory"]["peak"] - offloaded["learner_memory"]["peak"] == 62 * 49_152 * 2 * 5120
    assert (kept["offloaded_per_pod"], offloaded["offloaded_per_pod"]) == (0, 8 * 64 * 2 * 2**29)


def test_what_is_offloaded_must_fit_the_pod_s_memory(tmp_path: Path) -> None:
    small = ("learner.resources", {"limits": {"memory": "256Gi", "nvidia.com/gpu": 8}})
    (problem,) = planned_32b(tmp_path, small)["problems"]
    assert "256Gi is less than the 549.8 GB that each pod may offload" in problem
    (remedy,) = planned_32b(tmp_path, small, ("learner.offloadActivations", False))["problems"]
    assert remedy.endswith("set learner.offloadActivations: true and learner.resources.limits.memory: 829Gi")


def test_sequences_that_the_model_cannot_hold_are_an_error(tmp_path: Path) -> None:
    job, other = str(write_job(tmp_path)), tmp_path / "short"
    other.mkdir()
    (other / "config.json").write_text(json.dumps(QWEN_1_5B | {"max_position_embeddings": 512}))
    assert planned(job).exit_code == 0
    done = planned(job, "--model", str(other))
    assert done.exit_code != 0
    said = f"{done.stderr}{done.exception}"
    assert "spec.rollout.maxResponseTokens" in said
    assert f"'{other}' supports only 512" in said


def test_the_plan_says_that_it_leaves_out_an_agents_time(tmp_path: Path) -> None:
    job = str(write_job(tmp_path))
    assert "spec.environment" not in planned(job).stderr
    assert "the time of tools and agents" in planned(job, "--set", "environment.tools=[tools:add]").stderr


def test_an_fp8_cache_holds_twice_the_sequences(tmp_path: Path) -> None:
    half, whole = (
        planned_32b(tmp_path, ("rollout.engineArgs.kv-cache-dtype", dtype))["server_memory"]
        for dtype in ("fp8", "auto")
    )
    per_sequence = 64 * 2 * 8 * 128 * (2048 + 32_000) / 4  # layers, keys and values, heads, width; on four GPUs
    assert half["num_sequences"] == half["KV cache"] // per_sequence
    assert whole["num_sequences"] == half["num_sequences"] // 2


def test_with_vllm_s_lora_support_a_sync_does_not_read_the_model(tmp_path: Path) -> None:
    plan = json.loads(planned(str(write_job(tmp_path, model={"lora": {"serving": "adapter"}})), "--json").output)
    from_the_learner = plan["iteration"]["bytes_per_sync"] * 2 / 4  # two of four servers
    assert plan["stages"][2]["seconds"] == pytest.approx(from_the_learner / 1.25e9)


def test_an_adapter_needs_hardly_any_memory_for_the_optimiser_and_sends_megabytes(tmp_path: Path) -> None:
    full = json.loads(planned(str(write_job(tmp_path)), "--json").output)
    lora = json.loads(planned(str(write_job(tmp_path, model={"lora": {"rank": 16}})), "--json").output)
    assert lora["learner_memory"]["weights"] == full["learner_memory"]["weights"]
    assert lora["learner_memory"]["optimiser"] < 0.02 * full["learner_memory"]["optimiser"]
    assert "reference" not in lora["learner_memory"]
    assert lora["iteration"]["bytes_per_sync"] < 0.03 * full["iteration"]["bytes_per_sync"]


def test_the_time_to_add_an_adapter_is_not_hidden_by_sampling(tmp_path: Path) -> None:
    slow_servers = {"replicas": 1, "concurrency": 16}
    file = write_job(tmp_path, model={"lora": {"rank": 16}}, algorithm={"maxStaleness": 1}, rollout=slow_servers)
    plan = json.loads(planned(str(file), "--json").output)
    sampling, _, sync = (stage["seconds"] for stage in plan["stages"])
    assert sync > 3.0e9 / 2e9, "the model's 3 GB are read again"
    assert plan["iteration"]["seconds"] == pytest.approx(sampling + sync + plan["allocation"]["seconds"])


def test_what_zero_3_keeps_on_the_host_is_not_counted(tmp_path: Path) -> None:
    def memory(offload: str) -> dict[str, int]:
        file = write_job(tmp_path, learner=ONE_GPU | {"zeroStage": 3, "offload": offload})
        learner_memory: dict[str, int] = json.loads(planned(str(file), "--json").output)["learner_memory"]
        return learner_memory

    assert {"gradients", "optimiser"} <= memory("none").keys()
    assert not {"gradients", "optimiser"} & memory("optimizer").keys()
    assert memory("all")["weights"] < memory("optimizer")["weights"]


def test_overlapped_stages_take_as_long_as_the_slower_one(tmp_path: Path) -> None:
    def seconds(backend: str) -> list[float]:
        slow_servers = {"replicas": 1, "concurrency": 16}
        file = write_job(tmp_path, algorithm={"maxStaleness": 1}, rollout=slow_servers, weightSync={"backend": backend})
        plan = json.loads(planned(str(file), "--json").output)
        with_gpus = plan["iteration"]["seconds"] - plan["allocation"]["seconds"]
        return [*(stage["seconds"] for stage in plan["stages"]), with_gpus]

    sampling, training, sync, whole = seconds("nccl")
    assert whole == pytest.approx(max(sampling, training) + sync)
    sampling, training, sync, whole = seconds("http")
    assert sampling > training, "or the two formulas would agree"
    assert whole == pytest.approx(max(sampling, training + sync))


@pytest.mark.parametrize(
    "changes",
    [
        {"rollout": {"resources": {"limits": {"nvidia.com/gpu": 2}}}},
        {"model": {"lora": {"rank": 16}}, "weightSync": {"backend": "nccl"}},
    ],
    ids=["tensor parallelism", "an adapter over NCCL"],
)
def test_each_server_gets_the_whole_model_once(tmp_path: Path, changes: dict[str, Any]) -> None:
    plan = json.loads(planned(str(write_job(tmp_path, **changes)), "--json").output)
    assert plan["iteration"]["bytes_per_sync"] == 4 * 2 * 1_543_714_304


def test_gpus_that_servers_and_learner_share_count_once(tmp_path: Path) -> None:
    done = planned(str(write_job(tmp_path, rollout={"colocate": True})))
    assert "4 GPUs: learner and servers both stay in memory" in done.output
    turns = {"colocate": True, "engineArgs": {"enable-sleep-mode": True}}
    assert "sleeping server" in planned(str(write_job(tmp_path, rollout=turns))).output


def test_copies_of_the_model_in_one_server_count_like_servers(tmp_path: Path) -> None:
    four = {"replicas": 4, "resources": {"limits": {"nvidia.com/gpu": 1}}}
    one = {
        "replicas": 1,
        "resources": {"limits": {"nvidia.com/gpu": 4}},
        "engineArgs": {"data-parallel-size": 4},
    }
    servers, copies = (
        json.loads(planned(str(write_job(tmp_path, rollout=rollout)), "--json").output) for rollout in (four, one)
    )
    assert copies["stages"][:2] == servers["stages"][:2]
    assert copies["iteration"]["bytes_per_sync"] == servers["iteration"]["bytes_per_sync"] / 4, "they share a download"


@pytest.mark.parametrize(("given", "size"), [(2_000_000_000, 2 * 10**9), ("2.5g", 25 * 10**8), ("2G", 2**31)])
def test_a_cache_of_a_given_size_takes_the_place_of_the_share(tmp_path: Path, given: int | str, size: int) -> None:
    args = {"kv-cache-memory-bytes": given, "gpu-memory-utilization": 0.01, "max-num-batched-tokens": "8K"}
    job = load_job(write_job(tmp_path, rollout={"engineArgs": args}))
    estimated = Estimate(job, model_shape(QWEN_1_5B), "A100-80", Assumptions(prompt_tokens=512, response_tokens=1536))
    assert estimated.server.cache == size
    assert estimated.servers_fit


def test_json_has_the_same_in_bytes_and_adds_up(tmp_path: Path) -> None:
    plan = json.loads(planned(str(write_job(tmp_path)), "--json").output)
    parts = plan["learner_memory"]
    assert parts.pop("peak") == sum(parts.values())
    assert parts["weights"] == 2 * 1_543_714_304
    assert plan["iteration"]["bytes_per_sync"] == 4 * 2 * 1_543_714_304
    assert plan["iteration"]["seconds"] == pytest.approx(
        sum(stage["seconds"] for stage in (*plan["stages"], plan["allocation"]))
    )
    assert plan["problems"] == []


@pytest.mark.parametrize(
    ("changes", "gpu", "expected"),
    [
        ({"learner": {"gradientCheckpointing": False}}, "A100-40", "set learner.microBatchTokens: "),
        ({"learner": {"microBatchTokens": 400_000}}, "A100-80", "set learner.microBatchTokens: "),
        ({"learner": {"microBatchTokens": 28_672}}, "RTX-4090", "needs 24.8 GB on each GPU"),  # with CUDA's own 1.5 GB
        ({"learner": ONE_GPU, "rollout": {"replicas": 1, "colocate": True}}, "RTX-4090", "offload: optimizer"),
        ({"rollout": {"maxResponseTokens": 900_000}, "learner": {"microBatchTokens": 901_024}}, "L4", "spec.rollout: "),
        ({"rollout": {"engineArgs": {"kv-cache-memory-bytes": "80g"}}}, "A100-80", "a cache of 80g makes a server"),
        ({"rollout": {"engineArgs": {"kv-cache-memory-bytes": "1m"}}}, "A100-80", "a cache of 1m holds no sequence"),
        ({"rollout": {"engineArgs": {"max-num-batched-tokens": "8kb"}}}, "A100-80", "tokens: 8kb is not a size"),
    ],
)
def test_job_that_cannot_fit_is_refused_with_the_field_to_change(
    tmp_path: Path, changes: dict[str, Any], gpu: str, expected: str
) -> None:
    done = planned(str(write_job(tmp_path, **changes)), "--gpu", gpu)
    assert done.exit_code == 2
    assert expected in done.output


def test_the_field_that_is_named_does_make_it_fit(tmp_path: Path) -> None:
    assumed = Assumptions(prompt_tokens=512, response_tokens=1536)
    shape = model_shape(QWEN_1_5B)
    before = load_job(write_job(tmp_path, learner={"gradientCheckpointing": False}))
    after = load_job(write_job(tmp_path, learner={"gradientCheckpointing": True}))
    assert faults(Estimate(before, shape, "A100-40", assumed))
    assert not faults(Estimate(after, shape, "A100-40", assumed))


def test_gpus_that_cannot_share_the_heads_are_refused_with_the_most_that_can(tmp_path: Path) -> None:
    done = planned(str(write_job(tmp_path, rollout={"resources": {"limits": {"nvidia.com/gpu": 8}}})))
    assert done.exit_code == 2
    assert "8 GPUs cannot share the 12 attention heads" in done.output
    assert "set rollout.engineArgs.tensor-parallel-size: 4" in done.output


def test_a_model_of_the_hub_that_cannot_be_reached_is_one_line_with_the_fix(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    done = planned(str(ROOT / "examples/qwen2.5-math-1.5b.yaml"))
    assert done.exit_code == 2
    (line,) = done.output.splitlines()
    assert "cannot be downloaded from the hub" in line
    assert "put the model's config.json into a folder and pass it with --model" in line
    other = planned(str(ROOT / "examples/qwen2.5-math-1.5b.yaml"), "--model", "org/other")
    assert "config.json of 'org/other' cannot be downloaded from the hub" in other.output


def test_bad_input_gets_one_line_with_the_fix(tmp_path: Path) -> None:
    file = write_job(tmp_path)
    assert f"--gpu 'V100' is not known; give one of {', '.join(GPUS)}" in planned(str(file), "--gpu", "V100").output
    without = str(ROOT / "examples/arithmetic.yaml")
    assert "spec.rollout.resources: requests no GPU" in planned(without, "--gpu", "H100").output
    (tmp_path / "config.json").write_text('{"model_type": "ours"}')
    assert "model_type 'ours' is not known to transformers" in planned(str(file)).output
    (tmp_path / "config.json").write_text('{"model_type": "llama"}')
    assert "config.json has no hidden_size" in planned(str(file)).output


SMOLLM2 = {
    "model_type": "llama",
    "vocab_size": 49_152,
    "hidden_size": 576,
    "intermediate_size": 1536,
    "num_hidden_layers": 30,
    "num_attention_heads": 9,
    "num_key_value_heads": 3,
    "tie_word_embeddings": True,
}


def word_problems(**changes: dict[str, Any]) -> Any:
    job = yaml.safe_load((ROOT / "examples/word-problems.yaml").read_text())
    job["spec"]["learner"]["microBatchTokens"] = 4096  # as in the runs that were measured
    for part, fields in changes.items():
        job["spec"][part] |= fields
    return validate_job(job).spec


def test_a_job_without_gpus_gets_its_memory_and_disk_space(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)
    result = planned("examples/arithmetic.yaml")
    assert result.exit_code == 0, result.output
    assert "peak memory" in result.stdout
    assert "disk space" in result.stdout
    plan = json.loads(planned("examples/arithmetic.yaml", "--json").stdout)
    assert 3.2 <= plan["memory"]["peak"] / 2**30 <= 4.2, "runs took 3.2 GiB, and 3.9 with torch's CUDA build"
    weights = (ROOT / "examples/arithmetic/policy/model.safetensors").stat().st_size
    assert plan["disk"]["final model"] == pytest.approx(weights, rel=0.01)


def test_the_readme_s_job_fits_a_laptop_and_needs_less_for_shorter_sequences(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("gvm_cli.plan.command.memory_here", lambda: 16 * 2**30)
    (tmp_path / "config.json").write_text(json.dumps(SMOLLM2))

    def activations(*options):
        done = planned(str(ROOT / "examples/reverse.yaml"), "--model", str(tmp_path), "--json", *options)
        assert done.exit_code == 0, done.output
        return json.loads(done.stdout)["memory"]["learner: activations"]

    assert activations("--prompt-tokens=32", "--response-tokens=4") == pytest.approx(activations() / 2)
    assert activations("--prompt-tokens=10") == pytest.approx(activations() / 4)


@pytest.mark.parametrize(
    ("gib", "options", "code", "is_short"),
    [(64, [], 0, False), (16, [], 0, True), (16, ["--prompt-tokens=1024"], 2, True), (2, [], 2, True)],
)
def test_a_guessed_length_of_prompts_fails_no_job_on_cpus(tmp_path, monkeypatch, gib, options, code, is_short) -> None:
    monkeypatch.setattr("gvm_cli.plan.command.memory_here", lambda: gib * 2**30)
    monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=10**12))
    (tmp_path / "config.json").write_text(json.dumps(SMOLLM2))
    done = planned(str(ROOT / "examples/first.yaml"), "--model", str(tmp_path), *options)
    assert (done.exit_code, "GB of memory, but this machine has" in " ".join(done.output.split())) == (code, is_short)


@pytest.mark.parametrize(("limit", "code"), [("1500Mi", 2), ("2048Mi", 0)])
def test_a_limit_below_its_request_is_an_error(tmp_path, limit, code) -> None:
    memory = "--set=rollout.resources.{}.memory={}".format
    done = planned(str(write_job(tmp_path)), memory("requests", "2Gi"), memory("limits", limit))
    assert (done.exit_code, "less than its request of 2Gi" in " ".join(done.output.split())) == (code, bool(code))


def test_estimates_on_cpus_are_near_what_runs_of_smollm2_took() -> None:
    shape = model_shape(SMOLLM2)
    assert estimate_on_cpus(word_problems(), shape).needs.memory == pytest.approx(14 * 2**30, rel=0.1)
    once = word_problems(algorithm={"maxIterations": 1}, model={"dtype": "auto"})
    assert estimate_on_cpus(once, shape).needs.disk == pytest.approx(2.6e9, rel=0.05)


def test_job_too_large_for_the_machine_gets_a_fix_that_makes_it_fit() -> None:
    shape, room = model_shape(SMOLLM2), Room(memory=12 * 10**9, disk=10**10)
    (fault,) = cpu_faults(word_problems(), shape, room)
    assert fault.endswith("but this machine has 12.0 GB; set learner.microBatchTokens: 1024")
    assert cpu_faults(word_problems(learner={"microBatchTokens": 1024}), shape, room) == []
    memory, disk = cpu_faults(word_problems(), shape, Room(memory=4 * 10**9, disk=10**9))
    assert memory.endswith("train an adapter (model.lora) or a smaller model")
    assert "needs 4.8 GB of disk space, but this folder has 1.0 GB free" in disk


def test_plan_shows_one_gpu_in_the_singular_and_fractional_hours(tmp_path: Path) -> None:
    job = yaml.safe_load((file := write_job(tmp_path)).read_text())
    job["spec"]["algorithm"] = {"maxIterations": 1, "promptsPerIteration": 64}
    job["spec"]["rollout"] |= {"replicas": 1, "colocate": True}
    job["spec"]["learner"] |= ONE_GPU
    file.write_text(yaml.safe_dump(job))
    said = planned(str(file)).stdout
    assert said.startswith("1 GPU: ")
    assert 0 < float(said.partition("most likely ")[2].partition(". ")[0]) < 1


def test_gpus_are_found_however_they_are_written() -> None:
    assert [gpu_named(name) for name in ("h100", "A100-80GB", "rtx 4090")] == ["H100", "A100-80", "RTX-4090"]


@pytest.mark.parametrize(
    ("storage", "is_too_small"),
    [({"size": "80Gi"}, True), ({"size": "111Gi"}, False), ({"existingClaim": "mine", "size": "1Gi"}, False)],
)
def test_a_claim_without_room_for_the_checkpoints_is_named(
    tmp_path: Path, storage: dict[str, str], is_too_small: bool
) -> None:
    job = yaml.safe_load((ROOT / "examples/qwen2.5-math-1.5b.yaml").read_text())
    job["spec"]["storage"] = storage
    (tmp_path / "job.yaml").write_text(yaml.safe_dump(job))
    (tmp_path / "config.json").write_text(json.dumps(QWEN_1_5B))
    done = CliRunner().invoke(app, ["plan", str(tmp_path / "job.yaml"), "--model", str(tmp_path)])
    said = " ".join(done.output.split())
    assert "A checkpoint takes 21.6 GB, and up to 5 exist at once." in said
    assert ("is too small for that; raise it to 111Gi." in said) == is_too_small


@pytest.mark.parametrize(("stage", "num_resident"), [(2, 7_615_616_512), (3, 7_615_616_512 // 2 + 10**9)])
def test_a_teacher_takes_memory_and_time_on_the_learner(tmp_path: Path, stage: int, num_resident: int) -> None:
    for name, configuration in (("policy", QWEN_1_5B), ("teacher", QWEN_7B)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "config.json").write_text(json.dumps(configuration))

    def planned(algorithm: dict[str, Any]) -> dict[str, Any]:
        spec = {
            "model": {"path": str(tmp_path / "policy")},
            "dataset": {"path": "d"},
            "algorithm": {"name": "grpo", "advantage": "own:advantage", **algorithm},
            "allocation": {"policy": "uniform"},
            "rollout": {"resources": ONE_GPU["resources"]},
            "learner": {"processesPerNode": 2, "resources": {"limits": {"nvidia.com/gpu": 2}}, "zeroStage": stage},
        }
        head = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "a"}}
        (tmp_path / "job.yaml").write_text(json.dumps(head | {"spec": spec}))
        arguments = ["plan", str(tmp_path / "job.yaml"), "--json", "--teacher", str(tmp_path / "teacher")]
        return json.loads(CliRunner().invoke(app, arguments).stdout)

    alone, taught = planned({}), planned({"teacher": {"path": "org/large"}})
    assert (alone["model"]["teacher"], taught["model"]["teacher"]["width"]) == (None, 3584)
    # Besides its weights: with ZeRO 3 a whole head, and for 16,384 tokens their outputs and a tenth of their logits.
    size = 2 * (num_resident + (stage == 3) * 152_064 * 3584 + 16_384 * 3584) + 12 * 151_936 * 1639
    more = {"teacher": size, "peak": alone["learner_memory"]["peak"] + size}
    assert taught["learner_memory"] == alone["learner_memory"] | more
    # Its one pass has 7.07 billion parameters, and attention in 28 layers of width 3,584 over 2,048 tokens.
    # Between the matrix products it moves 22 MB per token.
    per_token = (2 * 7.07e9 + 2 * 28 * 3584 * 2048) / (0.4 * 312e12) + 21.8e6 / (0.6 * 2039e9)
    num_tokens = taught["iteration"]["tokens_trained"] - taught["iteration"]["tokens_shared"]
    added = taught["stages"][1]["seconds"] - alone["stages"][1]["seconds"]
    assert added == pytest.approx(num_tokens * per_token / 2, rel=0.03)


@pytest.mark.parametrize("kind", ARCHITECTURES)
def test_the_meta_device_agrees_with_the_formulas(kind: str) -> None:
    config = configured(kind, 5)
    _, counts, _ = inspect_model(json.loads(config.to_json_string()))
    if kind in HAVE_EXPERTS:  # the formula gives shared experts and dense layers no adapter
        del counts["linear_widths"]
    assert counts == {name: getattr(shape_of(config), name) for name in counts}


def test_families_without_a_formula_are_planned(tmp_path: Path) -> None:
    file, shapes = write_job(tmp_path, model={"lora": {}}), {}
    for kind in ("gpt2", "qwen3_5", "olmoe", "mamba"):
        (tmp_path / "config.json").write_text(AutoConfig.for_model(kind).to_json_string())
        done = planned(str(file), "--json", "--set=dataset.maxPromptTokens=512", "--set=rollout.maxResponseTokens=512")
        assert done.exit_code == 0, done.output
        shapes[kind] = json.loads(done.stdout)["model"]
    assert shapes["gpt2"]["num_parameters"] == 124_439_808
    assert shapes["qwen3_5"]["num_recurrent"] == shapes["qwen3_5"]["num_layers"] * 3 / 4
    assert shapes["qwen3_5"]["num_frozen"] > 0
    assert shapes["olmoe"]["num_active"] < shapes["olmoe"]["num_parameters"] / 4


@pytest.mark.parametrize("colocate", [False, True])
@pytest.mark.parametrize("gpu", ["RTX-4090", "A100-40", "H100"])
def test_a_remedy_gives_a_job_that_fits_and_has_no_warning(tmp_path: Path, gpu: str, colocate: bool) -> None:
    learner = {"processesPerNode": 1, "resources": {"limits": {"memory": "96Gi", "nvidia.com/gpu": 1}}}
    file = write_job(tmp_path, learner=learner, rollout={"replicas": 1, "colocate": colocate})
    (tmp_path / "config.json").write_text(json.dumps(QWEN_7B))
    problem = json.loads(planned(str(file), "--gpu", gpu, "--json").stdout)["problems"][0]
    for_new_run = problem.partition("; set ")[2].partition(". ")[0]
    changes = [change.replace(": ", "=", 1) for change in for_new_run.split(" and ")]
    done = planned(str(file), "--gpu", gpu, *(f"--set={change}" for change in changes))
    assert (done.exit_code, done.stderr) == (0, ""), problem
    assert ("model.lora" in problem) == ("learner.learningRate=3e-05" in changes) == (colocate and gpu != "H100")


def idle_without_stragglers(plan: dict[str, Any]) -> float:
    gpus, seconds = plan["num_gpus"], plan["iteration"]["seconds"]
    return float(plan["idle_share"] - plan["stages"][0]["waiting"] * gpus["servers"] / (seconds * gpus["all"]))


def test_gpus_that_take_turns_are_idle_for_half_of_their_hours_and_while_stragglers_finish(tmp_path: Path) -> None:
    file = write_job(tmp_path, evaluation={"datasets": []})
    result = json.loads(planned(str(file), "--json", "--network", "1e9").stdout)
    waiting = result["allocation"]["seconds"] / result["iteration"]["seconds"]
    assert (0 < waiting < 0.03, idle_without_stragglers(result)) == (True, pytest.approx(0.5 + waiting / 2))
    assert result["idle_share"] > idle_without_stragglers(result)
    assert result["gpu_hours"] == pytest.approx(8 * 90 * result["iteration"]["seconds"] / 3600)


@pytest.mark.parametrize(
    ("changes", "share"),
    [
        ([], 3 / 5),  # with uniformly distributed rates, 0 to 4 accepted samples are equally likely
        (["algorithm.klCoefficient=0.01"], 1),
        (["evaluation.metric=reward"], 1),
        (["algorithm.name=raftpp", "algorithm.replay=null"], 0.5),
        (["algorithm.name=raftpp", "algorithm.replay.responsesPerIteration=512"], 0.5 + 0.25 * 89 / 90),
    ],
)
def test_only_samples_with_a_gradient_count_as_trained(tmp_path: Path, changes: list[str], share: float) -> None:
    (tmp_path / "config.json").write_text(json.dumps(QWEN_1_5B))
    options = ("--model", str(tmp_path), "--json", *(f"--set={change}" for change in changes))
    work = json.loads(planned(str(ROOT / "examples/qwen2.5-math-1.5b.yaml"), *options).stdout)["iteration"]
    assert work["tokens_trained"] == pytest.approx(share * 2048 * (512 + 1536), abs=1)


def test_a_measured_share_of_trained_samples_replaces_the_derived_one(tmp_path: Path) -> None:
    work = json.loads(planned(str(write_job(tmp_path)), "--json", "--trained-share=0.25").stdout)["iteration"]
    assert work["tokens_trained"] == 512 * 2048


@pytest.mark.parametrize(
    ("name", "config"),
    [
        *((name, QWEN_1_5B) for name in ("qwen2.5-math-1.5b", "private-model", "queue", "spot")),
        ("7b-two-nodes", QWEN_7B),
        ("topology", QWEN_7B),
        ("32b-long-responses", QWEN3_32B),
    ],
)
def test_the_examples_keep_h100s_busy(tmp_path: Path, name: str, config: dict[str, Any]) -> None:
    (tmp_path / "config.json").write_text(json.dumps(config))
    options = ("--model", str(tmp_path), "--gpu", "H100", "--json", "--set=evaluation.datasets=[]")
    done = planned(str(ROOT / f"examples/{name}.yaml"), *options)
    assert done.exit_code == 0, done.output
    assert idle_without_stragglers(json.loads(done.stdout)) <= 0.25
