"""What a run of an earlier release has fixed is found on its volume, in a mirror and in its models."""

import json
import shutil
from contextlib import nullcontext
from pathlib import Path

import pytest
from current_models import write_adapter
from earlier_releases import NEWEST, ROOT, unpack
from transformers import AutoModelForCausalLM

from gvm_api.outages import Outage
from gvm_api.spec import GVMTrainingJob
from gvm_api.trial import TRIAL
from gvm_checks.job_checks import check_job
from gvm_runs.directory import RunDirectory
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_trainer.checkpoints.pins import find_pins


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


def pins(job: GVMTrainingJob, run_dir: Path) -> RunPins:
    return find_pins(job.spec, run_dir, lambda: nullcontext(Outage("the mirror", deadline_seconds=1)))


@pytest.mark.parametrize(
    ("archive", "has_own_tokenizer", "has_plain_scale"),
    [("0.4.0", True, True), ("0.7.0", True, True), ("0.8.0", None, True), ("kinds/0.12.0-gvm_auto", None, None)],
)
def test_the_checkpoints_of_each_release_show_what_it_fixed(
    tmp_path: Path, archive, has_own_tokenizer, has_plain_scale
):
    run_dir = unpack(NEWEST.parent / f"{archive}.tar.gz", tmp_path) / "run"
    tokenizer = has_own_tokenizer and str(run_dir / "checkpoints/iteration-000004/model")
    assert pins(job_of(tmp_path), run_dir) == RunPins(
        left_out=(),
        has_own_tokenizer=has_own_tokenizer,
        has_plain_scale=has_plain_scale,
        omits_markers=False,
        is_new=False,
        tokenizer=tokenizer,
    )
    assert pins(job_of(tmp_path), tmp_path / "empty") == NEW_RUN


def test_the_mirror_decides_on_an_empty_volume(tmp_path: Path, adapter: Path, earlier: RunDirectory) -> None:
    job = job_of(adapter, mirror={"url": (mirror := tmp_path / "mirror").as_uri()})
    assert any("lora_alpha: 0" in str(warning) for warning in check_job(job, runs_here=True, static=True))
    assert pins(job, tmp_path) == NEW_RUN

    shutil.copytree(earlier.path, mirror, dirs_exist_ok=True)
    assert pins(job, tmp_path) == pins(job, earlier.path).recorded()


def test_its_checkpoints_can_be_evaluated(tmp_path: Path, adapter: Path, earlier: RunDirectory, monkeypatch) -> None:
    model = max(earlier.find_checkpoints().values()) / "model"
    (model / "model.safetensors").unlink(missing_ok=True)
    job = job_of(shutil.copytree(adapter, model, dirs_exist_ok=True))
    assert pins(job, tmp_path) == NEW_RUN

    monkeypatch.setenv(TRIAL, "eval")
    assert pins(job, tmp_path) == RunPins(left_out=(), is_new=False)
    assert pins(job_of(adapter), tmp_path) == RunPins(left_out=())
