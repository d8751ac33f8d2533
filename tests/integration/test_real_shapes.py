"""One iteration by `gvm run` on policies with the widths, heads and vocabularies of real models, and random weights.

| shape | what is special |
|---|---|
| Qwen2.5-Math-1.5B | the paper's two stages: norms of gradients over a vocabulary of 152k, one matrix at both ends |
| Qwen3-0.6B | a head of its own, as the larger ones have; ZeRO 3 on two ranks |
| Qwen3-30B-A3B | a mixture of experts, with 8 instead of 128 |
| Llama-3.2-1B | scaled rotary frequencies; grpo; recomputed activations |
| Gemma-2-2B | soft-capped logits and attention scores; bfloat16; half the vocabulary, or it takes 20 GB |

These have two layers each. The job files of the paper's experiments run as well, with one layer of their models. A case
takes minutes and most of 24 GB of memory: `make test-slow`.
"""

import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.support.job_files import read_job, set_fields
from tests.support.real_shapes import write_policy

pytestmark = [pytest.mark.slow, pytest.mark.servers]

ROOT = Path(__file__).parents[2]
TIMEOUT_SECONDS = 7200
"""A busy machine is no fault of the code under test; alone, a case takes minutes."""
NUM_PROMPTS = 8
CASES: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "Qwen2.5-Math-1.5B": (
        {},
        {
            "allocation": {"policy": "gvm_paper", "pilotSamples": 2, "samplesPerPrompt": 4},
            "learner": {"zeroStage": 0},
        },
    ),
    "Qwen3-0.6B": ({"tie_word_embeddings": False}, {"learner": {"processesPerNode": 2, "zeroStage": 3}}),
    "Qwen3-30B-A3B": ({"num_experts": 8, "num_experts_per_tok": 2, "vocab_size": 32_000}, {}),
    "Llama-3.2-1B": (
        {},
        {
            "algorithm": {"name": "grpo"},
            "allocation": {"samplesPerPrompt": 4},
            "learner": {"gradientCheckpointing": True, "zeroStage": 0},
        },
    ),
    "Gemma-2-2B": ({"vocab_size": 128_000}, {"model": {"dtype": "bfloat16"}}),
}
"""Changes to the configuration, and to the job."""
RECIPES = {
    "1.5b/grpo-gvm-paper": ("Qwen2.5-Math-1.5B", 151_936),
    "7b/raftpp-gvm-paper": ("Qwen2.5-Math-7B", 16_000),  # with the whole vocabulary the learner alone takes 26 GB
}
"""Job files in examples/paper, with the shape of their model and the size of the vocabulary."""


@pytest.fixture(autouse=True)
def _weights_deleted_afterwards(tmp_path):
    """pytest keeps every test's folder, and together these cases would fill over 40 GB. The logs stay."""
    yield
    for folder in (tmp_path / "policy", tmp_path / "run/checkpoints"):
        if folder.exists():
            shutil.rmtree(folder)


def write_job(folder: Path, name: str) -> Path:
    """A job whose samples are accepted where they end in an even digit, as half of the vocabulary's entries do."""
    configuration, changes = CASES[name]
    write_policy(folder / "policy", name, num_hidden_layers=2, **configuration)
    rows = [{"prompt": f"What is {n} + {n}?", "answer": str(2 * n)} for n in range(NUM_PROMPTS)]
    (folder / "train.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    spec: dict[str, dict[str, Any]] = {
        "model": {"path": str(folder / "policy"), "dtype": "float32"},
        "dataset": {"path": str(folder / "train.jsonl"), "maxPromptTokens": 64},
        "reward": {"type": "regex", "pattern": "[02468]$"},
        "algorithm": {
            "name": "raftpp",
            "maxIterations": 1,
            "promptsPerIteration": NUM_PROMPTS,
            "updatesPerIteration": 2,
        },
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 2},
        "evaluation": {"datasets": []},
        "rollout": {
            "maxResponseTokens": 16,
            "concurrency": 16,
            "engineArgs": {"max-num-batched-tokens": 256},  # with which vLLM warms up
            "requestTimeoutSeconds": TIMEOUT_SECONDS,
        },
        "learner": {"microBatchTokens": 256, "learningRate": 1e-5},
        "weightSync": {"timeoutSeconds": TIMEOUT_SECONDS},
        "runPolicy": {"startupDeadlineSeconds": TIMEOUT_SECONDS, "backoffLimit": 0},
    }
    for section, values in changes.items():
        spec[section] |= values
    job = {
        "apiVersion": "gvm.rlhflow.dev/v1alpha1",
        "kind": "GVMTrainingJob",
        "metadata": {"name": "real-shape"},
        "spec": spec,
    }
    file = folder / "job.yaml"
    file.write_text(yaml.safe_dump(job))
    return file


