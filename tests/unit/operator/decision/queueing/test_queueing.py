"""A job in one of Kueue's queues, with Kueue's part played by hand.

waits       for its admission without a pod · as its user changes it · with Kueue's words in the status
admitted    all roles at once · on the nodes of the flavours, and what admission checks add · with as many servers
evicted     stops all pods, then gives the quota back, and resumes as the same attempt
ends        succeeded, failed, suspended · deleted Workload · the label is taken away
topology    requested by annotations · pods are gated · what Kueue cannot combine is refused
refused     without Kueue · an unknown priority class, until it is there · a flavour that is gone
"""

import json
from typing import Any

import pytest
from job_lives import WORKING
from played_kueue import GPU_NODES, NO_NODE, PRIORITY, QUEUE, annotated, run

from gvm_operator.decision.actions import describe


def test_a_queued_job_is_a_workload_with_a_pod_set_for_each_role_and_nothing_else(cluster, kueue, queue) -> None:
    queue(rollout={"replicas": 4, "resources": {"limits": {"nvidia.com/gpu": 1}}}, learner={"replicas": 2})
    assert cluster.names("ConfigMap", "Deployment", "Job", "Pod", "Secret", "Service") == []
    spec = kueue.workload["spec"]
    assert spec["queueName"] == "research"
    assert {each["name"]: each["count"] for each in spec["podSets"]} == {"allocator": 1, "rollout": 4, "learner": 2}
    (server,) = (each["template"]["spec"] for each in spec["podSets"] if each["name"] == "rollout")
    assert server["containers"][0]["resources"]["limits"] == {"nvidia.com/gpu": 1}
    (owner,) = kueue.workload["metadata"]["ownerReferences"]
    assert owner["uid"] == cluster.job()["metadata"]["uid"]


def test_queued_job_shows_the_message_from_kueue(cluster, operator, kueue, queue) -> None:
    queue()
    assert (cluster.status()["phase"], cluster.status()["message"]) == ("Suspended", "waiting in queue research")
    assert "startTime" not in cluster.status(), "deadlines do not run, and the spec may change"
    kueue.say("QuotaReserved", "False", "Pending", "insufficient unused quota for nvidia.com/gpu in flavor h100")
    operator.run(2)
    condition = cluster.condition("Suspended")
    assert (condition["status"], condition["reason"]) == ("True", "Queued")
    assert condition["message"].endswith("research: insufficient unused quota for nvidia.com/gpu in flavor h100")


def test_workload_of_a_queued_job_follows_spec_changes(cluster, operator, kueue, queue) -> None:
    queue()
    operator.run(2)
    assert cluster.log.count("patch Workload gvmtrainingjob-a") == 0
    cluster.edit("rollout", replicas=3)
    operator.run(2)
    assert cluster.log.count("patch Workload gvmtrainingjob-a") == 1
    assert [each["count"] for each in kueue.workload["spec"]["podSets"]] == [1, 3, 1]


def test_an_admitted_job_runs_where_kueue_wants_it(cluster, operator, kueue, queue) -> None:
    queue(learner={"nodeSelector": {"rack": "7"}, "tolerations": [{"key": "spot", "operator": "Exists"}]})
    grown = {"name": "learner", "annotations": {"pool": "new"}, "nodeSelector": {"pool": "new"}}
    kueue.say("QuotaReserved", "True", admissionChecks=[{"name": "pool", "podSetUpdates": [grown]}])
    operator.run(1)
    assert cluster.names("Deployment", "Job") == [], "quota is reserved, and a check not done"
    kueue.admit()
    operator.refresh().look()
    assert cluster.names("Deployment", "Job") == ["a-allocator", "a-learner-0", "a-rollout"]
    learner = cluster.get("Job", "default", "a-learner-0")["spec"]["template"]
    assert learner["metadata"]["annotations"]["pool"] == "new"
    assert learner["spec"]["nodeSelector"] == {"rack": "7", "gpu": "h100", "pool": "new"}
    assert [each["key"] for each in learner["spec"]["tolerations"]] == ["spot", "gpu"]
    server = cluster.get("Deployment", "default", "a-rollout")["spec"]["template"]["spec"]
    assert (server["nodeSelector"], server["tolerations"]) == ({"gpu": "h100"}, GPU_NODES["tolerations"])


