"""`gvm validate` says OK only if the model on this machine can start, and prints each warning once."""

import json
import shutil
from pathlib import Path

import pytest
from job_cases import ROOT, job_with
from typer.testing import CliRunner
from validate_output import without_defaults

from gvm_api.load import InvalidJobError, validate_job
from gvm_checks.job_checks import check_job
from gvm_cli.main import app

FITTING = {
    "spec/model/path": "./model",
    "spec/dataset": {"path": "org/data", "maxPromptTokens": 32},
    "spec/rollout/maxResponseTokens": 96,
    "spec/allocation": {"policy": "gvm_auto"},
}


@pytest.fixture
def model(tmp_path, monkeypatch):
    """A copy of a model with 128 positions, in the current folder."""
    monkeypatch.chdir(tmp_path)
    return Path(shutil.copytree(ROOT / "examples/arithmetic/policy", "model"))


def validate(changes):
    Path("job.yaml").write_text(json.dumps(job_with(FITTING | changes)))
    return CliRunner().invoke(app, ["validate", "job.yaml"])


def configure(model, **changes):
    file = model / "config.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | changes))


def remove(model, pattern):
    for file in model.glob(pattern):
        file.unlink()


def shard(model):
    (model / "model.safetensors").rename(model / "a.safetensors")
    index = {"weight_map": {"x": "a.safetensors", "y": "b.safetensors"}}
    (model / "model.safetensors.index.json").write_text(json.dumps(index))


FAULTS = {
    "is an adapter without its model": lambda model: (model / "config.json").rename(model / "adapter_config.json"),
    "config.json cannot be read": lambda model: remove(model, "*"),
    "nested more than 64 levels": lambda model: (model / "config.json").write_text("[" * 10**5),
    "has no weights": lambda model: remove(model, "*.safetensors"),
    "has no tokenizer": lambda model: remove(model, "*token*"),
    "lacks b.safetensors": shard,
    "run git lfs pull": lambda model: (model / "model.safetensors").write_text("version https://git-lfs.github.com"),
    "supports only 127": lambda model: configure(model, max_position_embeddings=127),
    "not a causal language model": lambda model: configure(model, architectures=["LlamaForSequenceClassification"]),
}


@pytest.mark.parametrize("cause", FAULTS)
def test_a_model_that_cannot_start_is_refused_with_the_cause(model, cause):
    assert without_defaults(validate({}).output) == "job.yaml: OK (arithmetic)\n"
    FAULTS[cause](model)
    result = validate({})
    assert (result.exit_code, result.stdout) == (2, "")
    assert cause in result.stderr


@pytest.mark.usefixtures("model")
@pytest.mark.parametrize(
    ("changes", "says"),
    [
        ({"spec/model/path": "./model/model.safetensors"}, "is not a directory"),
        ({"spec/rollout/maxResponseTokens": 97}, "spec.rollout.maxResponseTokens: with dataset.maxPromptTokens 32"),
        (
            {"spec/evaluation/datasets": [{"name": "a", "path": "org/a", "maxResponseTokens": 97}]},
            "spec.evaluation.datasets[0].maxResponseTokens: ",
        ),
        ({"spec/rollout/resources/limits": {"nvidia.com/gpu": 7}}, "7 GPUs cannot share"),
        ({"spec/model/chatTemplate": "chatml.jinja"}, "spec.model.chatTemplate: 'chatml.jinja' does not use"),
        ({"spec/model/chatTemplate": "\n{% for m in messages %}"}, "spec.model.chatTemplate: line 2: "),
    ],
)
def test_settings_that_do_not_fit_the_model_are_refused(changes, says):
    result = validate(changes)
    assert (result.exit_code, says in result.stderr) == (2, True), result.output


def test_extended_positions_and_the_tags_of_transformers_are_no_faults(model):
    configure(model, rope_scaling={"type": "yarn", "factor": 4})
    template = "{% for m in messages %}{% generation %}{{ m }}{% endgeneration %}{% break %}{% endfor %}"
    assert validate({"spec/rollout/maxResponseTokens": 400, "spec/model/chatTemplate": template}).exit_code == 0


@pytest.mark.usefixtures("model")
def test_a_model_that_is_elsewhere_only_stops_a_run_on_this_machine():
    job = validate_job(job_with(FITTING | {"spec/model/path": "/models/far"}))
    (warning,) = check_job(job, runs_here=False)
    assert str(warning) == "spec.model.path '/models/far' was not checked, because it is not on this machine"
    with pytest.raises(InvalidJobError, match="does not exist"):
        check_job(job, runs_here=True)


@pytest.mark.usefixtures("model")
def test_warnings_go_to_standard_error_and_the_job_is_still_ok():
    result = validate({"spec/algorithm/cispoCap": 2})
    assert (result.exit_code, without_defaults(result.stdout)) == (0, "job.yaml: OK (arithmetic)\n")
    assert [line.split(": ")[:3] for line in result.stderr.splitlines()] == [
        ["gvm", "warning", "spec.algorithm.cispoCap"],
    ]


@pytest.mark.usefixtures("model")
@pytest.mark.parametrize(
    ("length", "variables", "code", "says"),
    [
        (128, [], 0, ""),
        (129, [], 2, "max-model-len: is 129, but './model' supports only 128"),
        (129, [{"name": "VLLM_ALLOW_LONG_MAX_MODEL_LEN", "value": "1"}], 0, ""),
        (32, [], 0, "max-model-len: a prompt of 32 tokens or more ends the run"),
    ],
)
def test_a_length_for_the_servers_must_fit_model_and_prompts(length, variables, code, says):
    result = validate({"spec/rollout/engineArgs": {"max-model-len": length}, "spec/rollout/env": variables})
    assert (result.exit_code, says in result.stderr, bool(result.stderr)) == (code, True, bool(says)), result.output
