"""The administrator's defaults under a job's own settings."""

import json
import re

import pytest
import yaml
from cluster_in_memory import new_job
from typer.testing import CliRunner

from gvm_cli.main import app
from gvm_operator.settings import read_settings

DEFAULTS = {
    "tolerations": [{"key": "gpu", "operator": "Exists"}],
    "nodeSelector": {"pool": "training", "zone": "a"},
    "serviceAccountName": "trainer",
    "env": [{"name": "HF_HOME", "value": "/cache"}, {"name": "HTTPS_PROXY", "value": "proxy"}],
    "envFrom": [{"secretRef": {"name": "team"}}],
    "volumes": [{"name": "cache", "persistentVolumeClaim": {"claimName": "models"}}],
    "volumeMounts": [{"name": "cache", "mountPath": "/cache"}],
    "storageClassName": "fast",
}


@pytest.fixture
def render(tmp_path):
    """The objects that `gvm render` prints, by name."""

    def run(values=None, encoding="utf-8", **spec):
        (tmp_path / "job.yaml").write_text(json.dumps(new_job(**spec)))
        (tmp_path / "values.yaml").write_text(yaml.safe_dump(values or {"jobDefaults": DEFAULTS}), encoding=encoding)
        result = CliRunner().invoke(app, ["render", f"{tmp_path}/job.yaml", f"--values={tmp_path}/values.yaml"])
        assert result.exit_code == 0, result.output
        return {child["metadata"]["name"]: child for child in yaml.safe_load_all(result.stdout)}

    return run


def pod_and_variables(child):
    pod = child["spec"]["template"]["spec"]
    return pod, {entry["name"]: entry.get("value") for entry in pod["containers"][0]["env"]}


def test_all_pods_and_the_claim_get_the_defaults_but_not_the_job_file(render):
    children = render()
    for name in ("a-rollout", "a-allocator", "a-learner-0"):
        pod, variables = pod_and_variables(children[name])
        assert all(pod[key] == DEFAULTS[key] for key in ("tolerations", "nodeSelector", "serviceAccountName"))
        assert (variables["HF_HOME"], pod["containers"][0]["envFrom"]) == ("/cache", DEFAULTS["envFrom"])
        assert pod["volumes"][-1:] == DEFAULTS["volumes"]
        assert pod["containers"][0]["volumeMounts"][-1:] == DEFAULTS["volumeMounts"]
    assert children["a-run"]["spec"]["storageClassName"] == "fast"
    assert children["a-job"] == render({"jobDefaults": None})["a-job"]


def test_an_overridden_variable_comes_before_those_that_refer_to_it_and_after_those_that_it_needs(render):
    defaults = [{"name": "ROOT", "value": "/cache"}, {"name": "HF_HOME", "value": "$(ROOT)"}]
    own = [
        {"name": "DISK", "value": "/d"},
        {"name": "ROOT", "value": "$(DISK)"},
        {"name": "MINE", "value": "$(HF_HOME)"},
    ]
    pod, _ = pod_and_variables(render({"jobDefaults": {"env": defaults}}, allocator={"env": own})["a-allocator"])
    assert pod["containers"][0]["env"][-4:] == [*own[:2], defaults[1], own[2]]


def test_the_settings_of_a_job_win(render):
    learner = {
        "tolerations": [{"key": "gpu", "value": "h100"}],
        "nodeSelector": {"zone": "b"},
        "podTemplate": {"spec": {"serviceAccountName": "mine"}},
        "env": [{"name": "HF_HOME", "value": "/mine"}],
        "envFrom": [{"secretRef": {"name": "mine"}}],
        "volumes": [{"name": "cache", "emptyDir": {}}],
        "volumeMounts": [{"name": "cache", "mountPath": "/cache", "readOnly": True}],
    }
    children = render(learner=learner, storage={"storageClassName": ""})
    pod, variables = pod_and_variables(children["a-learner-0"])
    (container,) = pod["containers"]
    assert (pod["tolerations"], pod["serviceAccountName"]) == (learner["tolerations"], "mine")
    assert pod["nodeSelector"] == {"pool": "training", "zone": "b"}
    assert (variables["HF_HOME"], variables["HTTPS_PROXY"]) == ("/mine", "proxy")
    assert container["envFrom"] == DEFAULTS["envFrom"] + learner["envFrom"]
    assert [volume for volume in pod["volumes"] if volume["name"] == "cache"] == learner["volumes"]
    assert [mount for mount in container["volumeMounts"] if mount["name"] == "cache"] == learner["volumeMounts"]
    assert children["a-run"]["spec"]["storageClassName"] == ""