def test_pods_ready_is_set_on_the_workload_once(cluster, operator, kueue, queue) -> None:
    queue(rollout={"replicas": 2})
    kueue.admit()
    operator.refresh().look()
    assert kueue.condition("PodsReady") == {}
    run(cluster, operator)
    assert (kueue.condition("PodsReady")["status"], kueue.condition("Admitted")["status"]) == ("True", "True")
    version = kueue.workload["metadata"]["resourceVersion"]
    operator.run(3)
    assert kueue.workload["metadata"]["resourceVersion"] == version


def test_servers_beyond_what_was_admitted_wait_for_the_next_admission(cluster, operator, kueue, queue) -> None:
    queue(rollout={"replicas": 2})
    kueue.admit()
    run(cluster, operator)
    cluster.edit("rollout", replicas=5)
    operator.run(2)
    assert len(cluster.active_pods("rollout")) == 2
    cluster.edit("rollout", replicas=1)
    operator.run(2)
    assert len(cluster.active_pods("rollout")) == 1
    cluster.edit("rollout", replicas=5)
    cluster.suspend(True)
    operator.run(3)
    cluster.suspend(False)
    operator.run(1)
    kueue.admit()
    operator.run(3)
    assert len(cluster.active_pods("rollout")) == 5


@pytest.mark.parametrize(("reason", "is_requeued"), [("Preempted", "True"), ("PodsReadyTimeout", "False")])
def test_an_evicted_job_gives_its_quota_back_when_its_last_pod_is_gone(
    cluster, operator, kueue, queue, reason: str, is_requeued: str
) -> None:
    queue()
    kueue.admit()
    run(cluster, operator)
    kueue.say("Evicted", "True", reason, "somebody else needs the nodes")
    operator.refresh().look()
    assert "admission" in kueue.workload["status"], "pods are still there"
    cluster.step(2)
    operator.run(1)
    assert cluster.names("Deployment", "Job", "Pod") == []
    assert "admission" not in kueue.workload["status"]
    said = {each["type"]: each["status"] for each in kueue.workload["status"]["conditions"]}
    assert said == {
        "Evicted": "True",
        "QuotaReserved": "False",
        "Admitted": "False",
        "PodsReady": "False",
        "Requeued": is_requeued,
    }
    operator.run(3)
    assert cluster.names("Deployment", "Job", "Pod") == []
    assert cluster.status()["phase"] == "Suspended"
    assert "somebody else needs the nodes" in cluster.status()["message"]
    kueue.admit()
    run(cluster, operator)
    assert (cluster.names("Job"), cluster.status()["restarts"]) == (["a-learner-0"], 0), "an eviction is no failure"


def test_the_end_of_a_job_frees_its_quota_when_its_pods_are_gone(cluster, operator, kueue, queue) -> None:
    queue()
    kueue.admit()
    run(cluster, operator)
    operator.progress = WORKING.model_copy(update={"phase": "Succeeded", "iteration": 20})
    cluster.end("learner")
    cluster.step()
    operator.refresh().look()
    assert cluster.status()["phase"] == "Succeeded"
    assert kueue.condition("Finished") == {}, "servers are still stopping"
    operator.run(3)
    finished = kueue.condition("Finished")
    assert (finished["status"], finished["reason"]) == ("True", "Succeeded")
    assert finished["message"] == "20 iterations, accuracy 0.500"


def test_suspended_job_leaves_the_queue_and_requeues_on_resume(cluster, operator, kueue, queue) -> None:
    queue()
    kueue.admit()
    run(cluster, operator)
    cluster.suspend(True)
    operator.refresh().look()
    assert cluster.names("Workload") == ["gvmtrainingjob-a"], "pods are still there"
    operator.run(3)
    assert (cluster.names("Workload"), cluster.condition("Suspended")["reason"]) == ([], "Suspended")
    cluster.suspend(False)
    operator.run(2)
    assert cluster.names("Workload", "Deployment") == ["gvmtrainingjob-a"]


