"""Plays Kueue's part for a job in a cluster in memory."""

from typing import Any

from job_lives import WORKING

from gvm_operator.decision.objects import stamp

QUEUE, PRIORITY = "kueue.x-k8s.io/queue-name", "kueue.x-k8s.io/priority-class"
TIME_LIMIT = "kueue.x-k8s.io/max-exec-time-seconds"
GPU_NODES = {"nodeLabels": {"gpu": "h100"}, "tolerations": [{"key": "gpu", "operator": "Exists"}]}
NO_NODE = {
    "phase": "Pending",
    "conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/6 nodes"}],
}


class Kueue:
    """What Kueue does to the Workload of job a."""

    def __init__(self, cluster: Any) -> None:
        self.cluster = cluster

    def make(self, kind: str, name: str, **fields: Any) -> None:
        """Make an object of the whole cluster."""
        self.cluster.create({"kind": kind, "metadata": {"name": name, "namespace": ""}, **fields})

    @property
    def workload(self) -> Any:
        return self.cluster.get("Workload", "default", "gvmtrainingjob-a")

    @property
    def status(self) -> Any:
        """Empty without a Workload."""
        return self.cluster.objects.get(("Workload", "default", "gvmtrainingjob-a"), {}).get("status", {})

    @property
    def topologies(self) -> dict[str, Any]:
        pod_sets = self.workload["spec"]["podSets"]
        return {each["name"]: each["topologyRequest"] for each in pod_sets if "topologyRequest" in each}

    def label(self, name: str, value: str | None) -> None:
        """Change a label of the job."""
        self.cluster.patch("GVMTrainingJob", "default", "a", {"metadata": {"labels": {name: value}}})

    def evict(self) -> None:
        self.say("Evicted", "True", "Preempted", "somebody else needs the nodes")

    def condition(self, kind: str) -> Any:
        return next((c for c in self.status.get("conditions", ()) if c["type"] == kind), {})

    def say(self, kind: str, status: str, reason: str = "Kueue", message: str = "", **fields: Any) -> None:
        """Set a condition, and other fields of the status."""
        told = {"type": kind, "status": status, "reason": reason, "message": message}
        before = self.workload.get("status", {}).get("conditions", [])
        kept = [each for each in before if each["type"] != kind]
        conditions = [*kept, {**told, "lastTransitionTime": stamp(self.cluster.now)}]
        change = {"status": {**fields, "conditions": conditions}}
        self.cluster.patch("Workload", "default", "gvmtrainingjob-a", change, subresource="status")

    def admit(self, *, with_topology: bool = False, **counts: int) -> None:
        """Let the job in, on nodes of the flavour h100."""
        nodes = {"topologyAssignment": {"levels": ["kubernetes.io/hostname"]}} if with_topology else {}
        assigned = [
            {"name": each["name"], "flavors": {"cpu": "h100"}, "count": counts.get(each["name"], each["count"])} | nodes
            for each in self.workload["spec"]["podSets"]
        ]
        for kind, status in (("QuotaReserved", "True"), ("Evicted", "False"), ("Admitted", "True")):
            self.say(kind, status, admission={"clusterQueue": "all", "podSetAssignments": assigned})


def run(cluster: Any, operator: Any) -> None:
    """Bring an admitted job to Running."""
    operator.run(3)
    operator.progress = WORKING
    operator.run(2)
    assert cluster.status()["phase"] == "Running"


def annotated(replicas: int = 1, **annotations: Any) -> dict[str, Any]:
    """A role with Kueue's annotations, such as required_topology="rack"."""
    named = {f"kueue.x-k8s.io/podset-{key.replace('_', '-')}": value for key, value in annotations.items()}
    return {"replicas": replicas, "podTemplate": {"metadata": {"annotations": named}}}


def drain(cluster: Any, *roles: str) -> None:
    """The pods of these roles are deleted, and their successors find no node."""
    cluster.stuck = dict.fromkeys(roles, NO_NODE)
    for role in roles:
        for pod in cluster.active_pods(role):
            cluster.delete("Pod", "default", pod["metadata"]["name"])
