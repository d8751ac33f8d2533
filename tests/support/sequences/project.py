"""The smallest project that trains: a model with one layer, a few sums, and a job with relative paths."""

import importlib
import json
import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import load_file
from tests.support.job_files import set_fields
from tests.support.sequences.commands import EVALUATION_TEMPERATURE, Weights
from transformers import AutoModelForCausalLM, Qwen2Config
from transformers.utils.logging import disable_progress_bar

from gvm_api import yaml_format
from gvm_api.spec import API_VERSION, KIND

NUM_ROWS, NUM_HELD_OUT = 18, 6
HELD_OUT = {"name": "heldout", "path": "sums.jsonl", "holdOut": NUM_HELD_OUT, "temperature": EVALUATION_TEMPERATURE}
ARITHMETIC = Path(__file__).parents[3] / "examples/arithmetic"
SOLVING = {
    "model.path": str(ARITHMETIC / "stronger_policy"),
    "dataset": {"path": str(ARITHMETIC / "tune.jsonl"), "maxPromptTokens": 10},
    "reward": {"type": "exact", "pattern": r"#(\d+)$", "workers": 1},
    "algorithm": {"name": "raftpp", "maxIterations": 12, "promptsPerIteration": 16, "updatesPerIteration": 1},
    "allocation": {"policy": "uniform", "samplesPerPrompt": 1},
    "rollout.maxResponseTokens": 44,
    "learner.stopOnCollapse": True,
    "evaluation": {"datasets": []},
}
"""The settings for a model that solves most sums, and so has something to lose."""
_POLICY = ARITHMETIC / "policy"
_IMPORTED_LATE = ("deepspeed.runtime.zero.muon.muon_optimizer", "transformers.models.qwen2.tokenization_qwen2")


def write_project(folder: Path, settings: Mapping[str, Any]) -> None:
    """Write job.yaml with these changes, sums.jsonl and the model `base`."""
    write_model(folder / "base", seed=0)
    append_rows(folder / "sums.jsonl", range(NUM_ROWS))
    spec = {
        "model": {"path": "./base", "dtype": "float32"},
        "dataset": {"path": "sums.jsonl", "maxPromptTokens": 16},
        "reward": {"type": "regex", "pattern": "{answer}", "workers": 1, "timeoutSeconds": 60},
        "algorithm": {
            "name": "grpo",
            "baseline": "group",
            "maxIterations": 2,
            "promptsPerIteration": 12,
            "updatesPerIteration": 1,
        },
        "allocation": {"policy": "uniform", "samplesPerPrompt": 3},
        "rollout": {"maxResponseTokens": 4},
        "learner": {"learningRate": 0.03, "warmupSteps": 0, "zeroStage": 0},
        "weightSync": {"paritySamples": 1},
        "evaluation": {"everyIterations": 1, "datasets": [HELD_OUT]},
        "storage": {"checkpointEveryIterations": 2, "keepLast": 1, "saveSamples": False},
    }
    set_fields(spec, dict(settings))
    job = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "sums"}, "spec": spec}
    (folder / "job.yaml").write_text(yaml_format.dump(job))


def write_model(folder: Path, *, seed: int) -> None:
    """Write random weights, with the tokenizer of the arithmetic example."""
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_attention_heads": 1, "num_key_value_heads": 1}
    tokens = {"vocab_size": 18, "bos_token_id": None, "eos_token_id": 1, "pad_token_id": 0}
    config = Qwen2Config.from_dict(sizes | tokens | {"num_hidden_layers": 1, "initializer_range": 0.2})
    torch.manual_seed(seed)
    AutoModelForCausalLM.from_config(config).save_pretrained(folder)  # type: ignore[no-untyped-call]
    for name in ("tokenizer.json", "tokenizer_config.json", "chat_template.jinja"):
        shutil.copy(_POLICY / name, folder)


def append_rows(file: Path, numbers: Iterable[int]) -> None:
    """Add a different sum for each number. A response is accepted if it contains the sum's last digit."""
    with file.open("a") as rows:
        rows.writelines(json.dumps({"prompt": f"{n}+1=", "answer": str((n + 1) % 10)}) + "\n" for n in numbers)


def read_weights(folder: Path) -> Weights:
    """The weights of a model, or those of an adapter added to the base model that it names."""
    if (folder / "model.safetensors").exists():
        return load_file(folder / "model.safetensors")
    config = json.loads((folder / "adapter_config.json").read_text())
    weights = read_weights(Path(config["base_model_name_or_path"]))
    adapter = load_file(folder / "adapter_model.safetensors")
    for name in weights:
        layer = f"base_model.model.{name.removesuffix('.weight')}"
        if f"{layer}.lora_A.weight" in adapter:
            change = adapter[f"{layer}.lora_B.weight"] @ adapter[f"{layer}.lora_A.weight"]
            weights[name] = weights[name] + config["lora_alpha"] / config["r"] * change
    return weights


def are_equal(first: Weights, second: Weights) -> bool:
    """Up to the rounding of merging an adapter, which is far less than one update."""
    return first.keys() == second.keys() and all(torch.allclose(first[name], second[name], atol=1e-5) for name in first)


def warm_up() -> None:
    """Import what a learner only imports while it runs, so that its forks need not."""
    torch.set_num_threads(1)
    disable_progress_bar()  # type: ignore[no-untyped-call]
    for module in _IMPORTED_LATE:
        importlib.import_module(module)
