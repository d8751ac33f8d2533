"""`gvm init`, `gvm plan` and `gvm validate` on architectures whose configurations are unlike Llama's."""

import json
import shutil
from pathlib import Path

import pytest
from job_cases import ROOT
from transformers import AutoConfig
from typer.testing import CliRunner

from gvm_checks.plan.model_shape import model_shape
from gvm_cli.main import app

GEMMA_4 = {
    "model_type": "gemma4_text",
    "architectures": ["Gemma4ForCausalLM"],
    "hidden_size": 256,
    "intermediate_size": 768,
    "num_hidden_layers": 6,
    "num_attention_heads": 12,
    "num_key_value_heads": 6,
    "num_global_key_value_heads": 2,
    "attention_k_eq_v": True,
    "head_dim": 32,
    "global_head_dim": 64,
    "vocab_size": 1024,
    "enable_moe_block": True,
    "num_experts": 4,
    "top_k_experts": 2,
    "moe_intermediate_size": 64,
}


def gvm(*arguments):
    return CliRunner().invoke(app, arguments, catch_exceptions=False)


def test_a_model_whose_layers_differ_is_planned_and_checked_with_the_sizes_of_each(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copytree(ROOT / "examples/arithmetic/policy", "model")
    Path("model/config.json").write_text(json.dumps(GEMMA_4))
    Path("rows.csv").write_text("prompt,answer\n1+1=,2\n1+2=,3\n")
    assert "Sized for 8" in gvm("init", "--model=model", "--dataset=rows.csv", "--gpus=8", "--gpu=H100").stdout
    assert (gvm("plan", "job.yaml").exit_code, gvm("validate", "job.yaml").exit_code) == (0, 0)
    said = gvm("validate", "job.yaml", "--set=rollout.resources.limits={nvidia.com/gpu: 3}").stderr
    assert "3 GPUs cannot share the 12 attention heads (2 for keys and values)" in said
    shape = model_shape(GEMMA_4)
    assert (shape.num_pairs, shape.head_dim, shape.num_experts_used) == (6, 32, 2)


def test_a_configuration_with_an_infinite_number_is_read():
    saved = AutoConfig.for_model("bamba", num_hidden_layers=2).to_json_string()
    assert "__float__" in saved
    assert model_shape(json.loads(saved)).num_layers == 2


def test_a_model_with_several_stacks_of_layers_is_refused():
    with pytest.raises(ValueError, match="'blt' is not one stack of layers"):
        model_shape(json.loads(AutoConfig.for_model("blt").to_json_string()))
