"""The copy of another job's model: the right weights, whole or not at all, and independent of that job afterwards."""

import json
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest
import torch
import yaml
from earlier_releases import ARCHIVES, NEWEST, ROOT, release_of, unpack
from peft import LoraConfig, get_peft_model
from transformers import AutoModelForCausalLM
from typer.testing import CliRunner

from gvm_api import env
from gvm_api.errors import SpecError
from gvm_cli.export.base import Base
from gvm_cli.export.command import _copy_on_volume
from gvm_cli.main import app
from gvm_host.model_fingerprint import weights_fingerprint
from gvm_runs.disk.checksums import SUMS, write_sums
from gvm_runs.inputs import ModelOrigin, RunInputs, SourceJob
from gvm_trainer.export import job_model
from gvm_trainer.export.job_model import Request, copy_once

LAST = Path("volume/first/checkpoints/iteration-000004")
COPY = Path("second/source_models/first/4")


@pytest.fixture(autouse=True)
def first(request, tmp_path, monkeypatch):
    """The run of a release as the job `first` on its volume."""
    monkeypatch.chdir(unpack(getattr(request, "param", NEWEST), tmp_path))
    shutil.copytree("run", "volume/first", symlinks=True)


def copy(uri="job://first/4", **places):
    return copy_once(
        Request(field="spec.model.path", uri=uri, volume=Path("volume"), **places), Path("second").absolute()
    )


def logits(folder):
    return AutoModelForCausalLM.from_pretrained(folder)(torch.tensor([[1, 5, 6, 7]])).logits


def make_adapter(base, **recorded):
    """Turn the last checkpoint into an adapter for the model in `upload/policy`, which it calls `base`."""
    shutil.rmtree(LAST / "model")
    shutil.copytree(ROOT / "examples/arithmetic/policy", "upload/policy")
    config = LoraConfig(target_modules="all-linear", init_lora_weights=False, task_type="CAUSAL_LM")
    get_peft_model(AutoModelForCausalLM.from_pretrained("upload/policy"), config).save_pretrained(LAST / "model")
    ModelOrigin(iteration=4, base_weights=weights_fingerprint(Path("upload/policy")), training="").write(LAST / "model")
    inputs = RunInputs.read(Path("volume/first"))
    model = inputs.model.model_copy(update={"path": base, "base": base, **recorded})
    inputs.model_copy(update={"model": model}).write(Path("volume/first"))
    (LAST / SUMS).unlink()
    write_sums(LAST, {})


@pytest.mark.parametrize("first", ARCHIVES, ids=release_of, indirect=True)
def test_the_model_of_every_release_is_copied_once():
    expected = weights_fingerprint(LAST / "model")
    assert copy() == SourceJob(job="first", iteration=4, role="")
    shutil.rmtree("volume")
    _made("second/checkpoints/iteration-000001")
    assert (copy().iteration, weights_fingerprint(COPY)) == (4, expected)


def test_a_copy_on_which_nothing_was_trained_is_replaced():
    copy()
    expected = weights_fingerprint(COPY)
    shutil.copyfile(ROOT / "examples/arithmetic/stronger_policy/model.safetensors", COPY / "model.safetensors")
    assert weights_fingerprint(COPY) != expected
    copy()
    assert weights_fingerprint(COPY) == expected


def test_the_final_message_is_only_left_if_the_run_has_every_model(monkeypatch):
    def message(**request):
        monkeypatch.setenv(env.MODELS_TO_COPY, json.dumps([{"field": "f", "uri": "job://first/3", **request}]))
        Path("message").write_text("")
        job_model.main()
        return Path("message").read_text()

    monkeypatch.setenv(env.RUN_DIR, "second")
    monkeypatch.setenv(env.TERMINATION_LOG, "message")
    copied = f"{env.SUCCEEDED}the model of first, from iteration 3"
    assert [message(), message(volume="volume"), message()] == ["", copied, copied]


@pytest.mark.parametrize(
    ("uri", "said"),
    [
        ("job://first/9", "has the models of these iterations: 2, 3, 4"),
        ("job://first/final", "the run has not finished"),
        ("job://first/4", "model/config.json of iteration 4 is missing or has changed"),
        ("job://other", "has no run"),
    ],
)
def test_a_missing_or_damaged_model_is_refused_and_leaves_no_copy(uri, said):
    (LAST / "model/config.json").write_text("{}")
    with pytest.raises(SpecError, match=f"spec.model.path: {uri}: .*{said}"):
        copy(uri)
    assert not list(Path().glob("second/source_models/*/[!.]*"))


def test_an_adapter_takes_its_uploaded_model_along():
    make_adapter("task/policy")
    expected = logits(LAST / "model")
    with pytest.raises(SpecError, match="is an adapter for 'task/policy', which this job cannot read"):
        copy()
    copy(base_folder="task", base_volume=Path("upload"))
    assert not torch.equal(expected, logits("upload/policy"))
    for folder in ("volume", "upload"):
        shutil.rmtree(folder)
    assert torch.equal(logits(COPY), expected)


def test_an_adapter_whose_model_was_replaced_is_refused():
    make_adapter("upload/policy")
    shutil.copyfile(ROOT / "examples/arithmetic/stronger_policy/model.safetensors", "upload/policy/model.safetensors")
    with pytest.raises(SpecError, match="trained on other weights"):
        copy()


def test_an_adapter_for_a_hub_model_is_pinned_to_the_commit_of_its_run():
    make_adapter("org/model", is_on_hub=True)
    (LAST / "hub.json").write_text(json.dumps({"commits": {"org/model": "a" * 40}}))
    assert copy().hub_model == "org/model"
    config = json.loads((COPY / "adapter_config.json").read_text())
    assert (config["base_model_name_or_path"], config["revision"]) == ("org/model", "a" * 40)


def test_the_card_names_the_job_and_the_hub_model_behind_it():
    SourceJob(job="first", iteration=4, role="best", hub_model="org/model").write(
        _made("run/source_models/first/default")
    )
    for file in Path("run").rglob("*"):
        if file.name in ("job.yaml", "history.json"):
            job = yaml.safe_load(file.read_text())
            job.get("spec", {"model": {}})["model"]["path"] = "/gvm/run/second/source_models/first/default"
            file.write_text(json.dumps(job))
    result = CliRunner().invoke(app, ["export", "run", "out"])
    assert result.exit_code == 0, result.output
    card = Path("out/README.md").read_text()
    assert "A fine-tuned version of the best model of the job `first` (iteration 4, based on `org/model`)" in card
    assert ("base_model: org/model" in card, "/gvm/run" in card) == (True, False)


@pytest.mark.parametrize(
    ("base", "is_job", "expected"),
    [
        ("run/source_models/first/4-base", True, Path("source_models/first/4-base")),
        ("run/source_models/first/4-base", False, None),
        ("upload/policy", True, None),
    ],
)
def test_an_exported_adapter_says_if_its_model_stays_in_the_cluster(base, is_job, expected):
    location = SimpleNamespace(directory=Path("run"), files=object() if is_job else None)
    assert _copy_on_volume(location, Base(path=str(Path(base).absolute()), revision=None, is_on_hub=False)) == expected


def _made(folder):
    Path(folder).mkdir(parents=True)
    return Path(folder)
