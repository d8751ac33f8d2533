"""A job only holds quota that it can use, and asks again when its nodes fail."""

from typing import Any

import pytest
from job_lives import fail_gang
from played_kueue import NO_NODE, TIME_LIMIT, Kueue, drain, run

ECC = "CUDA error: uncorrectable ECC error"


@pytest.mark.parametrize("is_admitted", [False, True])
@pytest.mark.parametrize(
    ("section", "fields", "words"),
    [
        ("learner", {"env": [{"name": "A", "vaule": "b"}]}, "vaule"),
        ("model", {"path": "job://other"}, "waiting for job other"),
        ("storage", {"existingClaim": "team"}, "PersistentVolumeClaim 'team' not found"),
        ("rollout", {"priorityClassName": "gold"}, "PriorityClass 'gold' not found"),
    ],
)
def test_a_job_that_cannot_start_leaves_the_queue(cluster, operator, kueue, queue, section, fields, words, is_admitted):
    queue()
    if is_admitted:
        kueue.admit()
    cluster.edit(section, **fields)
    operator.run(1)
    assert cluster.names("Workload", "Pod") == []
    assert words in cluster.status()["message"]


def test_an_ended_job_only_holds_its_servers_quota_and_can_be_evicted(cluster, operator, kueue, queue):
    queue(runPolicy={"cleanupPolicy": "None"})
    kueue.admit()
    run(cluster, operator)
    fail_gang(cluster, operator, "InvalidInput: no")
    operator.run(2)
    assert kueue.status["reclaimablePods"] == [{"name": "learner", "count": 1}]
    assert (len(cluster.active_pods()), kueue.condition("PodsReady")["status"]) == (2, "True")
    kueue.evict()
    operator.run(2)
    assert (cluster.active_pods(), kueue.status.get("admission")) == ([], None)
    assert kueue.condition("Finished")["reason"] == "Failed"


def test_a_job_without_any_usable_spec_can_be_evicted(cluster, operator, kueue, queue):
    queue()
    kueue.admit()
    run(cluster, operator)
    cluster.delete("ConfigMap", "default", "a-job")
    cluster.edit("rollout", replicas=0)
    kueue.evict()
    operator.run(2)
    assert cluster.names("Workload", "Pod") == []


def test_pods_ready_needs_one_server_once_the_job_trains(cluster, operator, kueue, queue):
    queue(rollout={"replicas": 2})
    kueue.admit()
    run(cluster, operator)
    for server, reason in zip(cluster.pods("rollout"), ("Started", "WaitForRecovery"), strict=True):
        cluster.set_status(server, NO_NODE)
        operator.refresh().look()
        assert kueue.condition("PodsReady")["reason"] == reason
    operator.run(1)
    assert kueue.condition("PodsReady")["reason"] == "Recovered"


def test_a_job_that_lost_its_nodes_queues_again_as_often_as_it_takes(cluster, operator, kueue, queue):
    queue({TIME_LIMIT: "9000"}, runPolicy={"startupDeadlineSeconds": 600})
    kueue.admit()
    run(cluster, operator)
    drain(cluster, "learner", "rollout", "allocator")
    for num_rounds in (1, 2):
        operator.run(4)
        cluster.wait(610)
        operator.run(2)
        assert kueue.status["admission"], "Kueue's own timeout comes first"
        cluster.now = operator.decision.requeue_at
        operator.run(4)
        assert (cluster.condition("Suspended")["reason"], kueue.status) == ("Queued", {})
        spent = 9000 - kueue.workload["spec"]["maximumExecutionTimeSeconds"]
        assert 660 * num_rounds <= spent <= 675 * num_rounds
        kueue.admit()
    cluster.stuck = {}
    run(cluster, operator)


def test_a_learner_that_gives_up_on_servers_without_nodes_uses_no_restart(cluster, operator, kueue, queue):
    queue(runPolicy={"backoffLimit": 0})
    kueue.admit()
    run(cluster, operator)
    drain(cluster, "rollout")
    operator.run(3)
    fail_gang(cluster, operator, "no server answers")
    cluster.wait(60)
    operator.run(2)
    assert (cluster.status()["phase"], cluster.status()["disruptions"]) == ("Starting", 1)


