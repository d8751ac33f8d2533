"""A job in a queue of Kueue's on a real API server. Kueue's part is played by hand, unless its manager runs as well.

Where the cluster has Kueue's definitions they are used, and check what the operator writes; else stand-ins without a
schema are made.
"""

import json
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Any

import pytest

GROUP = "kueue.x-k8s.io"
NAME = "gvmtrainingjob-a"
PLURALS = {
    "Workload": "workloads",
    "ResourceFlavor": "resourceflavors",
    "WorkloadPriorityClass": "workloadpriorityclasses",
}
Manifest = dict[str, Any]


def stand_in(kind: str) -> Manifest:
    """A definition that takes any fields."""
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version = {"name": "v1beta2", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    names = {"kind": kind, "plural": PLURALS[kind], "singular": kind.lower(), "listKind": f"{kind}List"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {
            "name": f"{PLURALS[kind]}.{GROUP}",
            "annotations": {"api-approved.kubernetes.io": "unapproved, a stand-in for tests"},
        },
        "spec": {
            "group": GROUP,
            "scope": "Namespaced" if kind == "Workload" else "Cluster",
            "names": names,
            "versions": [{**version, "subresources": {"status": {}}}],
        },
    }


@pytest.fixture
def flavor(bench: Any, wait: Callable[..., Any]) -> Iterator[str]:
    """A flavour of nodes with the label of this test's namespace."""
    for kind, plural in PLURALS.items():
        if not bench.kubectl("get", "crd", f"{plural}.{GROUP}", "--ignore-not-found", "-o", "name"):
            bench.kubectl("create", "-f", "-", stdin=json.dumps(stand_in(kind)))
    served = ("get", "--raw", f"/apis/{GROUP}/v1beta2")
    wait(lambda: all(plural in bench.kubectl(*served) for plural in PLURALS.values()), what="Kueue's kinds are served")
    toleration = {"key": "gpu", "operator": "Exists", "effect": "NoSchedule"}
    spec = {"nodeLabels": {"flavor": bench.namespace}, "tolerations": [toleration]}
    manifest = {
        "apiVersion": f"{GROUP}/v1beta2",
        "kind": "ResourceFlavor",
        "metadata": {"name": bench.namespace},
        "spec": spec,
    }
    bench.kubectl("create", "-f", "-", stdin=json.dumps(manifest))
    yield bench.namespace
    bench.kubectl("delete", "resourceflavor", bench.namespace, "--wait=false")


def say(bench: Any, kind: str, status: str, reason: str, **fields: Any) -> None:
    """Set a condition of the Workload as Kueue does, and other fields of its status."""
    workload = bench.cluster.get("Workload", bench.namespace, NAME)
    now = datetime.now(UTC).isoformat(timespec="seconds").replace("+00:00", "Z")
    told = {
        "type": kind,
        "status": status,
        "reason": reason,
        "message": f"{reason}, by hand",
        "lastTransitionTime": now,
    }
    kept = [each for each in workload.get("status", {}).get("conditions", []) if each["type"] != kind]
    change = {"status": {**fields, "conditions": [*kept, told]}}
    bench.cluster.patch("Workload", bench.namespace, NAME, change, subresource="status")


def admit(bench: Any, flavor: str, **fields: Any) -> None:
    """Let the job in, on nodes of the flavour."""
    pod_sets = bench.cluster.get("Workload", bench.namespace, NAME)["spec"]["podSets"]
    assigned = [
        {"name": each["name"], "flavors": {"cpu": flavor}, "count": each["count"], **fields} for each in pod_sets
    ]
    say(bench, "Evicted", "False", "QuotaReserved")
    say(bench, "QuotaReserved", "True", "Reserved", admission={"clusterQueue": "all", "podSetAssignments": assigned})
    say(bench, "Admitted", "True", "Admitted")


def said(bench: Any, kind: str) -> str:
    """Status and reason of a condition of the Workload."""
    conditions = bench.cluster.get("Workload", bench.namespace, NAME).get("status", {}).get("conditions", [])
    return next((f"{each['status']} {each['reason']}" for each in conditions if each["type"] == kind), "")


def test_queued_job_waits_for_admission_is_preempted_and_frees_its_quota(
    bench, flavor, operator_with_kueue, wait
) -> None:
    bench.apply("a", labels={f"{GROUP}/queue-name": "research"})
    bench.until_phase("a", "Suspended")
    assert bench.condition("a", "Suspended")["reason"] == "Queued"
    assert bench.children("a") == []

    admit(bench, flavor)
    bench.run_all("a")
    bench.until_phase("a", "Running")
    for role in ("allocator", "rollout", "learner"):
        (pod, *_) = bench.pods("a", role)
        assert pod["spec"]["nodeSelector"]["flavor"] == flavor
        assert "gpu" in [toleration.get("key") for toleration in pod["spec"]["tolerations"]]
    wait(lambda: said(bench, "PodsReady") == "True Started")

    say(bench, "Evicted", "True", "Preempted")
    wait(lambda: said(bench, "QuotaReserved") == "False Pending", what="the quota is given back")
    assert bench.children("a", "Pod", "Deployment", "Job") == []
    assert (said(bench, "Admitted"), said(bench, "Requeued")) == ("False NoReservation", "True Preempted")
    bench.until_phase("a", "Suspended")

    admit(bench, flavor)
    bench.run_all("a")
    assert bench.until_phase("a", "Running")["restarts"] == 0
    bench.end_learner("a", exit_code=1, message="InvalidInput: no")
    bench.until_phase("a", "Failed")
    wait(lambda: said(bench, "Finished") == "True Failed", what="the quota is free")
    bench.kubectl("delete", "gvmtrainingjobs.gvm.rlhflow.dev", "a", "--timeout=120s")
    wait(lambda: not bench.exists("Workload", NAME), what="the Workload goes with its job")


def test_a_topology_is_requested_and_the_pods_wait_for_their_nodes(bench, flavor, operator_with_kueue, wait) -> None:
    def role(**annotations: str) -> Manifest:
        named = {f"{GROUP}/podset-{key.replace('_', '-')}": value for key, value in annotations.items()}
        return {"replicas": 2, "podTemplate": {"metadata": {"annotations": named}}}

    learner = role(required_topology="example.com/block", slice_required_topology="example.com/rack", slice_size="2")
    rollout = role(slice_required_topology_constraints='[{"topology": "example.com/rack", "size": 2}]')
    bench.apply("a", spec={"learner": learner, "rollout": rollout}, labels={f"{GROUP}/queue-name": "research"})
    wait(lambda: bench.exists("Workload", NAME))
    pod_sets = bench.cluster.get("Workload", bench.namespace, NAME)["spec"]["podSets"]
    assert [len(each.get("topologyRequest", {})) for each in pod_sets] == [0, 1, 4]  # no field was dropped

    one_node = {"domainCount": 1, "valuesPerLevel": [{"universal": "node"}], "podCounts": {"universal": 2}}
    admit(bench, flavor, topologyAssignment={"levels": ["kubernetes.io/hostname"], "slices": [one_node]})
    for name, num_pods in (("allocator", 1), ("rollout", 2), ("learner", 2)):
        for pod in bench.wait_for_pods("a", name, num_pods):
            assert pod["spec"]["schedulingGates"] == [{"name": f"{GROUP}/topology"}]
            assert pod["metadata"]["labels"][f"{GROUP}/podset"] == name
            assert pod["metadata"]["annotations"][f"{GROUP}/workload"] == NAME


def test_a_job_leaves_its_queue_while_invalid_and_reports_lost_pods(bench, flavor, operator_with_kueue, wait) -> None:
    labels = {f"{GROUP}/queue-name": "research", f"{GROUP}/max-exec-time-seconds": "3600"}
    bench.apply("a", spec={"learner": {"priorityClassName": "system-cluster-critical"}}, labels=labels)
    wait(lambda: bench.exists("Workload", NAME))
    spec = bench.cluster.get("Workload", bench.namespace, NAME)["spec"]
    assert (spec["priority"], spec["maximumExecutionTimeSeconds"]) == (2_000_000_000, 3600)

    bench.patch("a", {"learner": {"env": [{"name": "A", "vaule": "b"}]}})
    wait(lambda: not bench.exists("Workload", NAME), what="the invalid job leaves the queue")
    bench.patch("a", {"learner": {"env": None, "priorityClassName": None}})
    wait(lambda: bench.exists("Workload", NAME))
    admit(bench, flavor)
    bench.run_all("a")
    wait(lambda: said(bench, "PodsReady") == "True Started" and bench.status("a")["queue"]["hadNodes"])

    bench.kubectl("delete", "pods", "-l", "app.kubernetes.io/component=rollout")
    wait(lambda: said(bench, "PodsReady") == "False WaitForRecovery")
    bench.run_pods("a", "rollout", 2)
    wait(lambda: said(bench, "PodsReady") == "True Recovered")
