"""Nodes that fail: removing the pods of a lost node, and keeping learner and servers away from a faulty one. Pure."""

import re
from collections.abc import Sequence
from datetime import datetime, timedelta

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_operator.children.merge import nested, overlaid
from gvm_operator.children.placement import AccessModes, followers, other_nodes_than
from gvm_operator.children.queue_labels import queue_of
from gvm_operator.children.workload import has_pods
from gvm_operator.decision import conditions, objects
from gvm_operator.decision.actions import Action, Delete
from gvm_operator.decision.observed import Manifest, Observed

_STUCK = timedelta(seconds=30)
"""Time after its grace period from which a pod that still exists is stuck."""
_PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
_NUM_CRASHES = 3
"""Restarts after which a server that crashes again leaves its node."""
HARDWARE_FAULT = re.compile(r"\bECC\b|\bXid\b|NVLink error|fallen off the bus|busy or unavailable|No CUDA GPUs")
_ONE_AT_A_TIME = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
"""Kubernetes replaces the crashing servers first, and then one working server at a time, so that sampling goes on."""


def with_node_state(pod: Manifest, node_conditions: Sequence[Manifest]) -> Manifest:
    """A pod that is not ready, marked if its node is lost. Kubernetes itself only marks pods that were ready."""
    ready = next((condition for condition in node_conditions if condition["type"] == "Ready"), None)
    if ready is None or ready["status"] == "True":
        return pod
    since = max(ready.get("lastTransitionTime") or "", pod["metadata"].get("creationTimestamp") or "")
    return objects.with_condition(pod, {"type": objects.NODE_LOST, "status": "True", "lastTransitionTime": since})


def _unready_since(pod: Manifest) -> datetime | None:
    condition = objects.condition_of(pod, objects.NODE_LOST) or objects.any_condition(pod, "Ready")
    return objects.time_of(condition.get("lastTransitionTime"))


def _lost_since(pod: Manifest) -> datetime | None:
    """Since when a pod's node has not responded, or else when the pod should have stopped."""
    if not objects.is_active(pod) or not objects.node_of(pod):
        return None
    if objects.is_out_of_reach(pod) and (since := _unready_since(pod)):
        return since
    return objects.time_of(pod["metadata"].get("deletionTimestamp"))  # the end of its grace period


