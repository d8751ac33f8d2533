"""Misspelt keys in the Kubernetes objects that a job embeds."""

import json
from pathlib import Path

import pytest
from cluster_in_memory import new_job
from typer.testing import CliRunner

from gvm_api.load import InvalidJobError, load_job, validate_job
from gvm_cli.main import app
from gvm_operator.children import manifests
from gvm_operator.children.site import Images, cluster_site
from gvm_operator.children.unknown_keys import (
    POD_FIELDS,
    refuse_unknown_keys,
    unknown_keys,
    unknown_keys_in,
)

ROOT = Path(__file__).parents[4]
CLAIM = {"claimName": "shared"}


@pytest.mark.parametrize(
    ("section", "fields", "field", "fix"),
    [
        (
            "storage",
            {"volume": {"persistentVolumeclaim": CLAIM}},
            "volume.persistentVolumeclaim",
            "'persistentVolumeClaim'?",
        ),
        ("storage", {"volume": {"nfs": {"Server": "a"}}}, "volume.nfs.Server", "'server'?"),
        ("code", {"volume": {"hostpath": {"path": "/a"}}}, "volume.hostpath", "'hostPath'?"),
        ("learner", {"affinity": {"nodeAfinity": {}}}, "affinity.nodeAfinity", "'nodeAffinity'?"),
        ("learner", {"volumes": [{"name": "a", **CLAIM}]}, "volumes[0].claimName", "into persistentVolumeClaim"),
        ("learner", {"securityContext": {"run_as_user": 1}}, "securityContext.run_as_user", "'runAsUser'?"),
        ("learner", {"resources": {"limits": {"memroy": "1Gi"}}}, "resources.limits.memroy", "'memory'?"),
        ("rollout", {"env": [{"name": "A"}, {"name": "B", "vaule": "1"}]}, "env[1].vaule", "'value'?"),
        ("rollout", {"envFrom": [{"secretref": {"name": "a"}}]}, "envFrom[0].secretref", "'secretRef'?"),
        ("allocator", {"tolerations": [{"xyz": None}]}, "tolerations[0].xyz", "tolerationSeconds, value"),
        (
            "allocator",
            {"volumeMounts": [{"name": "a", "mountPath": "/a", "readonly": True}]},
            "volumeMounts[0].readonly",
            "'readOnly'?",
        ),
        ("allocator", {"podTemplate": {"metadata": {"lables": {}}}}, "podTemplate.metadata.lables", "'labels'?"),
        (
            "learner",
            {"podTemplate": {"spec": {"containers": [{"name": "a", "lifecycle": {"preStop": {"exe": {}}}}]}}},
            "podTemplate.spec.containers[0].lifecycle.preStop.exe",
            "'exec'?",
        ),
    ],
)
def test_an_unknown_key_is_named_with_a_fix(section, fields, field, fix):
    (key,) = unknown_keys(validate_job(new_job(**{section: fields})))
    assert key.error.field == f"spec.{section}.{field}"
    assert key.error.fix.endswith(fix)


def test_keys_that_users_choose_are_not_checked():
    free = {"any/thing": "1", "other": "2"}
    learner = {
        "podTemplate": {"metadata": {"labels": free}, "spec": {"nodeSelector": free, "hostIPC": True}},
        "resources": {"limits": {"hugepages-2Mi": "1Gi", "rdma/ib": 1, "ephemeral-storage": "1Gi"}},
    }
    storage = {"volume": {"csi": {"driver": "a", "volumeAttributes": free}}}
    assert unknown_keys(validate_job(new_job(learner=learner, storage=storage))) == []


def test_the_pods_that_the_operator_writes_have_no_unknown_key():
    job = load_job(ROOT / "examples/7b-two-nodes.yaml")
    children = manifests.children(job, cluster_site(job, Images()), token="t")
    templates = [child["spec"]["template"] for child in children if child["kind"] in manifests.WORKLOADS]
    assert len(templates) == 3
    for template in templates:
        assert unknown_keys(validate_job(new_job(learner={"podTemplate": template}))) == []


def test_the_metadata_of_a_job_is_checked_too():
    manifest = new_job()
    manifest["metadata"] |= {"labels": {"a": "b"}, "namepsace": "research"}
    with pytest.raises(InvalidJobError, match=r"^metadata.namepsace: unknown field; did you mean 'namespace'\?$"):
        refuse_unknown_keys(validate_job(manifest))


@pytest.mark.parametrize("command", ["validate", "render", "upload", "run"])
def test_commands_refuse_a_new_job_with_all_its_unknown_keys(command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    job = new_job(storage={"volume": {"persistentVolumeclaim": CLAIM}}, learner={"affinity": {"nodeAfinity": {}}})
    Path("job.yaml").write_text(json.dumps(job))
    result = CliRunner().invoke(app, [command, "job.yaml"])
    assert result.exit_code == 2
    assert "spec.storage.volume.persistentVolumeclaim: unknown field" in result.stderr
    assert "spec.learner.affinity.nodeAfinity: unknown field" in result.stderr


@pytest.mark.parametrize(
    ("names", "fixes"),
    [
        ("nvidia.com/gpus nvidia.com/GPU nvidia.com/gup nvidea.com/gpu nvidia/gpu", ["did you mean 'nvidia.com/gpu'?"]),
        ("nvidia.com/gpu nvidia.com/gpu.shared nvidia.com/mig-1g.5gb nvidia.com/gpumem nvidia.com/vgpu", []),
        ("nvidia.com/pgpu amd.com/gpu intel.com/gpu aliyun.com/gpu rdma/ib", []),
    ],
)
def test_only_near_misses_of_nvidias_gpu_are_unknown_resources(names, fixes):
    for name in names.split():
        keys = unknown_keys_in({"resources": {"limits": {name: 1}}}, POD_FIELDS, ())
        assert [key.fix for key in keys] == fixes, name
