"""The disturbed jobs: short runs that go through every stage of an iteration."""

import json
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import yaml
from safetensors.numpy import save_file

Spec = dict[str, Any]

_EXAMPLE = Path("examples/arithmetic").absolute()
_NUM_TOKENS, _WIDTH = 18, 16
_ONE_THREAD = [{"name": "OMP_NUM_THREADS", "value": "1"}]  # several threads would add in any order

_SCHEDULES: dict[str, Spec] = {
    # Single samples, replay and predicted rates. Two ranks share the optimiser.
    "raftpp": {
        "algorithm": {"name": "raftpp"},
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 1},
        "learner": {"processesPerNode": 2, "zeroStage": 2},
    },
    # A pilot, gradient norms, a plan and a second stage.
    "two_stage": {
        "algorithm": {"name": "grpo"},
        "allocation": {"policy": "gvm_paper", "samplesPerPrompt": 4, "pilotSamples": 2},
        "learner": {"zeroStage": 0},
    },
    # The run decides to sample in groups. Not with vLLM, whose prefix cache holds no prompts as short as these.
    "dear_prefill": {
        "algorithm": {"name": "raftpp", "promptsPerIteration": 64},
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 0.5, "prices": {"prefilled": 20.0, "trained": 1.0}},
        "learner": {"zeroStage": 0},
    },
    # Rates from a column, which the arithmetic example lacks.
    "known_rates": {
        "algorithm": {"name": "raftpp", "promptsPerIteration": 96},
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 0.25},
        "learner": {"zeroStage": 0},
    },
    # As in the GPU examples: GRPO with gvm_auto and predicted rates, and the servers sample while the learner trains.
    "gvm_auto": {
        "algorithm": {"name": "grpo", "baseline": "group", "promptsPerIteration": 96, "maxStaleness": 1},
        "allocation": {"policy": "gvm_auto"},
        "learner": {"zeroStage": 0},
    },
    # The recommended job, with overlap, and with the weights divided between two ranks.
    "recommended": {
        "algorithm": {"name": "grpo", "baseline": "weighted", "promptsPerIteration": 96, "maxStaleness": 1},
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 0.25},
        "learner": {"processesPerNode": 2, "zeroStage": 3},
    },
    # Three iterations are open, and weights are synced while they are sampled.
    "ahead": {
        "algorithm": {"name": "grpo", "baseline": "weighted", "promptsPerIteration": 96, "maxStaleness": 2},
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 0.25},
        "learner": {"zeroStage": 0},
    },
}
SCHEDULES = tuple(_SCHEDULES)


def write_job(folder: Path, schedule: str, *, iterations: int, on_vllm: bool, settings: Spec | None = None) -> Path:
    """Write a job file, and everything that the job needs, into a directory. Returns the file.

    Unless vLLM is requested, the servers are `benchmarks.chaos.server`, which start within a second. `settings`
    replace fields of the job, by section.
    """
    sections = _SCHEDULES[schedule]
    spec = _on_vllm() if on_vllm else _on_fast_servers(folder)
    spec["algorithm"] = {"maxIterations": iterations, "promptsPerIteration": 16, "updatesPerIteration": 2}
    spec["algorithm"] |= sections["algorithm"]
    spec["allocation"] = sections["allocation"]
    if schedule == "known_rates" and not on_vllm:
        spec["allocation"] = sections["allocation"] | {"knownRates": {"column": "rate"}}
    if schedule == "dear_prefill" and not on_vllm:  # groups only save what a prompt does not share with others
        spec["dataset"] |= {"promptTemplate": "{prompt}={prompt}", "maxPromptTokens": 9}
    rate = 1e-4 if on_vllm else 1e-3
    spec["learner"] = {"learningRate": rate, "microBatchTokens": 512, "env": _ONE_THREAD} | sections["learner"]
    spec["storage"] = {"checkpointEveryIterations": 2}
    spec["runPolicy"] = {"backoffLimit": 1000}
    for section, fields in (settings or {}).items():
        spec[section] |= fields
    head = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "chaos"}}
    file = folder / f"{schedule}.yaml"
    file.write_text(yaml.safe_dump({**head, "spec": spec}, sort_keys=False))
    return file


