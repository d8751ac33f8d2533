"""A run keeps the conventions of the release with which it began, on its volume, in a mirror and in its models."""

import json
import shutil
from contextlib import nullcontext
from pathlib import Path

import pytest
from current_models import write_adapter
from earlier_releases import NEWEST, ROOT, unpack
from transformers import AutoModelForCausalLM

from gvm_api.outages import Outage
from gvm_api.run_conventions import CURRENT, RunConventions
from gvm_api.run_directory import RunDirectory
from gvm_api.run_inputs import ModelOrigin
from gvm_api.spec import GVMTrainingJob
from gvm_api.trial import TRIAL
from gvm_cli.checks.job_checks import check_job
from gvm_trainer.checkpoints.conventions import find_conventions

UP_TO_0_8_0 = [
    "adaptsRows",
    "followsTokenizerFile",
    "checksStartingModels",
    "framesRewardTexts",
    "countsSharedPrefixes",
]
NEW_ORIGIN = ModelOrigin(iteration=4, base_weights="", training="", is_earlier_run=False, conventions=CURRENT)


@pytest.fixture
def adapter(tmp_path: Path) -> Path:
    write_adapter(tmp_path / "adapter", AutoModelForCausalLM.from_pretrained(ROOT / "examples/arithmetic/policy"))
    file = tmp_path / "adapter/adapter_config.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"lora_alpha": 0}))
    return file.parent


@pytest.fixture(params=["0.5.0", "0.7.0"])
def earlier(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> RunDirectory:
    return RunDirectory(unpack(NEWEST.with_name(f"{request.param}.tar.gz"), tmp_path_factory.mktemp("earlier")) / "run")


def job_of(model: Path, **storage: object) -> GVMTrainingJob:
    spec = {"model": {"path": str(model)}, "dataset": {"path": "org/data", "maxPromptTokens": 32}}
    spec |= {"rollout": {"maxResponseTokens": 32}, "storage": storage}
    return GVMTrainingJob.model_validate(
        {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "a"}, "spec": spec}
    )


def conventions(job: GVMTrainingJob, run_dir: Path) -> RunConventions:
    return find_conventions(job.spec, run_dir, lambda: nullcontext(Outage("the mirror", deadline_seconds=1)))


@pytest.mark.parametrize(
    ("release", "expected"),
    [
        ("0.4.0", []),
        ("0.5.0", ["adaptsRows"]),
        ("0.7.0", ["adaptsRows"]),
        ("0.8.0", UP_TO_0_8_0),
        ("0.9.0", [*UP_TO_0_8_0, "rendersWholeExamples"]),
        ("0.10.0", [*UP_TO_0_8_0, "rendersWholeExamples", "believesMarks", "choosesBySpread", "countsHandOvers"]),
    ],
)
def test_the_checkpoints_of_each_release_show_its_conventions(tmp_path: Path, release, expected) -> None:
    run_dir = unpack(NEWEST.with_name(f"{release}.tar.gz"), tmp_path) / "run"
    switches = conventions(job_of(tmp_path), run_dir).model_dump(by_alias=True)
    assert {name for name, value in switches.items() if value is True} == set(expected)
    assert conventions(job_of(tmp_path), tmp_path / "empty") == CURRENT


def test_the_mirror_decides_on_an_empty_volume(tmp_path: Path, adapter: Path, earlier: RunDirectory) -> None:
    job = job_of(adapter, mirror={"url": (mirror := tmp_path / "mirror").as_uri()})
    assert any("lora_alpha: 0" in warning for warning in check_job(job, runs_here=True, static=True))
    assert conventions(job, tmp_path) == CURRENT

    shutil.copytree(earlier.path, mirror, dirs_exist_ok=True)
    assert not conventions(job, tmp_path).checks_starting_models

    for checkpoint in RunDirectory(mirror).find_checkpoints().values():
        NEW_ORIGIN.write(checkpoint / "model")
    assert conventions(job, tmp_path) == CURRENT


def test_its_checkpoints_can_be_evaluated(tmp_path: Path, adapter: Path, earlier: RunDirectory, monkeypatch) -> None:
    model = max(earlier.find_checkpoints().values()) / "model"
    (model / "model.safetensors").unlink(missing_ok=True)
    job = job_of(shutil.copytree(adapter, model, dirs_exist_ok=True))
    assert conventions(job, tmp_path) == CURRENT

    monkeypatch.setenv(TRIAL, "eval")
    assert not conventions(job, tmp_path).checks_starting_models
    evaluating = CURRENT.model_copy(update={"leaves_out_evaluated": False})
    assert conventions(job_of(adapter), tmp_path) == evaluating
    NEW_ORIGIN.write(model)
    assert conventions(job, tmp_path) == evaluating
