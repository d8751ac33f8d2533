"""Models below `code.path` are found in pods as on a laptop, and are never asked of the hub."""

import json
from pathlib import Path

import pytest
from cluster_in_memory import new_job

from gvm_api import env
from gvm_api.load import validate_job
from gvm_api.spec import DatasetSpec, ModelSpec
from gvm_checks.job_checks import check_job
from gvm_cli.eval.job import with_model
from gvm_host import hub
from gvm_host.model_folder import ambiguous_model, is_hub_id
from gvm_host.model_source import locate
from gvm_operator.children import manifests
from gvm_operator.children.placement import followers, is_beside_learner
from gvm_operator.children.site import Images, cluster_site
from gvm_tasks.prompts.rows import check_path

CLAIM = {"persistentVolumeClaim": {"claimName": "own"}}


@pytest.fixture
def mount(tmp_path, monkeypatch):
    (tmp_path / "policy").mkdir()
    (tmp_path / "policy/config.json").write_text("{}")
    monkeypatch.setenv(env.CODE_DIR, str(tmp_path))
    monkeypatch.setenv(env.CODE_PATH, "./own/")
    monkeypatch.setattr(hub, "download", lambda *_, **__: pytest.fail("the hub was asked"))
    return tmp_path


def job_with(code, model, **spec):
    return validate_job(new_job(code={"path": code, "volume": CLAIM}, model={"path": model}, **spec))


def test_an_adapter_and_its_model_are_read_from_the_mount_and_keep_their_names(mount):
    config = {"base_model_name_or_path": "own/policy", "peft_type": "LORA", "r": 4, "lora_alpha": 4}
    (mount / "adapter").mkdir()
    (mount / "adapter/adapter_config.json").write_text(json.dumps(config))
    source = locate(ModelSpec(path="own/adapter"))
    assert (source.adapter, source.weights) == (str(mount / "adapter"), str(mount / "policy"))
    assert (source.path, source.base) == ("own/adapter", "own/policy")


def test_a_missing_model_is_an_error_in_a_pod_and_on_a_laptop(mount, monkeypatch):
    with pytest.raises(ValueError, match=r"'own/teacher' is below code\.path.*gvm upload"):
        locate(ModelSpec(path="own/teacher"))
    monkeypatch.delenv(env.CODE_DIR)
    with pytest.raises(ValueError, match="'own/teacher' does not exist"):
        locate(ModelSpec(path="own/teacher"))
    assert is_hub_id("owner/teacher")


def test_data_that_was_not_uploaded_is_an_error_that_names_the_command(mount):
    with pytest.raises(ValueError, match="gvm upload"):
        check_path(DatasetSpec(path="own/test.jsonl"), field="spec.dataset")


def test_relative_path_is_a_hub_id_unless_it_exists_in_the_current_folder(mount, monkeypatch):
    monkeypatch.setenv(env.CODE_PATH, ".")
    (mount / "models/tiny").mkdir(parents=True)
    assert (is_hub_id("Qwen/Qwen3-4B"), is_hub_id("models/tiny")) == (True, False)
    assert ambiguous_model(job_with(".", "models/tiny").spec).fix == "write ./models/tiny"
    assert not any(ambiguous_model(job_with(".", path).spec) for path in ("./models/tiny", "Qwen/Qwen3-4B"))


@pytest.mark.parametrize("mode", ["ReadWriteOnce", "ReadWriteMany"])
@pytest.mark.parametrize(
    ("code", "model", "mounts"),
    [
        ("own", "own/policy", True),
        (".", "./models/tiny", True),
        ("own", "Qwen/Qwen3-4B", False),
        (".", "Qwen/Qwen3-4B", False),
        ("own", "/gvm/code/policy", False),
    ],
)
def test_servers_only_mount_code_that_has_their_model(code, model, mounts, mode):
    job = job_with(code, model, storage={"accessModes": [mode]})
    children = manifests.children(job, cluster_site(job, Images()), token="t")
    _, pod = (child["spec"]["template"]["spec"] for child in children if child["kind"] == "Deployment")
    assert ({"name": "gvm-code", **CLAIM} in pod["volumes"]) == mounts
    assert ({env.CODE_DIR, env.CODE_PATH} <= {each["name"] for each in pod["containers"][0]["env"]}) == mounts
    assert is_beside_learner(pod) == (mounts and mode == "ReadWriteOnce")
    assert ("rollout" in followers(job)) == is_beside_learner(pod)
    assert {"name": env.CODE_PATH, "value": code} in pod["containers"][0]["env"]


def test_the_servers_that_evaluate_an_adapter_get_its_uploaded_model():
    job = validate_job(new_job(code={"path": "own", "volume": CLAIM}, model={"path": "own/policy", "lora": {}}))
    job = with_model(job, "/gvm/run/a/checkpoints/final", volume_of="a")
    children = manifests.children(job, cluster_site(job, Images()), token="t")
    _, pod = (child["spec"]["template"]["spec"] for child in children if child["kind"] == "Deployment")
    variables = {each["name"]: each.get("value") for each in pod["containers"][0]["env"]}
    mounts = {each["mountPath"]: each["name"] for each in pod["containers"][0]["volumeMounts"]}
    assert variables[env.CODE_PATH] == "own"
    assert {"name": mounts[variables[env.CODE_DIR]], **CLAIM} in pod["volumes"]


def test_checking_a_job_knows_its_code_path_however_the_job_was_read(mount, monkeypatch):
    monkeypatch.delenv(env.CODE_DIR)
    monkeypatch.delenv(env.CODE_PATH)
    with pytest.raises(ValueError, match="'own/policy' does not exist"):
        check_job(job_with("own", "own/policy"), runs_here=True, static=True)
    monkeypatch.chdir(Path(__file__).parents[3])
    folder = Path("examples/arithmetic").absolute()
    lengths = {"dataset": {"path": "org/data", "maxPromptTokens": 8}, "rollout": {"maxResponseTokens": 8}}
    warnings = check_job(job_with(str(folder), "examples/arithmetic/policy", **lengths), runs_here=False, static=True)
    assert any(str(each).endswith(f"; write {folder}/policy") for each in warnings)
