"""Why pods are not running, in Kubernetes' own terms: waiting and terminated reasons, scheduling, eviction. Pure."""

import re
import signal
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from gvm_api import env
from gvm_api.base import Manifest
from gvm_api.load import one_line
from gvm_host import gpus
from gvm_host.root_cause import last_line, root_cause
from gvm_operator.decision import objects

_ABOUT_PREEMPTION = re.compile(r"\. (no new claims to deallocate|preemption: |not found$).*")
"""What the scheduler adds to every reason."""
_TRANSIENT_REASONS = ("ContainerCreating", "PodInitializing")
_REASON_ALIASES = {"ErrImagePull": "ImagePullBackOff"}  # the kubelet alternates between the two
_LAST_ERROR_LIMIT = 800
_KILLED = 128 + signal.SIGKILL
_BINDING = timedelta(seconds=30)
RESTARTS = "the learner restarts from the last checkpoint"
REMOVED = "DisruptionTarget"
"""Reason for a learner whose pod Kubernetes has removed from its node."""
NODE_NOT_READY = "NodeNotReady"
SILENT = "Silent"
SERVERS_CRASHING = "ServersCrashing"
"""Reason for a learner that the operator restarts, because its servers can only leave a faulty node with it."""
FATAL = {prefix.partition(":")[0]: prefix for prefix in (env.INVALID_INPUT, env.STORAGE_UNUSABLE)}
"""Reasons for which a restart cannot help, and how the learner's final message starts then."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Trouble:
    """Why a pod is not running."""

    reason: str
    """Kubernetes' own code, e.g. ImagePullBackOff, Unschedulable, OOMKilled."""
    message: str
    node: str = ""
    """The node, if it may be the cause."""


def trouble(pods: Sequence[Manifest], now: datetime | None = None) -> Trouble | None:
    """The first problem among pods that should be running. The order is that of their names, so it is stable.

    With `now`, a new claim has a while to be bound.
    """
    due = [pod for pod in pods if now is None or (claim_due(pod) or now) <= now]
    ordered = sorted(due, key=lambda pod: str(pod["metadata"]["name"]))
    return next((problem for pod in ordered if (problem := _pod_trouble(pod)) is not None), None)


def claim_due(pod: Manifest) -> datetime | None:
    """If a pod waits for a claim to be bound: when that stops being normal."""
    born = objects.time_of(pod["metadata"].get("creationTimestamp"))
    return born + _BINDING if born and "unbound immediate PersistentVolumeClaims" in scheduler_message(pod) else None


def unusable_image(servers: Sequence[Manifest]) -> Trouble | None:
    """The trouble of a server whose image has an invalid name, or a vLLM for CPUs although the server has GPUs."""
    for pod in servers:
        if (problem := _pod_trouble(pod)) is not None and problem.reason == "InvalidImageName":
            return problem
        for container in _containers(pod):
            end = objects.state_of(container, "terminated") or objects.state_of(container, "terminated", last=True)
            if container["name"] == "vllm" and end.get("exitCode") == gpus.CpuBuildError.exit_code:
                return _termination_trouble(pod, end)
    return None


def creation_trouble(deployments: Sequence[Manifest]) -> Trouble | None:
    """Why a Deployment cannot create its pods, e.g. because a quota is exhausted."""
    for deployment in deployments:
        if condition := objects.condition_of(deployment, "ReplicaFailure"):
            cause = condition.get("message") or "pods cannot be created"
            message = _line(deployment["metadata"]["name"], cause, "deployment")
            return Trouble(reason=condition.get("reason") or "FailedCreate", message=message)
    return None


def refused_pods(job: Manifest, events: Sequence[Manifest]) -> str:
    """Why a Job cannot create its pods, by the latest of its events."""
    refusals = [event for event in events if event["reason"] == "FailedCreate"]
    latest = max(refusals, key=lambda event: event.get("lastTimestamp") or "", default=None)
    return _line(job["metadata"]["name"], latest["message"], "job") if latest else ""


def prepared_since(pod: Manifest) -> datetime | None:
    """Since when a node has been preparing a pod's containers. None if it is not."""
    return objects.time_of(pod["status"].get("startTime")) if any(map(_is_being_prepared, _containers(pod))) else None


