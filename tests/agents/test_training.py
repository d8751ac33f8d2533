"""All frameworks train one small model with random weights, under `gvm run` with vLLM and DeepSpeed."""

import json
from collections import defaultdict

import numpy as np
import pyarrow.parquet as pq
import pytest
import torch
import yaml
from real_runs import finish, metrics, start
from safetensors.numpy import load_file
from scripted_episodes import tokenizer_with
from tests.agents.test_playing import SCRIPTS
from transformers import Qwen2Config, Qwen2ForCausalLM

pytestmark = pytest.mark.servers


def write_policy(folder):
    """Its turns are short, because the end token is likely."""
    tokenizer = tokenizer_with()
    shape = {"hidden_size": 64, "intermediate_size": 64, "num_attention_heads": 2, "num_key_value_heads": 2}
    config = Qwen2Config(vocab_size=len(tokenizer), num_hidden_layers=1, eos_token_id=tokenizer.eos_token_id, **shape)
    torch.manual_seed(0)
    model = Qwen2ForCausalLM(config)
    with torch.no_grad():
        model.model.embed_tokens.weight[:, 0] = 1
        model.lm_head.weight[:, 0] = 0
        model.lm_head.weight[tokenizer.convert_tokens_to_ids([tokenizer.eos_token, *'"}']), 0] = 0.5
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)


def test_the_episodes_of_every_framework_are_judged_and_trained_on(tmp_path):
    write_policy(tmp_path / "policy")
    rows = [
        {"id": case, "case": case, "prompt": f"6 times {number}?", "answer": 6 * number}
        for number, case in enumerate(SCRIPTS)
    ]
    (tmp_path / "train.jsonl").write_text("".join(f"{json.dumps(row)}\n" for row in rows))
    spec = {
        "model": {"path": str(tmp_path / "policy"), "dtype": "float32"},
        "dataset": {"path": str(tmp_path / "train.jsonl"), "idField": "id", "maxPromptTokens": 12288},
        "environment": {"agent": "framework_agents:run_for_luck", "maxTurns": 2, "stepTimeoutSeconds": 120},
        "reward": {"type": "environment", "failureReward": 0},
        "algorithm": {"maxIterations": 1, "promptsPerIteration": len(rows), "updatesPerIteration": 1},
        "allocation": {"policy": "uniform", "samplesPerPrompt": 4},
        "rollout": {"maxResponseTokens": 1024},
        "learner": {"learningRate": 1e-3, "warmupSteps": 0},
        "evaluation": {"datasets": []},
        "storage": {"saveSamples": True},
    }
    spec["environment"]["concurrency"] = 8
    job = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "agents"}}
    (tmp_path / "job.yaml").write_text(yaml.safe_dump(job | {"spec": spec}))
    run = tmp_path / "run"
    finish(start(tmp_path / "job.yaml", run, draws=False), run)

    rewards = defaultdict(list)
    for sample in pq.read_table(next((run / "samples").glob("*.parquet"))).to_pylist():
        rewards[sample["prompt_id"]].append(sample["reward"])
    assert {case: len(each) for case, each in rewards.items()} == dict.fromkeys(SCRIPTS, 4)
    assert [case for case, each in rewards.items() if None in each] == []
    with_gradient = [case for case, each in rewards.items() if len(set(each)) > 1]
    for framework in ("openai_agents", "langchain", "pydantic_ai", "smolagents", "litellm", "anthropic"):
        assert any(case.startswith(framework) for case in with_gradient)

    assert metrics(run)[-1]["parity_mean_abs"] < 1e-4, "learner and server agree on the tokens' probabilities"
    before, after = (load_file(each / "model.safetensors") for each in (tmp_path / "policy", run / "checkpoints/final"))
    assert max(np.abs(before[name] - after[name]).max() for name in before) > 1e-4
