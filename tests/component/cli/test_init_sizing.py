"""The jobs that `gvm init` sizes for GPUs, as `gvm validate`, `gvm plan` and the operator see them."""

import itertools
import json
import re
from datetime import UTC, datetime

import pytest
import yaml
from benchmarks.plan.models import CONFIGS
from benchmarks.plan.times import against_logs, against_peer
from typer.testing import CliRunner

from gvm_api.load import parse_job
from gvm_cli.init.machine import Machine, choose_machine
from gvm_cli.init.model import read_model
from gvm_cli.init.plan import DataPlan, RewardPlan
from gvm_cli.init.recipe import Recipe
from gvm_cli.init.sizing import sized_job
from gvm_cli.main import app
from gvm_cli.plan.workload import Assumptions
from gvm_operator.decision.acceptance import VALID, accept
from gvm_operator.decision.observed import Observed

MODELS = ("Qwen2.5-0.5B", "Qwen2.5-1.5B", "Qwen3-4B", "Qwen2-7B", "Qwen2.5-14B", "Qwen3-32B")
MATRIX = itertools.product(MODELS, (1, 2, 3, 8, 16), ("RTX-4090", "A100-40", "L40S", "H100"), (200, 7000, 500_000))


def gvm(*arguments):
    return CliRunner().invoke(app, list(map(str, arguments)))


def model_folder(parent, name):
    (folder := parent / name).mkdir(exist_ok=True)
    config = CONFIGS[name] | {"max_position_embeddings": 32_768, "architectures": ["Qwen2ForCausalLM"]}
    (folder / "config.json").write_text(json.dumps(config))
    for file in ("model.safetensors", "vocab.json"):
        (folder / file).touch()
    return folder