def with_event_reason(pod: Manifest, events: Sequence[Manifest]) -> Manifest:
    """A pod that is being prepared, with the reason that only its Events have, e.g. a volume that cannot be mounted."""
    dated = [event for event in events if event.get("lastTimestamp")]  # the scheduler's have none
    latest = max(dated, key=lambda event: str(event["lastTimestamp"]), default=None)
    if latest is None or latest["type"] != "Warning":
        return pod
    state = {"waiting": {"reason": latest["reason"], "message": latest["message"]}}
    containers = [
        {**container, "state": state} if _is_being_prepared(container) else container
        for container in pod["status"].get("containerStatuses") or ()
    ]
    return {**pod, "status": {**pod["status"], "containerStatuses": containers}}


def failure(pods: Sequence[Manifest]) -> Trouble | None:
    """Why a gang failed: the pod that ended first, because the others fail as a result."""
    ended = [(end.get("finishedAt") or "~", pod, end) for pod in pods for end in _failed_containers(pod)]
    if ended:
        _, pod, end = min(ended, key=lambda ending: (ending[0], ending[1]["metadata"]["name"]))
        return _termination_trouble(pod, end)
    evicted = [pod for pod in pods if objects.phase_of(pod) == "Failed"]
    return _pod_trouble(evicted[0]) if evicted else None


def removal(pods: Sequence[Manifest]) -> Trouble | None:
    """Why Kubernetes removes a pod from its node, e.g. to drain it."""
    for pod in pods:
        if target := objects.condition_of(pod, REMOVED):
            message = f"removed from node {pod['spec'].get('nodeName')}: {target.get('message')}"
            is_short = (pod.get("status") or {}).get("reason") == "Evicted"  # the node is short of memory or disk
            reason = "Evicted" if is_short else REMOVED
            # Without the permission to read Nodes, this is the first sign that a starting pod has lost its node.
            is_starting = not objects.condition_of(pod, "ContainersReady")
            is_tainted = is_starting and target.get("reason") == "DeletionByTaintManager"
            node = objects.node_of(pod) if is_short or is_tainted or objects.is_out_of_reach(pod) else ""
            return Trouble(reason=reason, message=_line(pod["metadata"]["name"], message), node=node)
    return None


def unreachable_node_trouble(pods: Sequence[Manifest]) -> Trouble | None:
    """The first pod whose node does not respond."""
    for pod in pods:
        if objects.is_active(pod) and objects.is_out_of_reach(pod):
            message = _line(pod["metadata"]["name"], f"node {objects.node_of(pod)} does not respond")
            return Trouble(reason=NODE_NOT_READY, message=message, node=objects.node_of(pod))
    return None


def unready_text(pods: Sequence[Manifest]) -> str:
    """What one of these pods is doing, which are not ready although Kubernetes shows no trouble with them.

    Empty if none is active. The node is named, because nothing else may show that it is dead.
    """
    active = [pod for pod in pods if objects.is_active(pod)]
    if not active:
        return ""
    pod = min(active, key=_urgency)
    if objects.is_leaving(pod):
        return f"pod {_name_and_node(pod)} is stopping"
    if objects.has_stopped_answering(pod):
        return f"pod {_name_and_node(pod)} has stopped answering"
    return f"pod {_name_and_node(pod)} is starting"


def stopping_message(pods: Sequence[Manifest]) -> str:
    """How many pods have not stopped yet, and where, because they never do on a node that is lost."""
    number = "1 pod is" if len(pods) == 1 else f"{len(pods)} pods are"
    return f"{number} stopping{on_nodes(pods)}"


def on_nodes(pods: Sequence[Manifest]) -> str:
    """The end of a sentence that says where pods are. Empty if they have no node."""
    nodes = sorted({node for pod in pods if (node := objects.node_of(pod))})
    return f" on node {one_line(', '.join(nodes))}" if nodes else ""


def termination_message(pods: Sequence[Manifest], prefix: str) -> str | None:
    """The text after `prefix` in the final message of a failed container."""
    messages = (str(end.get("message") or "") for pod in pods for end in _failed_containers(pod))
    return next((message.removeprefix(prefix) for message in messages if message.startswith(prefix)), None)


def fatal_trouble(pods: Sequence[Manifest]) -> Trouble | None:
    """The failure of a learner that says itself that a restart cannot help."""
    for reason, prefix in FATAL.items():
        if (message := termination_message(pods, prefix)) is not None:
            return Trouble(reason=reason, message=message)
    return None