def write_recipe(folder: Path, recipe: str) -> Path:
    """One of the paper's jobs for one machine, with fewer and shorter samples. Random weights box no answers."""
    name, num_vocab = RECIPES[recipe]
    write_policy(folder / "policy", name, num_hidden_layers=1, vocab_size=num_vocab)
    rows = [{"id": str(n), "problem": f"What is {n} + {n}?", "answer": str(2 * n)} for n in range(5)]
    train, held_out = folder / "train.jsonl", folder / "held_out.jsonl"
    train.write_text("".join(json.dumps(row) + "\n" for row in rows[1:]))
    held_out.write_text(json.dumps(rows[0]) + "\n")
    job = read_job(ROOT / f"examples/paper/{recipe}.yaml")
    datasets = job["spec"]["evaluation"]["datasets"]
    changes = {
        "model": {"path": str(folder / "policy"), "dtype": "float32"},
        "dataset.path": str(train),
        "dataset.maxPromptTokens": 240,
        "evaluation.datasets": [each | {"path": str(held_out), "samples": 2} for each in datasets],
        "reward": {"type": "regex", "pattern": "[02468]$"},
        "algorithm.maxIterations": 1,
        "algorithm.promptsPerIteration": 4,
        "rollout": {
            "maxResponseTokens": 8,
            "concurrency": 16,
            "engineArgs": {"max-num-batched-tokens": 256},
            "requestTimeoutSeconds": TIMEOUT_SECONDS,
        },
        "learner.processesPerNode": 1,
        "learner.resources": {},
        "weightSync.timeoutSeconds": TIMEOUT_SECONDS,
        "runPolicy": {"startupDeadlineSeconds": TIMEOUT_SECONDS, "backoffLimit": 0},
    }
    set_fields(job["spec"], changes)
    file = folder / "job.yaml"
    file.write_text(yaml.safe_dump(job))
    return file


def run(job: Path) -> tuple[dict[str, Any], dict[str, Any]]:
    """The lines of metrics.jsonl before and after the iteration, which must have changed and saved the model."""
    run_dir = job.with_name("run")
    command = [sys.executable, "-m", "gvm_cli.main", "run", str(job), "--run-dir", str(run_dir)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    logs = "".join(f"\n== {log.name}\n{log.read_text()[-3000:]}" for log in sorted((run_dir / "logs").glob("*.log")))
    assert done.returncode == 0, done.stdout + done.stderr + logs
    print(done.stdout)
    before, after = (json.loads(line) for line in (run_dir / "metrics.jsonl").read_text().splitlines())
    assert 0.0 < after["accept_rate"] < 1.0
    assert after["grad_norm"] > 0.0
    assert after["num_updates_skipped"] == 0
    assert list((run_dir / "checkpoints/final").glob("*.safetensors"))
    return before, after


@pytest.mark.parametrize("name", CASES)
def test_a_real_shape_goes_through_a_whole_iteration(tmp_path: Path, name: str) -> None:
    _, after = run(write_job(tmp_path, name))
    assert after["parity_mean_abs"] < (0.05 if name.startswith("Gemma") else 1e-4)
    assert after["step"] == 2


@pytest.mark.parametrize("recipe", RECIPES)
def test_a_job_of_the_paper_runs_in_the_shape_of_its_model(tmp_path: Path, recipe: str) -> None:
    before, after = run(write_recipe(tmp_path, recipe))
    assert after["parity_mean_abs"] < 1e-4
    assert (after["step"], after["num_samples_pilot"], after["num_samples_main"]) == (4, 16, 16)
    sets = ["math500", "minerva_math", "olympiad_bench", "aime24", "amc23"]
    assert list(before["eval"]) == list(after["eval"]) == sets
