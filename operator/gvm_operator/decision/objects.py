"""Reads the labels, conditions and state of a single Kubernetes object, such as a pod. Pure."""

from collections.abc import Iterable
from datetime import datetime

from gvm_api import names
from gvm_api.base import Manifest
from gvm_operator.children.labels import ATTEMPT_LABEL, ROLE_LABEL, UID_LABEL
from gvm_operator.children.merge import nested

NODE_LOST = "gvm.rlhflow.dev/NodeLost"
"""A condition that the operator adds to its own copy of a pod that was not ready when its node stopped responding."""


def role_of(child: Manifest) -> str:
    """The role that an object or a pod belongs to."""
    return str(child["metadata"].get("labels", {}).get(ROLE_LABEL, ""))


def job_uid_in(child: Manifest) -> str | None:
    """The UID of the job in the pod template of a Deployment or a Job."""
    uid: str | None = nested(child, "spec", "template", "metadata", "labels", UID_LABEL)
    return uid


def node_of(pod: Manifest) -> str:
    """The name of a pod's node. Empty if it has none."""
    return str(pod.get("spec", {}).get("nodeName") or "")


def attempt_of(child: Manifest) -> int:
    """Number of the attempt that a learner's Job or pod belongs to."""
    text = child["metadata"].get("labels", {}).get(ATTEMPT_LABEL, "0")
    return int(text) if text.isdecimal() else 0


def any_condition(child: Manifest, kind: str) -> Manifest:
    """A condition of a Kubernetes object, whatever its status. Empty if there is none."""
    conditions: Iterable[Manifest] = (child.get("status") or {}).get("conditions") or ()
    return next((condition for condition in conditions if condition["type"] == kind), {})


def condition_of(child: Manifest, kind: str) -> Manifest | None:
    """That condition, if its status is True."""
    return condition if (condition := any_condition(child, kind)).get("status") == "True" else None


def with_condition(pod: Manifest, condition: Manifest) -> Manifest:
    """A copy of a pod with this condition in place of any other of its type."""
    others = [existing for existing in pod["status"].get("conditions") or () if existing["type"] != condition["type"]]
    return {**pod, "status": {**pod["status"], "conditions": [*others, condition]}}


def is_finished(job: Manifest) -> bool:
    """Whether a Kubernetes Job has ended."""
    return condition_of(job, "Complete") is not None or condition_of(job, "Failed") is not None


def is_active(pod: Manifest) -> bool:
    """Whether a pod holds resources or will: it has not ended."""
    return phase_of(pod) not in ("Succeeded", "Failed")


def is_ready(pod: Manifest) -> bool:
    """Whether a pod is ready and not being deleted."""
    return condition_of(pod, "Ready") is not None and not is_leaving(pod)


def has_stopped_answering(pod: Manifest) -> bool:
    """Whether a pod is no longer ready, although the same containers are still running."""
    ready = any_condition(pod, "Ready")
    starts = [time_of(state.get("running", {}).get("startedAt")) for state in _states(pod).values()]
    lost_at = time_of(ready.get("lastTransitionTime"))
    if ready.get("status") != "False" or lost_at is None or not starts or is_leaving(pod):
        return False
    # The kubelet may note a container's end only after it has started the next one, which then has not yet `started`.
    have_started = all(container.get("started") for container in pod["status"]["containerStatuses"])
    return have_started and all(start is not None and start < lost_at for start in starts)


def is_out_of_reach(pod: Manifest) -> bool:
    """Whether a pod's node does not respond. Kubernetes then declares the pod not ready, but not its containers."""
    if condition_of(pod, NODE_LOST) is not None:
        return True
    if condition_of(pod, "ContainersReady") is None or condition_of(pod, "Ready") is not None:
        return False
    return all(condition.get("reason") != "ReadinessGatesNotReady" for condition in pod["status"]["conditions"])


def runs(pod: Manifest, container: str) -> bool:
    """Whether a container of a pod is running."""
    return "running" in _states(pod).get(container, {})


def has_running_learner(pod: Manifest) -> bool:
    """Whether a pod's learner is running, on a node that responds."""
    return is_active(pod) and runs(pod, names.LEARNER) and not is_out_of_reach(pod)


def end_of(pod: Manifest, container: str) -> Manifest | None:
    """How a container ended. None if it has not."""
    return _states(pod).get(container, {}).get("terminated")


def is_running(pod: Manifest) -> bool:
    """Whether any container of a pod is running."""
    return any("running" in state for state in _states(pod).values())


def was_rejected(pod: Manifest) -> bool:
    """Whether a pod failed before any container had started, e.g. because its node's GPUs were not ready."""
    if phase_of(pod) != "Failed" or pod["status"].get("reason") == "Evicted":
        return False
    states = [container.get("state") or {} for container in pod["status"].get("initContainerStatuses") or ()]
    return not any("running" in state or "terminated" in state for state in (*states, *_states(pod).values()))


def state_of(container: Manifest, kind: str, *, last: bool = False) -> Manifest:
    """The details of a container that is waiting or terminated, or that was so in its `last` run. Otherwise empty."""
    return (container.get("lastState" if last else "state") or {}).get(kind) or {}


def _states(pod: Manifest) -> dict[str, Manifest]:
    containers = (pod.get("status") or {}).get("containerStatuses") or ()
    return {container["name"]: container.get("state") or {} for container in containers}


def is_leaving(child: Manifest) -> bool:
    """Whether a pod is being deleted."""
    return "deletionTimestamp" in child["metadata"]


def is_placed(pod: Manifest) -> bool:
    """Whether a pod has been assigned to a node."""
    return phase_of(pod) != "Pending" or condition_of(pod, "PodScheduled") is not None


def phase_of(pod: Manifest) -> str:
    """A pod's phase."""
    return (pod.get("status") or {}).get("phase") or "Pending"


def time_of(text: str | None) -> datetime | None:
    """Parse a Kubernetes timestamp."""
    return datetime.fromisoformat(text) if text else None


def stamp(moment: datetime) -> str:
    """Format a Kubernetes timestamp."""
    return moment.isoformat(timespec="seconds").replace("+00:00", "Z")