def test_a_workload_that_was_deleted_stops_the_job_before_it_is_made_again(cluster, operator, kueue, queue) -> None:
    queue()
    kueue.admit()
    run(cluster, operator)
    cluster.delete("Workload", "default", "gvmtrainingjob-a")
    decision = operator.refresh().look()
    assert "Workload gvmtrainingjob-a" not in [describe(action) for action in decision.actions]
    operator.run(3)
    assert cluster.names("Workload", "Deployment", "Job", "Pod") == ["gvmtrainingjob-a"]


def test_a_running_job_is_not_stopped_by_a_label_that_is_added(cluster, operator, kueue, make_job) -> None:
    cluster.apply(make_job())
    run(cluster, operator)
    cluster.patch("GVMTrainingJob", "default", "a", {"metadata": {"labels": {QUEUE: "research"}}})
    run(cluster, operator)
    assert cluster.names("Workload") == []
    assert cluster.condition("Accepted")["reason"] == "InvalidQueue"
    cluster.suspend(True)
    operator.run(3)
    cluster.suspend(False)
    operator.run(3)
    assert cluster.names("Workload", "Deployment", "Pod") == ["gvmtrainingjob-a"], "now it waits"


def test_pods_that_share_the_learner_s_volume_go_to_its_nodes(cluster, operator, kueue, queue) -> None:
    queue(storage={"accessModes": ["ReadWriteOnce"]})
    kueue.make("ResourceFlavor", "small", spec={"nodeLabels": {"pool": "cpu"}})
    kueue.admit()
    admission = kueue.workload["status"]["admission"]
    for each in admission["podSetAssignments"]:
        each["flavors"] = {"cpu": "h100" if each["name"] == "learner" else "small"}
    kueue.say("Admitted", "True", admission=admission)
    run(cluster, operator)
    pods = {each["metadata"]["name"]: each["spec"]["template"]["spec"] for each in cluster.list("Deployment").items}
    assert {name: pod["nodeSelector"] for name, pod in pods.items()} == {
        "a-allocator": {"gpu": "h100"},
        "a-rollout": {"pool": "cpu"},
    }


def test_a_job_whose_label_is_taken_away_runs_without_a_queue(cluster, operator, kueue, queue) -> None:
    queue()
    cluster.patch("GVMTrainingJob", "default", "a", {"metadata": {"labels": None}})
    run(cluster, operator)
    assert cluster.names("Workload") == []


def test_a_priority_class_counts_by_its_value_when_the_job_is_queued(cluster, operator, kueue, queue) -> None:
    kueue.make("WorkloadPriorityClass", "urgent", value=900)
    queue({PRIORITY: "urgent"})
    spec = kueue.workload["spec"]
    assert (spec["priority"], spec["priorityClassRef"]["name"]) == (900, "urgent")
    kueue.admit()
    cluster.delete("WorkloadPriorityClass", "", "urgent")
    run(cluster, operator)


@pytest.mark.parametrize("created", ["urgent", "other"])
def test_a_missing_priority_class_is_named_and_can_be_created_or_replaced(cluster, operator, kueue, queue, created):
    queue({PRIORITY: "urgent"})
    assert cluster.condition("Accepted")["reason"] == "InvalidQueue"
    assert "there is no WorkloadPriorityClass 'urgent'" in cluster.status()["message"]
    kueue.make("WorkloadPriorityClass", created, value=900)
    cluster.patch("GVMTrainingJob", "default", "a", {"metadata": {"labels": {PRIORITY: created}}})
    operator.run(3)
    kueue.admit()
    run(cluster, operator)


def test_where_a_queue_is_required_a_job_stops_before_it_gives_up_its_quota(cluster, make_operator, kueue, queue):
    operator = make_operator(cluster, serves_queues=True, requires_queue=True)
    queue()
    kueue.admit()
    run(cluster, operator)
    cluster.patch("GVMTrainingJob", "default", "a", {"metadata": {"labels": {QUEUE: None}}})
    for _ in range(4):
        operator.refresh().look()
        assert cluster.names("Workload") or not cluster.active_pods()
        cluster.step()
    assert (cluster.names("Workload"), cluster.condition("Accepted")["reason"]) == ([], "InvalidQueue")


