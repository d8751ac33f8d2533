"""Pods are placed by the access modes that their claims have, and the status names what was not applied."""

from dataclasses import replace

import pytest
from cluster_in_memory import new_job
from job_lives import start

from gvm_operator.children.defaults import JobDefaults

TWO_NODES = {"replicas": 2, "processesPerNode": 8, "resources": {"limits": {"nvidia.com/gpu": 8}}}
SERVERS = {"resources": {"limits": {"nvidia.com/gpu": 1}}}
ONCE, MANY = "ReadWriteOnce", "ReadWriteMany"
MOUNTS = {
    "volumes": [{"name": "first", "persistentVolumeClaim": {"claimName": "first-run", "readOnly": True}}],
    "volumeMounts": [{"name": "first", "mountPath": "/first"}],
}


def with_default(operator, **defaults):
    operator.settings = replace(operator.settings, job_defaults=JobDefaults(**defaults))


def tied(cluster):
    workloads = [each for (kind, *_), each in cluster.objects.items() if kind in ("Deployment", "Job")]
    names = [each["metadata"]["name"] for each in workloads if "affinity" in each["spec"]["template"]["spec"]]
    return sorted(name.split("-")[1] for name in names)


def accepted(cluster):
    return cluster.condition("Accepted")["message"]


FILES = {"backend": "filesystem"}


@pytest.mark.parametrize(
    ("spec", "default", "expected"),
    [
        ({}, (), ONCE),
        ({"rollout": SERVERS | {"replicas": 4}, "learner": SERVERS}, (), ONCE),
        ({"weightSync": FILES}, (), ONCE),
        ({"weightSync": FILES, "rollout": SERVERS, "learner": SERVERS}, (), MANY),
        ({"learner": TWO_NODES, "rollout": SERVERS}, (), MANY),
        ({}, (MANY,), MANY),
        ({"storage": {"accessModes": [ONCE]}}, (MANY,), ONCE),
    ],
)
def test_a_claim_is_only_shared_between_nodes_if_the_job_needs_that(cluster, operator, spec, default, expected):
    with_default(operator, access_modes=default)
    start(cluster, operator, new_job, **spec)
    assert cluster.get("PersistentVolumeClaim", "default", "a-run")["spec"]["accessModes"] == [expected]
    assert ("one node" in accepted(cluster), cluster.condition("Accepted")["status"]) == (False, "True")


def test_a_default_that_ties_gpu_pods_to_one_node_is_named_and_so_is_a_late_override(cluster, operator):
    with_default(operator, access_modes=(ONCE,))
    start(cluster, operator, new_job, until="Starting", learner=TWO_NODES, rollout=SERVERS)
    assert "claim a-run, the 2 pods of learner must fit on one node, with 16 GPUs" in accepted(cluster)
    cluster.edit("storage", accessModes=[MANY])
    operator.run(1)
    assert "ReadWriteMany was not applied, because claim a-run has ReadWriteOnce" in accepted(cluster)


def test_an_existing_claim_beats_the_default(cluster, operator):
    with_default(operator, access_modes=(ONCE,))
    cluster.add_claim("team", MANY)
    start(
        cluster,
        operator,
        new_job,
        until="Starting",
        learner=TWO_NODES,
        rollout=SERVERS,
        storage={"existingClaim": "team"},
    )
    assert (tied(cluster), "one node" in accepted(cluster)) == ([], False)


def test_pods_wait_for_a_claim_that_is_created_after_the_job(cluster, operator):
    start(cluster, operator, new_job, until="Starting", storage={"existingClaim": "team", "accessModes": [MANY]})
    assert (cluster.pods(), cluster.status()["message"]) == ([], 'persistentvolumeclaim "team" not found')
    assert (operator.decision.requeue_at - cluster.now).total_seconds() <= 5, "no watch reports the claim"
    cluster.add_claim("team", ONCE)
    operator.run(1)
    assert tied(cluster) == ["allocator", "learner"]
    assert "ReadWriteMany was not applied, because claim team has ReadWriteOnce" in accepted(cluster)


@pytest.mark.parametrize(
    ("modes", "roles", "expected"),
    [
        ((ONCE,), ("rollout", "learner"), ["learner", "rollout"]),
        ((ONCE,), ("rollout",), ["rollout"]),
        ((ONCE, "ReadOnlyMany"), ("rollout", "learner"), []),
        ((MANY,), ("rollout", "learner"), []),
    ],
)
def test_a_claim_in_the_roles_volumes_counts_too(cluster, operator, modes, roles, expected):
    cluster.add_claim("first-run", *modes)
    start(cluster, operator, new_job, storage={"accessModes": [MANY]}, **dict.fromkeys(roles, MOUNTS))
    assert tied(cluster) == expected


def test_servers_are_free_if_the_uploaded_model_is_on_a_shared_claim(cluster, operator):
    cluster.add_claim("up", MANY)
    code = {"path": "task", "volume": {"persistentVolumeClaim": {"claimName": "up"}}}
    start(cluster, operator, new_job, code=code, model={"path": "task/m"}, storage={"accessModes": [ONCE]})
    assert tied(cluster) == ["allocator", "learner"]


@pytest.mark.parametrize("changed", [{"node_selector": {"pool": "new"}}, {"access_modes": (MANY,)}])
def test_a_healthy_job_that_is_loading_is_not_told_to_restart_for_new_defaults(cluster, operator, changed):
    cluster.stuck["rollout"] = {"phase": "Running"}
    start(cluster, operator, new_job, until="Starting")
    with_default(operator, **changed)
    operator.run(1)
    assert (cluster.status()["phase"], "jobDefaults" in cluster.status()["message"]) == ("Starting", False)
