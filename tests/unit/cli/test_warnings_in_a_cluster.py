"""`gvm validate --static` and the operator say the same about a job, and refuse no run that has started."""

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest
from job_cases import RANKED, job_with
from typer.testing import CliRunner

from gvm_api.load import validate_job
from gvm_api.status import Condition, JobStatus
from gvm_checks.job_checks import check_job
from gvm_cli.main import app
from gvm_operator.children.manifests import job_file
from gvm_operator.decision.acceptance import accept
from gvm_operator.decision.events import transitions
from gvm_operator.decision.observed import Observed

NOW = datetime(2026, 3, 2, tzinfo=UTC)
SMALLEST = {"spec": {"model": {"path": "org/model"}, "dataset": {"path": "org/data"}}}
GPU = {"limits": {"nvidia.com/gpu": 1}}
RAFT = {"spec/algorithm/name": "raftpp"}
TWO_PARTS = {"parts": [{"name": "right"}, {"name": "same", "type": "exact", "weight": 0.2}], "acceptBy": "right"}
UNUSUAL = {
    "is too low for all weights": {"spec/learner/learningRate": 1e-9},
    "exceeds the run's": {"spec/learner/warmupSteps": 10**6},
    "times as tightly": {"spec/learner/maxGradNorm": 0.01, "spec/algorithm/weights": "token_mean"},
    "or more ends the run": {"spec/rollout/engineArgs/max-model-len": 64},
    "nothing corrects for that": {
        "spec/rollout/engineArgs/kv-cache-dtype": "fp8",
        "spec/algorithm/importanceCap": 0,
        "spec/algorithm/oldLogprobs": "learner",
    },
    "no response would be accepted": {"spec/reward/acceptThreshold": 2},
    "as if it were as small": {"spec/algorithm/teacher": {"url": "http://teacher:8000"}},
    "has no effect with loss": {"spec/algorithm/cispoCap": 3},
}
FAULTS = {
    "did you mean 1.0e-05?": {"spec/learner/learningRate": 1e5},
    "1 would destroy the model": {"spec/learner/learningRate": 1.0},
    "is a URL": {"spec/model/path": "s3://bucket/model"},
    "only reach the servers": {"spec/rollout/engineArgs/hf-overrides": '{"rope_parameters": {"factor": 4}}'},
    "every response would be accepted": RAFT | {"spec/reward/acceptThreshold": 0},
    "no response would be accepted": RAFT | {"spec/reward/acceptThreshold": 2},
    "same would be ignored": RAFT | {"spec/reward": TWO_PARTS},
}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def manifest_with(changes):
    return job_with(json.loads(json.dumps(SMALLEST | changes)))


def validated(manifest):
    Path("job.yaml").write_text(json.dumps(manifest))
    return CliRunner().invoke(app, ["validate", "job.yaml", "--static"])


def warnings_in(result):
    prefix = "gvm: warning: "
    return sorted(line.removeprefix(prefix) for line in result.stderr.splitlines() if line.startswith(prefix))


def accepted(manifest, *children):
    return accept(Observed(job=manifest, children=children, now=NOW))


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"spec/model/lora": {}},
        {"spec/algorithm/loss": "gspo", "spec/algorithm/oldLogprobs": "learner"},
        {"spec/rollout/maxResponseTokens": 256},
        {"spec/reward": RANKED},
        {"spec/learner/resources": GPU, "spec/rollout/resources": GPU},
        {"spec/learner/resources": GPU, "spec/rollout/resources": GPU, "spec/algorithm/maxIterations": 2},
    ],
)
def test_the_defaults_draw_no_warning_and_no_advice(changes, api_server):
    result = validated(manifest := manifest_with(changes))
    assert (result.exit_code, warnings_in(result), "gvm: advice" in result.stderr) == (0, [], False), result.output
    assert accepted(api_server.defaulted(manifest)).message == "the spec is valid"


@pytest.mark.parametrize("words", UNUSUAL)
def test_an_unusual_setting_gets_the_same_warning(words):
    manifest = manifest_with(UNUSUAL[words])
    (warning,) = warnings_in(validated(manifest))
    assert words in warning
    assert accepted(manifest).message == f"the spec is valid, but {warning}"


def test_status_and_events_lose_none_of_many_warnings():
    manifest = manifest_with({path: value for changes in UNUSUAL.values() for path, value in changes.items()})
    message, warnings = accepted(manifest).message, warnings_in(validated(manifest))
    assert [warning in message for warning in warnings] == [True] * len(UNUSUAL)
    condition = Condition(type="Accepted", status="True", reason="Accepted", message=message, last_transition_time="")
    events = transitions(JobStatus(), JobStatus(conditions=(condition,)))
    first, second = (event.message for event in events if event.reason == "SpecWarning")
    assert (len(first) <= 1024, f"{first} {second}") == (True, message)


@pytest.mark.parametrize("words", FAULTS)
def test_a_new_job_with_a_proved_fault_is_refused(words):
    manifest = manifest_with(FAULTS[words])
    result, acceptance = validated(manifest), accepted(manifest)
    assert (result.exit_code, acceptance.job, acceptance.reason) == (2, None, "InvalidSpec")
    assert words in acceptance.message
    assert acceptance.message in result.stderr


@pytest.mark.parametrize("words", FAULTS)
def test_a_run_that_has_started_with_one_only_gets_a_warning(words):
    job = validate_job(manifest := manifest_with(FAULTS[words]))
    assert any(words in str(warning) for warning in check_job(job, runs_here=False, static=True, resumes=True))
    name = job.metadata.name
    config = {"kind": "ConfigMap", "metadata": {"name": f"{name}-job"}, "data": {"job.yaml": job_file(job)}}
    on_a_claim = manifest_with(FAULTS[words] | {"spec/storage/existingClaim": "runs"})
    for acceptance in (accepted(manifest, config), accepted(on_a_claim)):
        assert (acceptance.reason, words in acceptance.message) == ("Accepted", True)


def test_a_run_that_may_come_back_from_its_mirror_is_not_refused():
    mirrored = FAULTS["same would be ignored"] | {"spec/storage/mirror": {"url": "s3://bucket/run"}}
    manifest = manifest_with(mirrored)
    assert "same would be ignored" in "".join(map(str, check_job(validate_job(manifest), runs_here=True, static=True)))
    assert accepted(manifest).reason == "Accepted"
