"""`--set` has the same effect as editing the file."""

import json
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from gvm_api.load import InvalidJobError, load_with_warnings
from gvm_cli.main import app

JOB = """
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata: {name: a}
spec:
  model: {path: org/model}
  dataset: {path: /data/train.jsonl, systemPrompt: Think.}
  rollout: {resources: &both {limits: {memory: 1Gi}}}
  learner: {resources: *both}
  evaluation: {datasets: [{name: test, path: /data/test.jsonl}]}
"""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "job.yaml").write_text(JOB)
    return tmp_path / "job.yaml"


@pytest.mark.parametrize(
    ("override", "place", "value"),
    [
        ("algorithm.maxIterations=40", "spec.algorithm.maxIterations", 40),
        ("spec.learner.learningRate=1e-5", "spec.learner.learningRate", 1e-5),
        ("metadata.name=b", "metadata.name", "b"),
        ("dataset.shuffle=false", "spec.dataset.shuffle", False),
        ("model.revision=0123", "spec.model.revision", "0123"),
        ("dataset.promptTemplate={prompt}", "spec.dataset.promptTemplate", "{prompt}"),
        ("dataset.systemPrompt=End with: x=1, #2", "spec.dataset.systemPrompt", "End with: x=1, #2"),
        ("dataset.systemPrompt=null", "spec.dataset.systemPrompt", None),
        ("dataset.answerField=", "spec.dataset.answerField", ""),
        ("runPolicy.cleanupPolicy=None", "spec.runPolicy.cleanupPolicy", "None"),
        ("model.lora.targetModules=[q_proj, v_proj]", "spec.model.lora.targetModules", ["q_proj", "v_proj"]),
        ("model.lora={}", "spec.model.lora.rank", 16),
        ("model.lora.rank=null", "spec.model.lora", None),
        ("model.chatTemplateKwargs.enable_thinking=false", "spec.model.chatTemplateKwargs.enable_thinking", False),
        ("evaluation.datasets[0].limit=5", "spec.evaluation.datasets.0.limit", 5),
        ("evaluation.datasets.test.split=2024", "spec.evaluation.datasets.0.split", "2024"),
        ("evaluation.datasets[1]={name: b, path: b.csv}", "spec.evaluation.datasets.1.name", "b"),
        ("evaluation.datasets.test=null", "spec.evaluation.datasets", []),
        (r"learner.resources.limits.nvidia\.com/gpu=1", "spec.rollout.resources.limits", {"memory": "1Gi"}),
    ],
)
def test_a_field_gets_the_value(file: Path, override: str, place: str, value: object) -> None:
    setting: Any = load_with_warnings(file, [override])[0].model_dump(mode="json")
    for key in place.split("."):
        setting = setting[int(key) if key.isdecimal() else key]
    assert json.dumps(setting) == json.dumps(value)


@pytest.mark.parametrize(
    ("override", "message"),
    [
        ("algorithm.maxIterations", "is not FIELD=VALUE"),
        ("algorithm..seed=1", "is not FIELD=VALUE"),
        ("=1", "is not FIELD=VALUE"),
        ("algorithm.maxIteration=4", "did you mean 'maxIterations'"),
        ("dataset.systemPromt=null", "did you mean 'systemPrompt'"),
        ("algorithm.maxIterations=many", "spec.algorithm.maxIterations: 'many' is not valid"),
        ("model.path.x=1", "spec.model.path is 'org/model', which has no field x"),
        ("evaluation.datasets.dev.limit=1", "without an entry dev; use an index up to [1], or test"),
        ("model.lora.targetModules=[a", "the value is not YAML"),
        ("rollout.stop=[###]", "quote text with signs in it"),
        ("rollout.stop=[Question:]", "quote it, as in ['Question:']"),
    ],
)
def test_a_change_that_cannot_be_made_is_named(file: Path, override: str, message: str) -> None:
    with pytest.raises(InvalidJobError) as raised:
        load_with_warnings(file, [override])
    (problem,) = raised.value.problems
    assert message in problem


def test_commands_apply_changes_in_their_order(file: Path) -> None:
    changes = ["--set", "metadata.name=b", "--set", "metadata.name=c"]
    assert "OK (c)" in CliRunner().invoke(app, ["validate", str(file), *changes]).stdout
    assert "name: c-rollout" in CliRunner().invoke(app, ["render", str(file), *changes]).stdout


@pytest.mark.parametrize(
    ("override", "words"),
    [
        ("dataset.systemPrompt=Be brief,algorithm.seed=2", "'algorithm.seed=2' is part of this value"),
        (r"rollout.stop=[\n\n]", r"\n stays a backslash"),
        (r"dataset.promptTemplate={prompt}\nanswer:", r"\n stays a backslash"),
        ("dataset.systemPrompt=None", "write null to unset"),
        (r'rollout.stop=["\n\n"]', ""),
        (r"dataset.systemPrompt=If x=1,y=2, write \text{x \neq y} in \boxed{}", ""),
        (r"reward.pattern=\n(\d+)", ""),
    ],
)
def test_a_value_that_is_probably_not_meant_literally_gets_a_warning(tmp_path, override, words):
    (tmp_path / "job.yaml").write_text(JOB)
    _, warnings = load_with_warnings(tmp_path / "job.yaml", [override])
    assert [words in str(warning) for warning in warnings] == ([True] if words else [])


@pytest.mark.parametrize("command", ["doctor", "probe"])
def test_trials_apply_changes_too(tmp_path, command):
    (tmp_path / "job.yaml").write_text(JOB)
    result = CliRunner().invoke(app, [command, str(tmp_path / "job.yaml"), "--set", "rollout.topP=0.5"])
    assert "spec.rollout.topP: 0.5" in f"{result.output}{result.exception}"
