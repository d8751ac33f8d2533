"""Causes that only claims' Events and Nodes have reach the job's status and the operator's decisions."""

import pytest
from cluster_in_memory import FakeOperator, new_pod
from job_lives import start

from gvm_operator.clients.cluster import ClusterError
from gvm_operator.decision.objects import stamp
from gvm_operator.runtime.diagnosis import Diagnosis

WAITING = "Waiting for a volume to be created by the external provisioner 'ebs.csi.aws.com'"


class DiagnosingOperator(FakeOperator):
    def observed(self, name="a"):
        return Diagnosis(self.cluster).explain(super().observed(name))


@pytest.fixture
def operator(cluster):
    return DiagnosingOperator(cluster)


def num_servers(cluster):
    return cluster.get("Deployment", "default", "a-rollout")["spec"]["replicas"]


def wait_for_claim(cluster, operator, make_job, reason, cause):
    cluster.stuck["learner"] = {"phase": "Pending"}
    cluster.stuck["rollout"] = {"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False"}]}
    start(cluster, operator, make_job, until="Starting", storage={"accessModes": ["ReadWriteMany"]})
    claim, (pod,) = cluster.objects["PersistentVolumeClaim", "default", "a-run"], cluster.pods("learner")
    template = cluster.get("Job", "default", "a-learner-0")["spec"]["template"]
    change = {"metadata": {"creationTimestamp": stamp(cluster.now)}, "spec": template["spec"]}
    cluster.patch("Pod", "default", pod["metadata"]["name"], change)
    about = {"involvedObject": claim["metadata"], "firstTimestamp": stamp(cluster.now)}
    cluster.events += [
        about | {"reason": reason, "message": cause},
        about | {"reason": "ExternalProvisioning", "message": WAITING},
    ]
    return claim


@pytest.mark.parametrize(
    ("reason", "cause", "remedy", "lasts"),
    [
        ("ProvisioningFailed", "NodePath only supports ReadWriteOnce", "accessModes: [ReadWriteOnce]", True),
        ("ProvisioningFailed", "Volume capabilities not supported", "accessModes: [ReadWriteOnce]", True),
        ("ProvisioningFailed", 'storageclass.storage.k8s.io "fast" not found', "storageClassName", True),
        ("FailedBinding", "no volumes available and no storage class is set", "storageClassName", True),
        ("ProvisioningFailed", "context deadline exceeded", "remove that cause", False),
        ("ExternalProvisioning", WAITING, "provisioner of its storage class", False),
    ],
)
def test_a_claim_without_a_volume_shows_cause_and_remedy(cluster, operator, make_job, reason, cause, remedy, lasts):
    claim = wait_for_claim(cluster, operator, make_job, reason, cause)
    cluster.wait(20)
    operator.run(0)
    message = cluster.status()["message"]
    assert cluster.condition("LearnerRunning")["reason"] == ("StorageUnsupported" if lasts else reason)
    assert f"a-run (ReadWriteMany) has no volume: {cause}" in message
    assert remedy in message
    assert (cluster.condition("Stalled")["status"], num_servers(cluster)) == (("True", 0) if lasts else ("False", 1))
    cluster.set_status(claim, {"phase": "Bound"})
    operator.run(0)
    assert num_servers(cluster) == 1
    assert cluster.condition("LearnerRunning")["reason"] == "Starting"


def test_a_class_without_provisioner_or_free_volume_shows_cause_and_remedy(cluster, operator, make_job):
    wait_for_claim(cluster, operator, make_job, "WaitForFirstConsumer", "waiting for first consumer")
    cause = "0/1 nodes are available: 1 node(s) didn't find available persistent volumes to bind"
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": cause}
    cluster.set_status(cluster.pods("learner")[0], {"phase": "Pending", "conditions": [condition]})
    cluster.wait(6)
    operator.run(0)
    assert f"has no volume: {cause}; remove that cause, or change spec.storage" in cluster.status()["message"]


def test_a_provisioner_may_take_a_moment(cluster, operator, make_job):
    wait_for_claim(cluster, operator, make_job, "ExternalProvisioning", WAITING)
    cluster.wait(6)
    operator.run(0)
    assert cluster.condition("LearnerRunning")["reason"] == "Starting"


def start_on_a_dead_node(cluster, operator, make_job):
    cluster.stuck["learner"] = new_pod(phase="Pending", waiting={"reason": "ContainerCreating"})["status"]
    start(cluster, operator, make_job, until="Starting", runPolicy={"backoffLimit": 0, "startupDeadlineSeconds": 150})
    cluster.stuck.clear()
    cluster.lose_node("n1")
    cluster.patch("Pod", "default", cluster.pods("learner")[0]["metadata"]["name"], {"spec": {"nodeName": "n1"}})
    ready = {"type": "Ready", "status": "Unknown", "lastTransitionTime": stamp(cluster.now)}
    cluster.create({"kind": "Node", "metadata": {"name": "n1", "namespace": ""}, "status": {"conditions": [ready]}})


def test_a_learner_that_is_starting_on_a_dead_node_is_lost(cluster, operator, make_job):
    start_on_a_dead_node(cluster, operator, make_job)
    operator.run(1)
    assert "node n1 does not respond" in cluster.status()["message"]
    for _ in range(18):
        cluster.wait(19)
        operator.run(1)
    operator.run()
    assert [cluster.status()[key] for key in ("phase", "disruptions", "failedNodes")] == ["Running", 1, ["n1"]]


def test_an_operator_that_may_not_read_nodes_still_names_the_node(cluster, operator, make_job):
    def forbid_nodes(_verb, kind, _name):
        if kind == "Node":
            raise ClusterError(403, "Forbidden", "nodes is forbidden")

    start_on_a_dead_node(cluster, operator, make_job)
    cluster.fault = forbid_nodes
    operator.run(1)
    assert cluster.status()["message"] == "0/1 learner pods are running, starting on node n1"


@pytest.mark.parametrize(
    ("cause", "field", "value"),
    [
        ("NodePath only supports ReadWriteOnce", "accessModes", ["ReadWriteOnce"]),
        ('storageclass.storage.k8s.io "fsat" not found', "storageClassName", "fast"),
    ],
)
def test_the_remedy_for_unsupported_storage_gives_a_claim_that_fits(cluster, operator, make_job, cause, field, value):
    wait_for_claim(cluster, operator, make_job, "ProvisioningFailed", cause)
    operator.run(40)
    for advice in (f"set spec.storage.{field}", "delete this claim and any job that uses it"):
        assert advice in cluster.status()["message"]
    cluster.delete("PersistentVolumeClaim", "default", "a-run")
    cluster.delete("GVMTrainingJob", "default", "a")
    cluster.stuck.clear()
    cluster.step(2)
    start(cluster, operator, make_job, storage={field: value})
    assert cluster.get("PersistentVolumeClaim", "default", "a-run")["spec"][field] == value