def test_without_kueue_a_job_with_its_label_does_not_start(cluster, make_operator, make_job) -> None:
    job = make_job()
    job["metadata"]["labels"] = {QUEUE: "research"}
    cluster.apply(job)
    make_operator(cluster).refresh().look()
    assert cluster.names("Workload", "Deployment") == []
    assert "set settings.kueue=true" in cluster.status()["message"]


def test_job_changed_while_its_quota_is_reserved_is_requeued(cluster, operator, kueue, queue) -> None:
    queue()
    assigned = [{"name": each["name"], "flavors": {"cpu": "h100"}} for each in kueue.workload["spec"]["podSets"]]
    admission = {"clusterQueue": "all", "podSetAssignments": assigned}
    kueue.say("QuotaReserved", "True", admission=admission)  # a check is still to be done
    cluster.edit("learner", replicas=4)
    operator.run(2)
    assert {each["name"]: each["count"] for each in kueue.workload["spec"]["podSets"]}["learner"] == 4
    assert kueue.workload.get("status", {}) == {}
    kueue.admit()
    run(cluster, operator)
    assert len(cluster.active_pods("learner")) == 4


def test_pods_ready_is_set_if_fewer_servers_start_than_were_admitted(cluster, operator, kueue, queue) -> None:
    queue(rollout={"replicas": 4})
    kueue.admit()
    operator.refresh().look()
    cluster.edit("rollout", replicas=2)
    run(cluster, operator)
    assert kueue.condition("PodsReady")["status"] == "True"


def test_a_queued_job_loses_its_priority_with_its_label(cluster, operator, kueue, queue) -> None:
    kueue.make("WorkloadPriorityClass", "urgent", value=900)
    queue({PRIORITY: "urgent"})
    cluster.patch("GVMTrainingJob", "default", "a", {"metadata": {"labels": {PRIORITY: None}}})
    operator.run(2)
    assert kueue.workload["spec"].keys() == {"queueName", "podSets"}


def test_a_job_looks_again_for_the_priority_class_it_lacks(cluster, operator, kueue, queue) -> None:
    queue({PRIORITY: "urgent"})
    kueue.make("WorkloadPriorityClass", "urgent", value=900)
    cluster.now = operator.decision.requeue_at
    operator.refresh().look()
    assert cluster.names("Workload") == ["gvmtrainingjob-a"]


def test_job_keeps_running_but_cannot_restart_while_its_flavour_is_missing(cluster, operator, kueue, queue) -> None:
    queue()
    kueue.admit()
    run(cluster, operator)
    cluster.delete("ResourceFlavor", "", "h100")
    operator.run(2)
    assert cluster.status()["phase"] == "Running"
    assert "there is no ResourceFlavor 'h100' any more" in cluster.condition("Accepted")["message"]
    cluster.end("learner", 1)
    cluster.step(2)
    operator.refresh().look()
    cluster.wait(60)
    operator.run(2)
    assert cluster.names("Job") == ["a-learner-0"], "nobody knows where the next one may run"
    kueue.make("ResourceFlavor", "h100", spec=GPU_NODES)
    operator.run(2)
    assert cluster.names("Job") == ["a-learner-0", "a-learner-1"]


@pytest.mark.parametrize("how", ["suspended", "evicted"])
def test_a_job_whose_flavour_is_gone_still_gives_its_quota_back(cluster, operator, kueue, queue, how: str) -> None:
    queue()
    kueue.admit()
    run(cluster, operator)
    cluster.delete("ResourceFlavor", "", "h100")
    if how == "suspended":
        cluster.suspend(True)
        operator.run(4)
        assert cluster.names("Workload", "Deployment", "Job", "Pod") == []
        cluster.suspend(False)
    else:
        kueue.say("Evicted", "True", "Preempted", "somebody else needs the nodes")
    operator.run(5)
    assert "admission" not in kueue.workload.get("status", {})
    kueue.make("ResourceFlavor", "h100", spec=GPU_NODES)
    kueue.admit()
    run(cluster, operator)