def lost_pods(observed: Observed, *roles: str) -> list[Manifest]:
    """Pods of these roles, including an earlier job's, that Kubernetes cannot stop and that may still run."""
    return [
        pod
        for pod in observed.pods
        if objects.role_of(pod) in roles
        and (since := _lost_since(pod)) is not None
        and (objects.is_out_of_reach(pod) or since + _STUCK <= observed.now)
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


def scaled_to_zero(children: Sequence[Manifest], *roles: str) -> list[Manifest]:
    """The children, with the Deployments of these roles scaled to 0."""
    stopped = [child for child in children if child["kind"] == "Deployment" and objects.role_of(child) in roles]
    return [overlaid(child, {"spec": {"replicas": 0}}) if child in stopped else child for child in children]


def nodes_of_crashing_servers(observed: Observed) -> list[str]:
    """The nodes on which a server keeps crashing, unless its settings may be the cause."""
    pods = observed.pods_of(names.ROLLOUT)
    learner_works = conditions.is_true(observed.status.conditions, conditions.LEARNER_RUNNING)
    others_work = learner_works or any(map(objects.is_ready, pods))
    faulty = set()
    for pod in filter(objects.node_of, pods):
        crash = _last_crash(pod)
        if crash and (others_work or _was_ready(pod) or HARDWARE_FAULT.search(crash.get("message") or "")):
            faulty.add(objects.node_of(pod))
    return sorted(faulty)


def with_hardware_faults(observed: Observed, role: str, *, since: datetime | None) -> set[str]:
    """The nodes whose hardware has ended the current learner, or keeps crashing a server."""
    if role == names.LEARNER:
        # A failed pod only counts once its Job has ended, because stopping that Job would delete the pod's log.
        has_ended = objects.is_finished(observed.learner_jobs.get(observed.attempt, {}))
        pods = [pod for pod in observed.learners_of(observed.attempt) if has_ended or objects.is_active(pod)]
        ends = [(pod, objects.end_of(pod, role)) for pod in pods]
    else:
        ends = [(pod, _last_crash(pod)) for pod in observed.pods_of(role)]
    faulty = set()
    for pod, end in ends:
        if end and end.get("exitCode") and objects.node_of(pod) and HARDWARE_FAULT.search(end.get("message") or ""):
            ended_at = objects.time_of(end.get("finishedAt"))
            if since is None or ended_at is None or ended_at >= since:
                faulty.add(objects.node_of(pod))
    return faulty


def lacks_nodes_in_queue(observed: Observed) -> bool:
    """Whether a job of a queue has pods without a node, although it has shown that it fits into the cluster."""
    record = observed.status.queue
    if record is None or not record.had_nodes or not queue_of(observed.job):
        return False
    return not all(map(objects.is_placed, observed.active_role_pods))


def _last_crash(pod: Manifest) -> Manifest | None:
    """How a server last ended, if it keeps crashing. OOM kills are ignored: the limit is the same on any node."""
    for container in pod["status"].get("containerStatuses") or ():
        waiting, end = objects.state_of(container, "waiting"), objects.state_of(container, "terminated", last=True)
        if waiting.get("reason") == "CrashLoopBackOff" and container.get("restartCount", 0) >= _NUM_CRASHES:
            return end if objects.is_active(pod) and end.get("reason") != "OOMKilled" else None
    return None


def _was_ready(pod: Manifest) -> bool:
    """Whether a pod was ever ready. If it never was, its Ready condition dates from its start."""
    started, since = objects.time_of(pod["status"].get("startTime")), _unready_since(pod)
    return started is not None and since is not None and since - started > timedelta(seconds=10)


def avoid_failed_nodes(
    children: Sequence[Manifest], job: GVMTrainingJob, status: JobStatus, modes: AccessModes
) -> list[Manifest]:
    """The children, with learner and servers set to avoid the failed nodes, above all the most recent one.

    This is only a preference, because the cause may not be the node, and there may be no other.
    """
    if not (failed := status.failed_nodes):
        return list(children)
    terms = [_avoidance_term(failed, weight=100), *([_avoidance_term(failed[-1:], weight=50)] if failed[1:] else [])]
    movable = movable_roles(job, status, modes)
    return [
        _with_preferences(child, terms) if has_pods(child) and objects.role_of(child) in movable else child
        for child in children
    ]


def movable_roles(job: GVMTrainingJob, status: JobStatus, modes: AccessModes) -> set[str]:
    """The roles that may leave a node that has failed.

    On another node, a hostPath may be an empty folder, in which the run would silently start again. A learner on
    several nodes has checked that they share it.
    """
    storage, movable = job.spec.storage, set()
    may_be_local = "hostPath" in storage.volume and job.spec.learner.replicas == 1
    if not (may_be_local and storage.mirror is None and (status.progress.iteration or status.progress.sft)):
        movable.add(names.LEARNER)
    reads_local_weights = may_be_local and job.spec.weight_sync.backend == "filesystem"
    if not reads_local_weights and names.ROLLOUT not in followers(job, modes):
        movable.add(names.ROLLOUT)
    return movable


def server_move(observed: Observed, child: Manifest, wanted: Manifest) -> Manifest:
    """The change to the servers' Deployment if one of them crashes on a node that it does not avoid yet."""
    if (child["kind"], objects.role_of(child)) != ("Deployment", names.ROLLOUT):
        return {}
    if (_avoided_nodes(wanted) - _avoided_nodes(child)).isdisjoint(nodes_of_crashing_servers(observed)):
        return {}
    affinity = wanted["spec"]["template"]["spec"]["affinity"]
    return {"spec": {"strategy": _ONE_AT_A_TIME, "template": {"spec": {"affinity": affinity}}}}


def _preferences(child: Manifest) -> Sequence[Manifest]:
    return nested(child, "spec", "template", "spec", "affinity", "nodeAffinity", _PREFERRED) or ()


def _avoided_nodes(deployment: Manifest) -> set[str]:
    fields = [field for term in _preferences(deployment) for field in term["preference"].get("matchFields") or ()]
    return {node for field in fields if field["operator"] == "NotIn" for node in field["values"]}


def _avoidance_term(nodes: Sequence[str], *, weight: int) -> Manifest:
    return {"weight": weight, "preference": {"matchFields": other_nodes_than(nodes)}}


def _with_preferences(child: Manifest, terms: Sequence[Manifest]) -> Manifest:
    affinity = {"nodeAffinity": {_PREFERRED: [*_preferences(child), *terms]}}
    return overlaid(child, {"spec": {"template": {"spec": {"affinity": affinity}}}})