def test_colocated_servers_get_them_too(render):
    pod, variables = pod_and_variables(render(rollout={"colocate": True})["a-learner-0"])
    assert variables["HF_HOME"] == variables["GVM_FOR_SERVERS_HF_HOME"] == "/cache"
    assert [volume["name"] for volume in pod["volumes"]].count("cache") == 1


@pytest.mark.parametrize(
    ("role", "main", "child"), [("learner", "learner", "a-learner-0"), ("rollout", "vllm", "a-rollout")]
)
def test_the_lists_of_a_pod_template_add_to_the_defaults(render, role, main, child):
    toleration, source = {"key": "mine", "operator": "Exists"}, {"secretRef": {"name": "mine"}}
    containers = [{"name": main, "envFrom": [source]}, {"name": "sidecar", "envFrom": [source]}]
    template = {"spec": {"tolerations": [toleration], "containers": containers}}
    pod, _ = pod_and_variables(render(**{role: {"podTemplate": template}})[child])
    assert pod["tolerations"] == [*DEFAULTS["tolerations"], toleration]
    assert [container["envFrom"] for container in pod["containers"]] == [[*DEFAULTS["envFrom"], source], [source]]


@pytest.mark.parametrize("role", ["learner", "rollout"])
@pytest.mark.parametrize(("name", "path"), [("mine", "/cache"), ("mine", "/cache/"), ("cache", "/cache")])
def test_the_volumes_of_either_role_win_in_a_shared_pod(render, role, name, path):
    volume, mount = {"name": name, "emptyDir": {}}, {"name": name, "mountPath": path}
    roles = {"learner": {}, "rollout": {"colocate": True}}
    roles[role] |= {"volumes": [volume], "volumeMounts": [mount]}
    pod, _ = pod_and_variables(render(**roles)["a-learner-0"])
    assert [entry for entry in pod["volumes"] if entry["name"] == name] == [volume]
    assert [entry for entry in pod["containers"][0]["volumeMounts"] if "cache" in entry["mountPath"]] == [mount]


def test_render_says_that_it_ignores_the_images_in_the_values(tmp_path):
    (tmp_path / "job.yaml").write_text(json.dumps(new_job()))
    (tmp_path / "values.yaml").write_text("gvm: {jobDefaults: {}, imagePullSecrets: [{name: mine}]}")
    result = CliRunner().invoke(app, ["render", f"{tmp_path}/job.yaml", f"--values={tmp_path}/values.yaml"])
    assert "only jobDefaults are applied, not imagePullSecrets" in result.stderr


def test_a_retained_claim_records_where_its_reader_may_run(render):
    claim = render(storage={"claimRetentionPolicy": "Retain"})["a-run"]
    reader = json.loads(claim["metadata"]["annotations"]["gvm.rlhflow.dev/reader"])["allocator"]
    assert (reader["tolerations"], reader["nodeSelector"]) == (DEFAULTS["tolerations"], DEFAULTS["nodeSelector"])


def test_the_values_of_a_parent_chart_in_utf_16_give_the_same(render):
    assert render({"gvm-operator": {"jobDefaults": DEFAULTS}}, encoding="utf-16") == render()


@pytest.mark.parametrize(
    ("defaults", "problem"),
    [
        ({"toleration": []}, "jobDefaults.toleration: unknown field (value []); did you mean 'tolerations'?"),
        ({"volumes": [{"name": "a", "hostpath": {}}]}, "jobDefaults.volumes[0].hostpath: unknown field; did you"),
        ({"volumes": [{"name": "run"}]}, "jobDefaults.volumes: name 'run' is already used"),
        ({"env": [{"name": "GVM_PORT"}]}, "jobDefaults.env: GVM_PORT is set by the operator"),
        ({"env": [{"name": "A", "value": 1}]}, "jobDefaults.env: A has the value 1, which is not a string"),
        ({"volumeMounts": DEFAULTS["volumeMounts"]}, "jobDefaults.volumeMounts: there is no volume 'cache'"),
    ],
)
def test_defaults_that_no_job_could_have_are_refused(defaults, problem):
    with pytest.raises(ValueError, match=re.escape(f"GVM_OPERATOR_JOB_DEFAULTS: {problem}")):
        read_settings({"GVM_OPERATOR_JOB_DEFAULTS": json.dumps(defaults)})
