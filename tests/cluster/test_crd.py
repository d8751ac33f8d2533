"""The CustomResourceDefinition on a real API server: admitted, defaulted, refused, listed.

Uses the cluster that KUBECONFIG names, in a namespace of its own; skips without one.
"""

import json
import re
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.support.job_files import RAFT_JOB

ROOT = Path(__file__).parents[2]
# In full: others on the cluster may have taken the short names.
JOBS = "gvmtrainingjobs.gvm.rlhflow.dev"
EXAMPLES = sorted((ROOT / "examples").glob("*.yaml"))


def kubectl(*arguments: str, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["kubectl", "--request-timeout=20s", *arguments], input=stdin, text=True, capture_output=True, timeout=150
    )


@pytest.fixture(scope="module")
def namespace(crd: None) -> Iterator[str]:
    name = f"gvm-test-{uuid.uuid4().hex[:8]}"
    assert kubectl("create", "namespace", name).returncode == 0
    yield name
    kubectl("delete", "namespace", name, "--wait=false")


def example(**changes: Any) -> str:
    job = yaml.safe_load(RAFT_JOB.read_text())
    for path, value in changes.items():
        *parents, last = path.split("__")
        node = job["spec"]
        for parent in parents:
            node = node.setdefault(parent, {})
        node[last] = value
    return yaml.safe_dump(job)


def test_a_schema_without_faults_is_accepted_as_structural(namespace: str) -> None:
    crd = json.loads(kubectl("get", "crd", JOBS, "-o", "json").stdout)
    conditions = {c["type"]: (c["status"], c.get("message")) for c in crd["status"]["conditions"]}
    assert conditions["Established"][0] == "True"
    assert conditions.get("NonStructuralSchema", ("False", ""))[0] == "False", conditions["NonStructuralSchema"]
    assert kubectl("get", JOBS, "-n", namespace).returncode == 0


def test_the_example_is_admitted_and_defaulted(namespace: str) -> None:
    applied = kubectl("apply", "-n", namespace, "-f", "-", stdin=example())
    assert applied.returncode == 0, applied.stderr
    job = json.loads(kubectl("get", JOBS, "arithmetic", "-n", namespace, "-o", "json").stdout)
    assert not job["spec"]["algorithm"].keys() & {"dualClip", "clipLow"}, "the operator resolves them"
    assert (job["spec"]["runPolicy"], job["spec"]["suspend"]) == ({}, False)
    scale = kubectl("get", JOBS, "arithmetic", "-n", namespace, "--subresource=scale", "-o", "jsonpath={.spec}")
    assert json.loads(scale.stdout) == {"replicas": 1}
    assert "revision" not in job["spec"]["model"]
    listed = kubectl("get", JOBS, "-n", namespace).stdout
    assert listed.split("\n")[0].split() == [
        "NAME",
        "PHASE",
        "FINDING",
        "ITERATION",
        "ACCURACY",
        "REWARD",
        "ACCEPT",
        "ROLLOUT",
        "LEARNER",
        "AGE",
    ]
    wide = kubectl("get", JOBS, "-n", namespace, "-o", "wide").stdout
    assert wide.split("\n")[0].split()[-2:] == ["RESTARTS", "MESSAGE"]


@pytest.mark.parametrize("path", EXAMPLES, ids=[path.stem for path in EXAMPLES])
def test_every_example_is_admitted(namespace: str, path: Path) -> None:
    applied = kubectl("apply", "-n", namespace, "--dry-run=server", "-f", str(path))
    assert applied.returncode == 0, applied.stderr
    # kubectl warns of what the schema does not know, where it does not refuse it.
    assert "unknown field" not in applied.stderr


def test_null_field_is_treated_as_omitted(namespace: str) -> None:
    job = example(model__revision=None, reward__workers=None, rollout__image=None)
    applied = kubectl(
        "apply", "-n", namespace, "--dry-run=server", "--validate=false", "-o", "json", "-f", "-", stdin=job
    )
    assert applied.returncode == 0, applied.stderr
    spec = json.loads(applied.stdout)["spec"]
    assert "revision" not in spec["model"]
    assert "image" not in spec["rollout"]
    assert "workers" not in spec["reward"]