def test_a_running_job_outlives_a_misspelt_priority_class(cluster, operator, make_job) -> None:
    cluster.apply(make_job())
    run(cluster, operator)
    cluster.patch("GVMTrainingJob", "default", "a", {"metadata": {"labels": {QUEUE: "research", PRIORITY: "typo"}}})
    operator.run(4)
    assert (cluster.status()["phase"], len(cluster.active_pods())) == ("Running", 3)
    assert "there is no WorkloadPriorityClass 'typo'" in cluster.status()["message"]


def test_a_job_whose_namespace_is_closed_leaves_the_queue(cluster, operator, make_operator, kueue, queue) -> None:
    queue()
    kueue.admit()
    run(cluster, operator)
    make_operator(cluster, serves_queues=True, guarded_namespace="default").run(5)
    assert cluster.names("Workload", "Deployment", "Job", "Pod") == []
    assert cluster.condition("LearnerRunning")["status"] == "False"
    assert cluster.role("learner")["ready"] == 0


def test_a_colocated_job_asks_for_its_gpus_once(cluster, operator, kueue, queue) -> None:
    gpu = {"resources": {"limits": {"nvidia.com/gpu": 1}}}
    queue(rollout={"colocate": True, **gpu}, learner=gpu)
    assert [(each["name"], each["count"]) for each in kueue.workload["spec"]["podSets"]] == [
        ("allocator", 1),
        ("learner", 1),
    ]
    kueue.admit()
    operator.run(4)
    assert (cluster.status()["phase"], kueue.condition("PodsReady")["status"]) == ("Running", "True")


def gates(cluster: Any) -> dict[str, Any]:
    templates = {
        name: each["spec"].get("template") for (kind, _, name), each in cluster.objects.items() if kind in PODS
    }
    return {name: template["spec"].get("schedulingGates") for name, template in templates.items()}


PODS, GATE = ("Deployment", "Job"), [{"name": "kueue.x-k8s.io/topology"}]
LAYERS = '[{"topology": "block", "size": 4}, {"topology": "rack", "size": 2}]'


@pytest.mark.parametrize(
    ("annotations", "wanted"),
    [
        ({"required_topology": "example.com/rack"}, {"required": "example.com/rack"}),
        ({"unconstrained_topology": "true"}, {"unconstrained": True}),
        (
            {"preferred_topology": "block", "slice_required_topology": "rack", "slice_size": "2"},
            {"preferred": "block", "podSetSliceRequiredTopology": "rack", "podSetSliceSize": 2},
        ),
        (
            {"slice_required_topology_constraints": LAYERS},
            {"podsetSliceRequiredTopologyConstraints": json.loads(LAYERS)},
        ),
    ],
)
def test_annotations_become_the_topology_request_of_their_role(kueue, queue, annotations, wanted) -> None:
    queue(learner=annotated(4, **annotations))
    requests = {each["name"]: each.get("topologyRequest") for each in kueue.workload["spec"]["podSets"]}
    rank = {"podIndexLabel": "batch.kubernetes.io/job-completion-index"}
    assert requests == {"allocator": None, "rollout": None, "learner": wanted | rank}


def test_pods_with_assigned_nodes_wait_until_kueue_releases_them(cluster, operator, kueue, queue) -> None:
    in_group = {"required_topology": "rack", "group_name": "g"}
    queue(
        learner=annotated(1, **in_group), rollout=annotated(4, **in_group), storage={"accessModes": ["ReadWriteMany"]}
    )
    kueue.admit(with_topology=True)
    run(cluster, operator)
    assert gates(cluster) == {"a-allocator": GATE, "a-rollout": GATE, "a-learner-0": GATE}
    for kind, name, role in (("Deployment", "a-allocator", "allocator"), ("Job", "a-learner-0", "learner")):
        metadata = cluster.get(kind, "default", name)["spec"]["template"]["metadata"]
        assert metadata["labels"]["kueue.x-k8s.io/podset"] == role
        assert metadata["annotations"]["kueue.x-k8s.io/workload"] == "gvmtrainingjob-a"
        assert ("kueue.x-k8s.io/podset-unconstrained-topology" in metadata["annotations"]) == (role == "allocator")


