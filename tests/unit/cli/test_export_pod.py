"""The pod of gvm export requests what it needs for an adapter's model."""

from pathlib import Path

import pytest
from cluster_in_memory import new_job
from safetensors.numpy import load_file

from gvm_api.load import validate_job
from gvm_cli.export.in_cluster import ClaimFolder, exporter, recorded_parameters
from gvm_host.model_fingerprint import describe_model
from gvm_operator.children.site import Images
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import RunInputs
from gvm_runs.models import RunModels

TINY = str(Path(__file__).parents[3] / "examples/arithmetic/policy")
LEARNER = {"resources": {"requests": {"ephemeral-storage": "17Gi"}, "limits": {"memory": "40Gi"}}}


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize(
    ("model", "form", "requests"),
    [
        ({}, "merged", ("256Mi", None)),
        ({"lora": {"export": "adapter"}}, "adapter", ("256Mi", "17Gi")),
        ({"lora": {"export": "adapter"}}, "merged", ("40Gi", "17Gi")),
    ],
)
def test_memory_and_disk(model, form, requests, is_deleted):
    trained = validate_job(new_job(model={"path": "org/model", **model}, learner=LEARNER))
    job, recorded = (validate_job(new_job()), trained.spec) if is_deleted else (trained, None)
    owner, target = new_job() | {"metadata": {"name": "a", "uid": "0"}}, ClaimFolder.parse("pvc://models/mine")
    pod = exporter(job, Images(), target, [f"--format={form}"], owner=owner, sets_user_id=True, recorded=recorded)
    actual = pod["spec"]["containers"][0]["resources"]["requests"]
    assert (actual["memory"], actual.get("ephemeral-storage")) == requests


def test_a_run_records_the_size_of_its_model(tmp_path):
    spec = validate_job(new_job(model={"path": TINY})).spec
    RunInputs(working_directory=".", run_directory=".", model=describe_model(spec.model), training="").write(tmp_path)
    num_parameters = sum(tensor.size for tensor in load_file(f"{TINY}/model.safetensors").values())
    assert recorded_parameters(RunModels(RunDirectory(tmp_path), spec)) == num_parameters


def test_the_recorded_size_needs_no_config_on_this_machine():
    model = {"path": "org/model", "dtype": "bfloat16", "lora": {"export": "adapter"}}
    job = validate_job(new_job(model=model, learner={"resources": {"limits": {"memory": "512Gi"}}}))
    owner, target = new_job() | {"metadata": {"name": "a", "uid": "0"}}, ClaimFolder.parse("pvc://models/mine")
    pod = exporter(job, Images(), target, [], owner=owner, sets_user_id=True, num_parameters=7_600_000_000)
    assert pod["spec"]["containers"][0]["resources"]["requests"]["memory"] == "24Gi"
