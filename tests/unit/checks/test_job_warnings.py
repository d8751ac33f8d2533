"""`gvm validate` warns of valid jobs that will not do what their author expects."""

import json
from pathlib import Path

import pytest
from job_cases import RANKED, job_with
from typer.testing import CliRunner

from gvm_api.load import InvalidJobError, validate_job
from gvm_checks.job_checks import check_job
from gvm_cli.main import app

FITTING = {"spec/model/path": "org/model", "spec/dataset": {"path": "org/data"}}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def validate(changes):
    Path("job.yaml").write_text(json.dumps(job_with(FITTING | changes)))
    return CliRunner().invoke(app, ["validate", "job.yaml"])


def test_a_folder_of_code_that_is_not_here_is_a_warning_for_a_cluster_and_an_error_for_this_machine():
    code = {"spec/code": {"path": "task", "configMap": "task"}}
    result = validate(code)
    assert result.exit_code == 0
    assert "spec.code.path 'task' was not checked" in result.stderr
    with pytest.raises(InvalidJobError, match=r"spec\.code\.path: 'task' is not a folder"):
        check_job(validate_job(job_with(FITTING | code)), runs_here=True)


@pytest.mark.usefixtures("dry_runs")
def test_a_reward_part_that_is_not_here_is_named():
    parts = [{"name": "right", "type": "exact"}, {"name": "tidy", "type": "python", "function": "elsewhere:tidy"}]
    result = validate({"spec/reward": {"parts": parts, "acceptBy": "right"}, "spec/algorithm/name": "grpo"})
    assert result.exit_code == 0
    assert "spec.reward.parts[1].function 'elsewhere:tidy' was not checked" in result.stderr


@pytest.mark.parametrize(
    ("changes", "code", "says"),
    [
        ({"spec/reward": {"type": "environment"}}, 2, "type environment needs spec.environment"),
        ({"spec/reward": {"acceptThreshold": 2}}, 2, "is 2, but type math gives 0 or 1, so no response"),
        ({"spec/reward": {"acceptThreshold": 0}}, 2, "so every response would be accepted"),
        ({"spec/reward": {"parts": [{"name": "a", "weight": 2, "acceptThreshold": 2}]}}, 2, "parts[0].acceptThreshold"),
        (
            {
                "spec/reward": {"acceptThreshold": 2},
                "spec/algorithm": {"name": "grpo"},
                "spec/allocation": {"policy": "uniform", "samplesPerPrompt": 4},
            },
            0,
            "so no response would be accepted",
        ),
    ],
)
def test_a_reward_that_accepts_nothing_is_refused_unless_its_values_are_trained_on(changes, code, says):
    result = validate({"spec/algorithm": {"name": "raftpp"}} | changes)
    assert (result.exit_code, says in result.stderr) == (code, True), result.output


@pytest.mark.parametrize(("mode", "warns"), [("ReadWriteOnce", True), ("ReadWriteMany", False)])
def test_learners_with_gpus_that_must_share_a_node_get_a_warning(mode, warns):
    learner = {"replicas": 2, "processesPerNode": 8, "resources": {"limits": {"nvidia.com/gpu": 8}}}
    said = validate({"spec/learner": learner, "spec/storage/accessModes": [mode]}).stderr
    assert ("must fit on one node, with 16 GPUs" in said) == warns


@pytest.mark.parametrize(
    ("metric", "fields", "warns"),
    [
        ("accuracy", {}, False),
        ("reward", {}, True),
        ("reward", {"rewards": ["right"]}, False),
        ("accuracy", {"rewards": ["rank"]}, True),
        ("reward", {"samples": 2, "temperature": 1}, False),
    ],
)
def test_an_evaluation_that_gives_a_comparing_reward_single_samples_is_named(metric, fields, warns):
    result = validate(
        {
            "spec/reward": {"parts": [{"name": "right"}, RANKED | {"name": "rank"}], "acceptBy": "right"},
            "spec/algorithm/name": "grpo",
            "spec/allocation": {"policy": "gvm_auto", "minSamples": 2},
            "spec/evaluation": {"metric": metric, "datasets": [{"name": "test", "path": "org/test", **fields}]},
        }
    )
    assert (result.exit_code, "datasets[0].samples: 1 leaves" in result.stderr) == (0, warns)