def test_an_allocator_that_shares_a_claim_follows_the_learner_to_its_node(cluster, operator, kueue, queue) -> None:
    queue(storage={"accessModes": ["ReadWriteOnce"]})
    kueue.admit(with_topology=True)
    run(cluster, operator)
    assert gates(cluster) == {"a-allocator": None, "a-rollout": GATE, "a-learner-0": GATE}


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"learner": annotated(3, slice_required_topology="r", slice_size="2")}, "leave 1 of 3 pods"),
        ({"learner": annotated(6, slice_required_topology_constraints=LAYERS)}, "leave 2 of 6 pods"),
        ({"learner": annotated(required_topology="r", preferred_topology="b")}, "cannot be combined"),
        ({"learner": annotated(required_topology="a rack")}, "name a node label"),
        ({"learner": annotated(unconstrained_topology="yes")}, 'write "true"'),
        ({"learner": annotated(slice_size="1")}, "need each other"),
        ({"learner": annotated(2, slice_required_topology="r", slice_size="3")}, "number of pods, 2"),
        ({"learner": annotated(2, slice_required_topology_constraints=LAYERS)}, "at most 2"),
        ({"learner": annotated(slice_required_topology_constraints="[1]")}, "1 to 3 different levels"),
        ({"learner": annotated(group_name="g")}, "with a required or preferred"),
        ({"learner": annotated(required_topology="r", group_name="g")}, "exactly two roles"),
    ],
)
def test_what_kueue_cannot_combine_is_refused(cluster, queue, spec, words) -> None:
    queue(**spec)
    assert (cluster.condition("Stalled")["reason"], cluster.names("Workload")) == ("InvalidSpec", [])
    assert cluster.status()["message"].startswith("spec.learner.podTemplate.metadata.annotations: ")
    assert words in cluster.status()["message"]


ONE_NODE = {"storage": {"accessModes": ["ReadWriteOnce"]}}
GROUPED = annotated(required_topology="r", group_name="g")


@pytest.mark.parametrize(
    ("spec", "requested", "gated", "words"),
    [
        ({"learner": annotated(required_topology="r"), **ONE_NODE}, ["learner"], ["a-learner-0", "a-rollout"], "valid"),
        ({"learner": annotated(2, required_topology="r"), **ONE_NODE}, [], ["a-rollout"], "'r' has no effect"),
        ({"weightSync": {"backend": "filesystem"}, **ONE_NODE}, [], [], "spec.learner: a claim or a pod affinity"),
        (
            {"learner": GROUPED, "allocator": {"podTemplate": GROUPED["podTemplate"]}, **ONE_NODE},
            ["learner"],
            ["a-learner-0", "a-rollout"],
            "spec.allocator.podTemplate",
        ),
        (
            {"rollout": annotated(3, slice_required_topology="r", slice_size="2")},
            ["rollout"],
            ["a-learner-0", "a-rollout"],
            "leave 1 of 3 pods",
        ),
    ],
)
def test_a_topology_is_honoured_where_possible_and_named_otherwise(
    cluster, operator, kueue, queue, spec, requested, gated, words
):
    queue(**spec)
    kueue.admit(with_topology=True)
    run(cluster, operator)
    assert list(kueue.topologies) == requested
    assert not any("podSetGroupName" in request for request in kueue.topologies.values())
    assert sorted(name for name, gate in gates(cluster).items() if gate) == gated
    assert words in cluster.condition("Accepted")["message"]


def test_a_learner_leaves_its_assigned_node_if_its_volume_is_in_another_zone(cluster, operator, kueue, queue):
    conflict = NO_NODE["conditions"][0] | {"message": "1 node(s) didn't match PersistentVolume's node affinity"}
    cluster.stuck = {"learner": NO_NODE | {"conditions": [conflict]}}
    queue(**ONE_NODE)
    kueue.admit(with_topology=True)
    operator.run(7)
    cluster.stuck = {}
    kueue.admit(with_topology=True)
    run(cluster, operator)
    assert gates(cluster) == {"a-allocator": None, "a-rollout": GATE, "a-learner-0": None}