def test_a_job_that_never_fitted_still_fails_at_its_deadline(cluster, operator, kueue, queue):
    cluster.stuck = {"rollout": NO_NODE}
    queue(runPolicy={"startupDeadlineSeconds": 600})
    kueue.admit()
    operator.run(4)
    cluster.wait(600)
    operator.run(1)
    assert cluster.condition("Failed")["reason"] == "StartupDeadlineExceeded"


def required_terms(kueue: Kueue) -> list[Any]:
    affinity = kueue.workload["spec"]["podSets"][-1]["template"]["spec"]["affinity"]["nodeAffinity"]
    return affinity["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"]


@pytest.mark.parametrize("role", ["learner", "rollout"])
def test_the_next_admission_excludes_a_broken_node_until_the_user_objects(
    cluster, operator, kueue, queue, make_pod, role
):
    zones = [{"matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}]} for zone in "ab"]
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": zones}}
    cluster.nodes = ["n1"]
    queue(learner={"affinity": {"nodeAffinity": required}})
    kueue.admit(with_topology=True)
    run(cluster, operator)
    if role == "learner":
        cluster.end("learner", 1, message=ECC)
        operator.refresh().look()
    else:
        crashing = make_pod(role, waiting={"reason": "CrashLoopBackOff"}, last={"exitCode": 1, "message": ECC})
        crashing["status"]["containerStatuses"][0]["restartCount"] = 3
        cluster.stuck = {role: crashing["status"]}
    operator.run(6)
    elsewhere = {"matchFields": [{"key": "metadata.name", "operator": "NotIn", "values": ["n1"]}]}
    assert (required_terms(kueue), kueue.status) == ([zone | elsewhere for zone in zones], {})
    assert len(cluster.pods()) == (role == "learner"), "the failed learner's log is kept"
    assert "hardware faults rule out n1" in cluster.status()["message"]
    cluster.stuck = {}
    for suspend in (True, False):
        cluster.suspend(suspend)
        operator.run(2)
    assert required_terms(kueue) == zones
    kueue.admit(with_topology=True)
    run(cluster, operator)


@pytest.mark.parametrize(
    ("message", "with_topology", "storage"),
    [("KeyError", True, {}), (ECC, False, {}), (ECC, True, {"volume": {"hostPath": {"path": "/runs"}}})],
)
def test_other_failures_keep_the_admission(cluster, operator, kueue, queue, message, with_topology, storage):
    cluster.nodes = ["n1", "n2"]
    queue(storage=storage)
    kueue.admit(with_topology=with_topology)
    run(cluster, operator)
    fail_gang(cluster, operator, message)
    cluster.wait(20)
    run(cluster, operator)
    assert cluster.log.count("create Workload gvmtrainingjob-a") == 1


@pytest.mark.parametrize("role", ["learner", "rollout"])
@pytest.mark.parametrize(
    "fields",
    [
        {"podTemplate": {"metadata": {"annotations": 5}}},
        {"podTemplate": {"metadata": {"annotations": None}}},
        {"affinity": {"podAffinity": "rack"}},
        {"affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": ["rack"]}}},
    ],
)
def test_an_edit_of_the_wrong_shape_returns_the_quota(cluster, operator, kueue, queue, role, fields):
    queue()
    kueue.admit()
    cluster.edit(role, **fields)
    operator.run(1)
    assert (kueue.status, cluster.pods()) == ({}, [])


def test_an_evicted_job_does_not_claim_to_have_quota(cluster, operator, kueue, queue):
    queue()
    kueue.admit()
    kueue.say("QuotaReserved", "True", message="Quota reserved in ClusterQueue all")
    run(cluster, operator)
    kueue.evict()
    messages = set()
    for _ in range(4):
        operator.refresh().look()
        messages.add(cluster.condition("Suspended")["message"])
        cluster.step()
    assert messages == {"3 pods are stopping", "waiting in queue research: somebody else needs the nodes"}