@pytest.mark.parametrize(
    ("path", "value", "names"),
    [
        ("algorithm__name", "ppo", "spec.algorithm.name"),
        ("allocation__alpha", -1, "spec.allocation.alpha"),
        ("learner__learningRate", 0, "spec.learner.learningRate"),
        ("learner__zeroStage", 4, "spec.learner.zeroStage"),
        ("rollout__replicas", "many", "spec.rollout.replicas"),
        ("model__path", "", "spec.model.path"),
        ("model__chatTemplate", "x" * 65537, "spec.model.chatTemplate"),
        ("runPolicy__backoffLimit", 1001, "spec.runPolicy.backoffLimit"),
        ("storage__claimRetentionPolicy", "Keep", "spec.storage.claimRetentionPolicy"),
        ("storage__size", "16 GB", "spec.storage.size"),
        ("storage__volume", {"emptyDir": {}, "nfs": {}}, "spec.storage.volume"),
        ("learner__resources", {"limits": {"memory": "16 GB"}}, "spec.learner.resources.limits.memory"),
        ("learner__resources", {"limits": {"cpu": 0.5}}, "spec.learner.resources.limits.cpu"),
        ("learner__maxUnavailable", -1, "spec.learner.maxUnavailable"),
        ("learner__env", [{"value": "x"}], "spec.learner.env.name"),
        ("learner__env", [{"name": "A", "value": 1}], "spec.learner.env.value"),
        ("learner__env", [{"name": "A"}, {"name": "A"}], "spec.learner.env"),
        ("learner__volumeMounts", [{"name": "a"}], "spec.learner.volumeMounts.mountPath"),
        ("learner__imagePullSecrets", [{}], "spec.learner.imagePullSecrets.name"),
        (
            "learner__podTemplate",
            {"spec": {"containers": [{"image": "x"}]}},
            "spec.learner.podTemplate.spec.containers.name",
        ),
        ("evaluation__datasets", [{"name": "a", "path": "x"}] * 2, "spec.evaluation.datasets"),
    ],
)
def test_a_wrong_value_is_refused_and_the_field_is_named(namespace: str, path: str, value: object, names: str) -> None:
    applied = kubectl("apply", "-n", namespace, "--validate=false", "-f", "-", stdin=example(**{path: value}))
    assert applied.returncode != 0
    assert names in re.sub(r"\[[0-9]+\]", "", applied.stderr)


@pytest.mark.parametrize(
    ("path", "value", "says"),
    [
        ("rollout__topP", 0.7, "set topP: 1"),
        ("learner__microBatchTokens", 100, "rollout.maxResponseTokens = N); raise it to N"),
        ("learner__env", [{"name": "GVM_RUN_DIR"}], "GVM_* is set by the operator"),
        ("reward", {"type": "python"}, "add function: package.module:function"),
    ],
)
def test_a_rule_refuses_and_says_what_to_do(namespace: str, path: str, value: object, says: str) -> None:
    applied = kubectl("apply", "-n", namespace, "--dry-run=server", "-f", "-", stdin=example(**{path: value}))
    assert applied.returncode != 0
    assert says in applied.stderr


def test_immutable_field_cannot_change_after_the_job_starts(namespace: str) -> None:
    job = yaml.safe_load(example())
    job["metadata"]["name"] = "started"
    assert kubectl("apply", "-n", namespace, "-f", "-", stdin=yaml.safe_dump(job)).returncode == 0
    status = json.dumps({"status": {"startTime": "2026-01-01T00:00:00Z"}})
    patch = ("patch", JOBS, "started", "-n", namespace, "--type=merge", "-p")
    assert kubectl(*patch, status, "--subresource=status").returncode == 0
    changed = kubectl(*patch, json.dumps({"spec": {"model": {"path": "other"}}}))
    assert "spec.model cannot be changed after the start" in changed.stderr
    assert kubectl(*patch, json.dumps({"spec": {"rollout": {"replicas": 2}}})).returncode == 0


def test_kubectl_explain_shows_field_descriptions(namespace: str) -> None:
    del namespace
    explained = kubectl("explain", "gvmtrainingjobs.spec.allocation", "--api-version=gvm.rlhflow.dev/v1alpha1")
    assert explained.returncode == 0, explained.stderr
    said = " ".join(explained.stdout.split())  # kubectl breaks lines wherever it likes
    assert "samplesPerPrompt" in said
    assert "Average number of samples per considered prompt" in said