def detected(folder, monkeypatch, listed):
    (program := folder / "nvidia-smi").write_text(f"#!/bin/sh\necho '{listed}'\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(folder))
    return choose_machine(1, "")


def sized(parent, name, machine, num_rows=500_000, lengths=(), **options):
    held_out = min(500, num_rows // 10)
    data = DataPlan(
        path="org/data",
        question="prompt",
        answer="answer",
        rates="pass_rate",
        evaluation={"holdOut": held_out},
        num_prompts=num_rows - held_out,
        is_counted=True,
        lengths=lengths,
    )
    model, reward = read_model(str(model_folder(parent, name))), RewardPlan(type="math", note="")
    return sized_job(Recipe(model=model, data=data, reward=reward, **{"algorithm": "grpo", **options}), machine)


@pytest.mark.parametrize(
    ("name", "num_gpus", "gpu", "num_rows"),
    # Every seventh case still has each pair of model and number of GPUs.
    [pytest.param(*case, marks=[pytest.mark.slow] if index % 7 else []) for index, case in enumerate(MATRIX)],
)
def test_each_job_passes_without_a_warning_or_init_says_what_would_fit(tmp_path, name, num_gpus, gpu, num_rows):
    try:
        text, notes = sized(tmp_path, name, Machine(num_gpus=num_gpus, gpu=gpu), num_rows)
    except ValueError as error:
        assert name in MODELS[-2:]
        count, gpu = re.search(r"nothing fits .* would fit with --gpus (\d+) --gpu ([\w-]+)", str(error)).groups()
        text, notes = sized(tmp_path, name, Machine(num_gpus=(num_gpus := int(count)), gpu=gpu), num_rows)
    (file := tmp_path / "job.yaml").write_text(text)
    validated, planned = gvm("validate", "--static", file), gvm("plan", file, "--gpu", gpu)
    assert (validated.exit_code, planned.exit_code, planned.stderr) == (0, 0, "")
    assert validated.stderr == "not tried: the prompts, rewards and tools, because --static skips the dry run\n"
    said = " ".join(planned.stdout.split())
    assert "too small" not in said
    assert "inefficient" not in said
    assert int(said.split()[0]) <= num_gpus
    assert re.search(r"The run takes .*? idle", said)[0] in " ".join(notes)
    manifest = yaml.safe_load(text)
    accepted = accept(Observed(job=manifest, now=datetime.now(UTC)))
    assert accepted.message == VALID
    spec = accepted.job.spec
    assert spec.algorithm.prompts_per_iteration <= num_rows - spec.evaluation.datasets[0].hold_out
    assert spec.algorithm.max_staleness == (not spec.rollout.colocate)
    assert spec.algorithm.updates_per_iteration <= 2
    assert spec.learner.learning_rate == (1e-5 if spec.model.lora else 1e-6)
    assert ("ReadWriteMany" in spec.storage.access_modes) == (spec.learner.replicas > 1)
    assert spec.storage.claim_retention_policy == "Retain"
    assert (spec.rollout.max_response_tokens >= 8192) == name.startswith("Qwen3")


@pytest.mark.parametrize(
    ("name", "machine", "options", "has_lora"),
    [
        ("Qwen2.5-1.5B", Machine(num_gpus=1, gpu="RTX-4090"), {}, False),
        ("Qwen2-7B", Machine(num_gpus=1, gpu="H100"), {}, False),
        ("Qwen2-7B", Machine(num_gpus=1, gpu="H100"), {"lora": True}, True),
        ("Qwen2-7B", Machine(num_gpus=1, gpu="H100", host_memory=128 * 2**30), {}, True),
        ("Qwen2-7B", Machine(num_gpus=1, gpu="RTX-4090"), {}, True),
    ],
)
def test_lora_is_used_if_asked_or_if_nothing_else_fits(tmp_path, name, machine, options, has_lora):
    spec = parse_job(sized(tmp_path, name, machine, **options)[0], source="job").spec
    assert (spec.model.lora is not None) == has_lora


@pytest.mark.parametrize(("options", "algorithm"), [([], "grpo"), (["--algorithm", "raftpp"], "raftpp")])
def test_the_command_writes_the_recipe_and_validate_names_what_wastes_it(tmp_path, options, algorithm):
    (data := tmp_path / "sums.csv").write_text("prompt,answer\n" + "".join(f"{n}+1,{n + 1}\n" for n in range(1000)))
    file, model = tmp_path / "job.yaml", model_folder(tmp_path, "Qwen2.5-1.5B")
    done = gvm("init", file, "--model", model, "--dataset", data, "--reward=exact", "--gpus=16", "--gpu=h100", *options)
    assert ("GPU hours" in done.stdout, "samples per prompt" in done.stdout) == (True, True), done.output
    spec = parse_job(file.read_text(), source="job").spec
    assert (spec.algorithm.name, spec.allocation.policy) == (algorithm, "gvm_select")
    assert not spec.sketches_gradients
    assert spec.evaluation.datasets[0].temperature == 1
    assert gvm("validate", file).stderr == ""
    (turns,) = gvm("validate", file, "--set", "algorithm.maxStaleness=0").stderr.splitlines()
    assert "take turns" in turns
    (rarely,) = gvm("validate", file, "--set", "algorithm.maxIterations=4").stderr.splitlines()
    assert "1.8 visits each for 900 prompts" in rarely


@pytest.mark.parametrize(
    ("listed", "gpu", "origin"),
    [
        ("NVIDIA H100 80GB HBM3, 81559", "H100", "detected"),
        ("NVIDIA A100-SXM4-40GB, 40960", "A100-40", "detected"),
        ("NVIDIA A100 80GB PCIe, 81920", "A100-80", "detected"),
        ("NVIDIA GeForce RTX 4090, 24564", "RTX-4090", "detected"),
        ("NVIDIA L4, 23034", "L4", "detected"),
        ("NVIDIA H200, 143771", "H200", "detected"),
        ("NVIDIA RTX A6000, 49140", "L40S", "the closest"),
        ("No devices were found", "A100-80", "assumed; give"),
    ],
)
def test_the_gpu_is_detected(tmp_path, monkeypatch, listed, gpu, origin):
    machine = detected(tmp_path, monkeypatch, listed)
    assert (machine.gpu, machine.origin[: len(origin)]) == (gpu, origin)


def test_a_job_for_a_smaller_gpu_than_all_known_ones_is_unsized(tmp_path, monkeypatch):
    _, notes = sized(tmp_path, "Qwen2.5-0.5B", detected(tmp_path, monkeypatch, "NVIDIA GeForce RTX 3060, 12288"))
    assert re.match("The job is unsized.*RTX 3060 has 12 GB", notes[-1])
    assert "A100" not in " ".join(notes)


def test_long_prompts_get_room_and_a_full_batch_or_a_note(tmp_path):
    machine = Machine(num_gpus=2, gpu="H100")
    text, notes = sized(tmp_path, "Qwen2.5-1.5B", machine, lengths=[15_000] * 4)
    spec = parse_job(text, source="job").spec
    assert (spec.dataset.max_prompt_tokens, spec.algorithm.prompts_per_iteration) == (8192, 4096)
    assert "may be longer" not in " ".join(notes)
    _, notes = sized(tmp_path, "Qwen2.5-1.5B", machine, lengths=[100, *[50_000] * 3])
    assert "75% of the prompts may be longer" in " ".join(notes)


@pytest.mark.parametrize(
    ("name", "template", "thinks"),
    [("ours", "<think>", True), ("ours", "{{ messages }}", False), ("Qwen3-4B-Base", "<think>", False)],
)
def test_the_chat_template_shows_whether_a_model_thinks(tmp_path, name, template, thinks):
    folder = model_folder(tmp_path, "Qwen3-4B").rename(tmp_path / name)
    (folder / "tokenizer_config.json").write_text(json.dumps({"chat_template": template}))
    assert read_model(str(folder)).thinks == thinks


def test_planned_training_times_are_within_a_factor_of_two_of_public_logs():
    ratios = [row.training / row.planned_training for row in against_logs()]
    assert len(ratios) == 14
    assert 0.5 <= min(ratios) <= max(ratios) <= 2


@pytest.mark.parametrize("name", ["Qwen2.5-1.5B", "Qwen2-7B"])
@pytest.mark.parametrize("num_gpus", [2, 8])
def test_the_recommended_job_is_busy_and_cheaper_than_the_calculated_peer(name, num_gpus):
    planned, gain = against_peer(name, num_gpus, Assumptions(prompt_tokens=512, response_tokens=1536))
    assert planned.idle_share <= 0.25
    assert gain >= 1.4
