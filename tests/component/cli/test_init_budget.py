"""What the jobs of `gvm init` cost according to `gvm plan`, with and without --gpu-hours."""

import json
import re
from pathlib import Path

import pytest
from nvidia_stand_in import nvidia_driver
from tests.support.public_configs import CONFIGS
from typer.testing import CliRunner

from gvm_api.load import load_job
from gvm_cli.main import app

ONE_GPU = ("--gpus=1", "--gpu=H100")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("sums.csv").write_text("prompt,answer\n" + "".join(f"{n}+1,{n + 1}\n" for n in range(5100)))
    for name in ("Qwen3-4B", "Qwen3-30B-A3B"):
        Path(name).mkdir()
        Path(name, "config.json").write_text(json.dumps(CONFIGS[name] | {"max_position_embeddings": 40_960}))
        for file in ("model.safetensors", "vocab.json"):
            Path(name, file).touch()


def init(*options, model="Qwen3-4B"):
    command = ["init", "--force", f"--model={model}", "--dataset=sums.csv", "--reward=exact"]
    return CliRunner().invoke(app, [*command, *options])


def plan(*options):
    return json.loads(CliRunner().invoke(app, ["plan", "job.yaml", "--json", *options]).stdout)


def evaluation_share(planned):
    return planned["evaluation"]["seconds"] * planned["num_gpus"]["all"] / 3600 / planned["gpu_hours"]


def test_a_thinking_model_on_one_gpu_is_evaluated_often_in_under_a_tenth_of_its_time():
    assert init(*ONE_GPU).exit_code == 0
    spec = load_job(Path("job.yaml")).spec
    assert (spec.evaluation.every_iterations, spec.storage.checkpoint_every_iterations) == (None, None)
    assert evaluation_share(planned := plan()) < 0.1
    assert planned["evaluation"]["seconds"] >= plan("--set=evaluation.everyIterations=15")["evaluation"]["seconds"]


@pytest.mark.parametrize(("hours", "batch", "is_shortened"), [(10_000, 512, False), (100, 512, True), (45, 256, True)])
def test_a_budget_takes_iterations_first_and_then_the_batch(hours, batch, is_shortened):
    done = init(*ONE_GPU, f"--gpu-hours={hours}")
    assert "leaves out start-up, judging and checkpoints" in done.stdout
    algorithm, planned = load_job(Path("job.yaml")).spec.algorithm, plan()
    assert (algorithm.samples_per_iteration, algorithm.max_iterations < 90) == (batch, is_shortened)
    assert planned["gpu_hours"] <= hours
    assert evaluation_share(planned) < 0.1
    if is_shortened:
        assert plan(f"--set=algorithm.maxIterations={algorithm.max_iterations + 1}")["gpu_hours"] > hours


def test_too_small_a_budget_is_refused_with_the_least_one_which_shorter_responses_lower():
    refused = init(*ONE_GPU, "--gpu-hours=10")
    assert (refused.exit_code, Path("job.yaml").exists()) == (2, False)
    least = float(re.search(r"at least ([\d.]+)\. .*--max-response-tokens", " ".join(refused.stderr.split()))[1])
    assert init(*ONE_GPU, f"--gpu-hours={least - 0.1}").exit_code == 2
    assert init(*ONE_GPU, f"--gpu-hours={least}").exit_code == 0
    assert plan()["gpu_hours"] <= least
    assert init(*ONE_GPU, "--gpu-hours=10", "--max-response-tokens=8192").exit_code == 0


@pytest.mark.parametrize(("hours", "gpus"), [("0", 1), ("-5", 1), ("nan", 1), ("inf", 1), ("10", 0)])
def test_a_budget_without_a_meaning_is_refused(hours, gpus):
    refused = init(f"--gpus={gpus}", f"--gpu-hours={hours}")
    assert (refused.exit_code, "gpu-hours" in refused.stderr, hours in refused.stderr) == (2, True, True)


def test_a_job_that_cannot_be_priced_gets_no_budget(tmp_path, monkeypatch):
    nvidia_driver(tmp_path, monkeypatch, "NVIDIA GeForce RTX 3060, 12288, 8.6")
    assert "needs an estimate" in init("--gpus=1", "--gpu-hours=100").stderr


def test_init_says_what_a_mixture_of_experts_lacks_also_if_the_job_is_unsized(tmp_path, monkeypatch):
    nvidia_driver(tmp_path, monkeypatch, "NVIDIA GeForce RTX 3060, 12288, 8.6")
    for machine in (["--gpus=4", "--gpu=H200"], ["--gpus=1"], ["--gpus=0"]):
        assert "no expert parallelism and no routing replay" in init(*machine, model="Qwen3-30B-A3B").stdout
