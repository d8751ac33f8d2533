"""A run that began before release 0.8.0 resumes and is evaluated, even if a new run could not use its adapter."""

import json
import shutil
from pathlib import Path

import pytest
from current_models import write_adapter
from earlier_releases import NEWEST, ROOT, unpack
from transformers import AutoModelForCausalLM

from gvm_api.run_directory import RunDirectory
from gvm_api.run_inputs import ModelOrigin
from gvm_api.spec import GVMTrainingJob
from gvm_api.trial import TRIAL
from gvm_cli.job_checks import check_job
from gvm_trainer.train import check_unless_earlier_run

NEW_ORIGIN = ModelOrigin(iteration=4, base_weights="", training="", is_earlier_run=False)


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


def assert_refused(job: GVMTrainingJob, run_dir: Path) -> None:
    with pytest.raises(ValueError, match="lora_alpha: 0"):
        check_unless_earlier_run(job.spec, RunDirectory(run_dir))


def test_the_mirror_decides_on_an_empty_volume(tmp_path: Path, adapter: Path, earlier: RunDirectory) -> None:
    job = job_of(adapter, mirror={"url": (mirror := tmp_path / "mirror").as_uri()})
    assert any("lora_alpha: 0" in warning for warning in check_job(job, runs_here=True, static=True))
    assert_refused(job, tmp_path)

    shutil.copytree(earlier.path, mirror, dirs_exist_ok=True)
    assert check_unless_earlier_run(job.spec, RunDirectory(tmp_path))

    for checkpoint in RunDirectory(mirror).find_checkpoints().values():
        NEW_ORIGIN.write(checkpoint / "model")
    assert_refused(job, tmp_path)


def test_its_checkpoints_can_be_evaluated(tmp_path: Path, adapter: Path, earlier: RunDirectory, monkeypatch) -> None:
    model = max(earlier.find_checkpoints().values()) / "model"
    (model / "model.safetensors").unlink(missing_ok=True)
    job = job_of(shutil.copytree(adapter, model, dirs_exist_ok=True))
    assert_refused(job, tmp_path)

    monkeypatch.setenv(TRIAL, "eval")
    assert check_unless_earlier_run(job.spec, RunDirectory(tmp_path))
    assert_refused(job_of(adapter), tmp_path)
    NEW_ORIGIN.write(model)
    assert_refused(job, tmp_path)
