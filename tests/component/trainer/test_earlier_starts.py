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
from gvm_trainer.checkpoints.migrations.loss_unit import with_loss_unit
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
    ("archive", "left_out"), [("0.1.0", ()), ("0.7.0", ()), ("kinds/0.12.0-gvm_auto", ()), ("0.13.0", None)]
)
def test_the_checkpoints_of_each_release_show_what_it_fixed(tmp_path: Path, archive, left_out):
    run_dir = unpack(NEWEST.parent / f"{archive}.tar.gz", tmp_path) / "run"
    tokenizer = str(run_dir / "checkpoints/iteration-000004/model")
    expected = RunPins(
        left_out=left_out,
        answer_words=None,
        setting_columns={},
        passes_columns=False,
        keeps_defaults=False,
        has_call_answers=False,
        is_new=False,
        tokenizer=tokenizer,
    )
    assert pins(job_of(tmp_path), run_dir) == expected
    assert pins(job_of(tmp_path), tmp_path / "empty") == NEW_RUN


def test_a_damaged_tokenizer_gives_way_to_that_of_the_checkpoint_before(tmp_path: Path) -> None:
    run = RunDirectory(unpack(NEWEST, tmp_path) / "run")
    shutil.copytree(run.checkpoint(4), run.checkpoint(6))
    (run.checkpoint(6) / "model/tokenizer.json").write_text("{")
    assert pins(job_of(tmp_path), run.path).tokenizer == str(run.checkpoint(4) / "model")


@pytest.mark.parametrize(
    ("archive", "recorded", "is_converted"),
    [
        ("0.2.0", {}, True),
        ("0.12.0", {}, True),
        ("kinds/0.12.0-gvm_auto", {}, False),
        ("0.13.0", {}, False),
        ("0.13.0", {"pins": {"hasPlainScale": True}}, True),
        ("0.14.0", {"pins": {"lossUnit": 8.0}}, True),
    ],
)
def test_a_run_of_a_retired_policy_gets_the_unit_of_its_loss(tmp_path: Path, archive, recorded, is_converted) -> None:
    run = RunDirectory(unpack(NEWEST.parent / f"{archive}.tar.gz", tmp_path) / "run")
    if recorded:
        (run.checkpoint(4) / "model/gvm_checkpoint.json").write_text(json.dumps(recorded))
    unit = with_loss_unit(NEW_RUN, run.checkpoint(4), run.read_job().spec, response_length=8).loss_unit
    assert unit > 1 if is_converted else unit == 1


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