def _pod_trouble(pod: Manifest) -> Trouble | None:
    if lost := unreachable_node_trouble([pod]):  # the rest of its status is out of date
        return lost
    name, status = _name_and_node(pod), pod.get("status") or {}
    for container in _containers(pod):
        end, last = objects.state_of(container, "terminated"), objects.state_of(container, "terminated", last=True)
        if problem := _waiting_trouble(name, container):
            return problem
        if end.get("exitCode"):
            return _termination_trouble(pod, end)
        is_loading = container.get("started") is False and "running" in (container.get("state") or {})
        if is_loading and last.get("exitCode"):
            return Trouble(reason="Restarting", message=f"pod {name}: starts again after {_end(last)}")
    if objects.phase_of(pod) == "Failed":
        message = _line(name, status.get("message") or "failed")
        return Trouble(reason=status.get("reason") or "Failed", message=message, node=objects.node_of(pod))
    if not (refusal := _scheduler_refusal(pod)):
        return None
    reason = refusal.get("reason") or "Unschedulable"
    message = f"pod {pod['metadata']['name']}: {scheduler_message(pod) or reason}"
    return Trouble(reason=reason, message=one_line(message, _LAST_ERROR_LIMIT))


def _urgency(pod: Manifest) -> tuple[bool, bool, bool, str]:
    """Pods that hang come first, then those without a running container, and last those that are leaving."""
    is_hung, name = objects.has_stopped_answering(pod), str(pod["metadata"]["name"])
    return not is_hung, objects.is_leaving(pod), objects.is_running(pod), name


def _name_and_node(pod: Manifest) -> str:
    return str(pod["metadata"]["name"]) + (f" on node {node}" if (node := objects.node_of(pod)) else "")


def _waiting_trouble(name: str, container: Manifest) -> Trouble | None:
    if not (waiting := objects.state_of(container, "waiting")) or _is_being_prepared(container):
        return None
    reason = waiting.get("reason") or "Waiting"
    if reason == "CrashLoopBackOff" and (last := objects.state_of(container, "terminated", last=True)):
        return Trouble(reason=reason, message=f"pod {name}: {_end(last)}")
    message = waiting.get("message") or reason
    if reason in ("ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull"):
        message = f'image "{container.get("image", "")}" cannot be pulled: {message}'
    return Trouble(reason=_REASON_ALIASES.get(reason, reason), message=_line(name, message))


def scheduler_message(pod: Manifest) -> str:
    """The scheduler's own words for a pod without a node. Empty for other pods."""
    return _ABOUT_PREEMPTION.sub("", _scheduler_refusal(pod).get("message") or "")


def _scheduler_refusal(pod: Manifest) -> Manifest:
    condition = objects.any_condition(pod, "PodScheduled")
    return condition if condition.get("status") == "False" and objects.phase_of(pod) == "Pending" else {}


def _termination_trouble(pod: Manifest, end: Manifest) -> Trouble:
    reason = end.get("reason") or "Error"
    return Trouble(reason=reason, message=f"pod {_name_and_node(pod)}: {_end(end)}", node=objects.node_of(pod))


def _end(end: Manifest) -> str:
    reason, code = end.get("reason") or "Error", end.get("exitCode")
    message = str(end.get("message") or "").partition(env.SAVED_PROGRESS)[0]
    words = root_cause(message, limit=_LAST_ERROR_LIMIT)
    if code != _KILLED:  # without a final message the kubelet passes on the log's end, which says nothing about a kill
        words = words or last_line(message, limit=_LAST_ERROR_LIMIT)
    elif reason == "Error":
        words = words or "killed by SIGKILL"
    return f"{reason}, exit code {code}" + (f": {words}" if words else "")


def _failed_containers(pod: Manifest) -> list[Manifest]:
    return [end for container in _containers(pod) if (end := objects.state_of(container, "terminated")).get("exitCode")]


def _containers(pod: Manifest) -> Iterator[Manifest]:
    status = pod.get("status") or {}
    yield from status.get("initContainerStatuses") or ()
    yield from status.get("containerStatuses") or ()


def _is_being_prepared(container: Manifest) -> bool:
    return objects.state_of(container, "waiting").get("reason") in _TRANSIENT_REASONS


def _line(name: str, message: str, kind: str = "pod") -> str:
    return one_line(f"{kind} {name}: {message}")