def num_ranks(schedule: str) -> int:
    """Number of learner processes."""
    return int(_SCHEDULES[schedule]["learner"].get("processesPerNode", 1))


def is_repeatable(schedule: str) -> bool:
    """Whether the job's samples and weights do not depend on timing."""
    return bool(_SCHEDULES[schedule]["algorithm"].get("maxStaleness", 0) <= 1)


def _on_vllm() -> Spec:
    """The arithmetic example."""
    return {
        "model": {"path": str(_EXAMPLE / "policy"), "dtype": "float32"},
        "dataset": {"path": str(_EXAMPLE / "train.jsonl"), "idField": "id", "maxPromptTokens": 32},
        "reward": {"type": "exact", "pattern": r"#(\d+)$", "timeoutSeconds": 60},
        "rollout": {"maxResponseTokens": 40, "env": _ONE_THREAD},
        "evaluation": _evaluation(_EXAMPLE / "eval.jsonl"),
    }


def _on_fast_servers(folder: Path) -> Spec:
    """The task is to name digits that occur in the sum of two numbers. The policy is a single table."""
    policy, prompts = folder / "policy", folder / "prompts.jsonl"
    if not policy.exists():
        _write_policy(policy)
    rows = [
        {"id": f"{a}+{b}", "prompt": f"{a}+{b}", "answer": str(b), "rate": f"{a}/9"}
        for a in range(10)
        for b in range(10)
    ]
    prompts.write_text("".join(json.dumps(row) + "\n" for row in rows))
    held_out = folder / "held-out.jsonl"
    held_out.write_text("".join(json.dumps(row | {"prompt": f"1{row['prompt']}"}) + "\n" for row in rows))
    command = ["python", "-m", "benchmarks.chaos.server", str(policy)]
    return {
        "model": {"path": str(policy), "dtype": "float32"},
        "dataset": {"path": str(prompts), "idField": "id", "useChatTemplate": False, "maxPromptTokens": 8},
        "reward": {"type": "regex", "pattern": "{answer}", "timeoutSeconds": 60},
        "rollout": {
            "maxResponseTokens": 8,
            "engineArgs": {"block-size": 1},
            "podTemplate": {"spec": {"containers": [{"name": "vllm", "command": command}]}},
        },
        "evaluation": _evaluation(held_out),
    }


def _evaluation(path: Path) -> Spec:
    dataset = {"name": "heldout", "path": str(path), "idField": "id", "limit": 16, "temperature": 1.0}
    return {"everyIterations": 3, "datasets": [dataset]}


def _write_policy(folder: Path) -> None:
    """A Llama without layers and the arithmetic example's tokenizer."""
    folder.mkdir(parents=True)
    for name in ("tokenizer.json", "tokenizer_config.json"):
        shutil.copy(_EXAMPLE / "policy" / name, folder)
    config = {
        "architectures": ["LlamaForCausalLM"],
        "model_type": "llama",
        "vocab_size": _NUM_TOKENS,
        "hidden_size": _WIDTH,
        "intermediate_size": _WIDTH,
        "num_hidden_layers": 0,
        "num_attention_heads": 1,
        "num_key_value_heads": 1,
        "max_position_embeddings": 128,
        "rms_norm_eps": 1e-6,
        "tie_word_embeddings": False,
        "bos_token_id": None,
        "eos_token_id": 1,
        "pad_token_id": 0,
    }
    (folder / "config.json").write_text(json.dumps(config))
    generator = np.random.default_rng(0)
    matrix = (_NUM_TOKENS, _WIDTH)
    weights = {
        "model.embed_tokens.weight": generator.normal(size=matrix),
        "model.norm.weight": np.ones(_WIDTH),
        "lm_head.weight": generator.normal(size=matrix) / 4,
    }
    floats = {name: weight.astype(np.float32) for name, weight in weights.items()}
    save_file(floats, folder / "model.safetensors", metadata={"format": "pt"})
