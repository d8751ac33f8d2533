"""`gvm validate` names settings of the optimiser and the adapter with which a run cannot learn."""

from pathlib import Path

import pytest
from typer.testing import CliRunner

from gvm_cli.main import app

ADAPTER = "model.lora.rank=8"


@pytest.mark.parametrize(
    ("settings", "code", "said"),
    [
        ([ADAPTER, "learner.learningRate=1e-6"], 0, "1e-06 is too low for an adapter (model.lora) to learn much"),
        ([ADAPTER, "learner.learningRate=null"], 0, None),
        (["learner.learningRate=1e-8"], 0, "too low for all weights"),
        (["learner.learningRate=1e5"], 2, "did you mean 1.0e-05?"),
        (["learner.learningRate=0.1"], 0, "0.1 would destroy most models"),
        (["learner.warmupSteps=500"], 0, "500 exceeds the run's 80 optimiser steps"),
        (["model.lora.targetModules=[all-linear]"], 2, "or leave it empty for all"),
        (["model.lora.targetModules=[q_proj, attn_out]"], 2, "'attn_out' does not match a linear layer"),
        (["model.lora.targetModules=[lm_head]"], 2, "'lm_head' does not match"),
        (["model.lora.targetModules=[mlp.q_proj]"], 2, "'mlp.q_proj' does not match"),
        (["model.lora.targetModules=[self_attn.q_proj]", "learner.learningRate=1e-5"], 0, None),
        (["learner.learningRate=null", "learner.warmupSteps=10"], 0, None),
    ],
)
def test_validate_names_them(settings, code, said, monkeypatch):
    monkeypatch.chdir(Path(__file__).parents[3])
    options = [f"--set={setting}" for setting in settings]
    result = CliRunner().invoke(app, ["validate", "examples/arithmetic.yaml", "--static", *options])
    assert result.exit_code == code, result.output
    assert said in result.stderr if said else "spec." not in result.stderr
