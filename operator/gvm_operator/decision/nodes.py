"""Nodes that fail: removing the pods of a lost node, and keeping the learner away from a faulty one. Pure.

Everything is read from the pods, so the operator needs no permission to read Nodes.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_operator.decision.actions import Action, Delete
from gvm_operator.decision.observed import Manifest, Observed, is_active, is_out_of_reach, node_of, role_of, time_of

_STUCK = timedelta(seconds=30)
"""Time after its grace period from which a pod that still exists is stuck."""
_PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"


def _lost_since(pod: Manifest) -> datetime | None:
    """Since when a pod's node has not responded, or else when the pod should have stopped."""
    if not is_active(pod) or not node_of(pod):
        return None
    if is_out_of_reach(pod):
        ready: Manifest = next((each for each in pod["status"]["conditions"] if each["type"] == "Ready"), {})
        if since := time_of(ready.get("lastTransitionTime")):
            return since
    return time_of(pod["metadata"].get("deletionTimestamp"))  # the end of its grace period


def lost(observed: Observed, *roles: str) -> list[Manifest]:
    """Pods of these roles that may still run although Kubernetes cannot stop them, also of an earlier job."""
    return [
        pod
        for pod in observed.pods
        if role_of(pod) in roles
        and (since := _lost_since(pod)) is not None
        and (is_out_of_reach(pod) or since + _STUCK <= observed.now)
    ]


def removals(observed: Observed, lost_node_seconds: int) -> tuple[list[Action], datetime | None]:
    """Force-delete pods that have been lost for that long, or none if it is 0. Also returns when the next is due."""
    actions: list[Action] = []
    later: list[datetime] = []
    for pod in observed.pods if lost_node_seconds else ():
        metadata, since = pod["metadata"], _lost_since(pod)
        if since is None or metadata.get("deletionGracePeriodSeconds") == 0:  # only a finalizer keeps it
            continue
        due = since + timedelta(seconds=lost_node_seconds)
        if due <= observed.now:
            actions.append(Delete(kind="Pod", name=metadata["name"], uid=metadata["uid"], force=True))
        else:
            later.append(due)
    return actions, min(later, default=None)


def without_allocator(children: Sequence[Manifest]) -> list[Manifest]:
    """The children, with the allocator scaled to 0."""
    return [
        {**child, "spec": {**child["spec"], "replicas": 0}}
        if (child["kind"], role_of(child)) == ("Deployment", names.ALLOCATOR)
        else child
        for child in children
    ]


def to_avoid(job: GVMTrainingJob, status: JobStatus) -> Sequence[str]:
    """The nodes on which the learner has failed. None if its checkpoints may only be on one of them.

    On another node, a hostPath may be an empty folder, in which the run would silently start again. A learner on
    several nodes has checked that they share it.
    """
    storage = job.spec.storage
    may_be_local = "hostPath" in storage.volume and storage.mirror is None and job.spec.learner.replicas == 1
    return () if may_be_local and status.progress.iteration else status.failed_nodes


def avoiding(children: Sequence[Manifest], failed_nodes: Sequence[str]) -> list[Manifest]:
    """The children, with a learner that prefers any other node to these, and these to the last of them.

    It is not required, because the cause may not be the node, and there may be no other.
    """
    if not failed_nodes:
        return list(children)
    terms = [_not_on(failed_nodes, weight=100), *([_not_on(failed_nodes[-1:], weight=50)] if failed_nodes[1:] else [])]
    return [_preferring(child, terms) if child["kind"] == "Job" else child for child in children]


def _not_on(nodes: Sequence[str], *, weight: int) -> Manifest:
    fields = [{"key": "metadata.name", "operator": "NotIn", "values": [node]} for node in nodes]  # one value each
    return {"weight": weight, "preference": {"matchFields": fields}}


def _preferring(job: Manifest, terms: Sequence[Manifest]) -> Manifest:
    template = job["spec"]["template"]
    affinity = template["spec"].get("affinity") or {}
    of_nodes = affinity.get("nodeAffinity") or {}
    of_nodes = {**of_nodes, _PREFERRED: [*(of_nodes.get(_PREFERRED) or ()), *terms]}
    pods = {**template["spec"], "affinity": {**affinity, "nodeAffinity": of_nodes}}
    return {**job, "spec": {**job["spec"], "template": {**template, "spec": pods}}}
