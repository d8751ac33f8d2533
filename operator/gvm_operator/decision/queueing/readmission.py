"""Decides when a job gives up its admission to ask for a better one, and what the next one must respect. Pure.

The decision is only recorded in `status.queue`. The pods stop once it is stored, because they are its evidence.
"""

import re

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus, QueueStatus
from gvm_operator.children import queue_labels
from gvm_operator.children.placement import followers
from gvm_operator.decision import nodes
from gvm_operator.decision.deadlines import readmission_at
from gvm_operator.decision.objects import any_condition, is_placed, role_of
from gvm_operator.decision.observed import Observed
from gvm_operator.decision.queueing.request import Request
from gvm_operator.decision.queueing.state import WorkloadState

_VOLUME_ELSEWHERE = re.compile(r"volume node affinity|PersistentVolume's node affinity|no available volume zone")
"""How the scheduler says that a pod's volume cannot be attached to a node."""


def with_record(observed: Observed, job: GVMTrainingJob, status: JobStatus, request: Request) -> JobStatus:
    """The status with an updated `queue`."""
    existing, record = WorkloadState.of(observed), status.queue or QueueStatus()
    if not existing.has_quota:
        record = record.model_copy(update={"abandoned_workload": ""})
    if job.spec.suspend:
        record = record.model_copy(update={"had_nodes": False, "spent_seconds": 0})
        if existing.exists and not existing.has_quota:  # the job may be waiting because it has no other nodes
            record = record.model_copy(update={"excluded_nodes": ()})
    elif existing.has_quota and observed.pod_controllers:
        if existing.holds("PodsReady") or _has_all_nodes(observed):
            record = record.model_copy(update={"had_nodes": True})
        revised = _with_constraints(observed, job, record, request)
        due = readmission_at(job, status)
        if revised != record or (due is not None and due <= observed.now):
            record = revised.model_copy(update={"abandoned_workload": existing.metadata["uid"]})
    return status.model_copy(update={"queue": record})


def with_spent_time(observed: Observed, status: JobStatus) -> JobStatus:
    """Record how much of the time limit is used up, for the successor of a Workload that is being replaced."""
    existing = WorkloadState.of(observed)
    limit = queue_labels.time_limit({"metadata": existing.metadata})
    if limit is None or status.queue is None:
        return status
    spent_before = limit - existing.spec.get("maximumExecutionTimeSeconds", limit)
    spent = spent_before + existing.execution_seconds(observed.now)
    return status.model_copy(update={"queue": status.queue.model_copy(update={"spent_seconds": spent})})


def _has_all_nodes(observed: Observed) -> bool:
    pods = observed.active_role_pods
    has_all_roles = set(map(role_of, pods)) == WorkloadState.of(observed).assignments.keys()
    return has_all_roles and all(map(is_placed, pods))


def _with_constraints(observed: Observed, job: GVMTrainingJob, record: QueueStatus, request: Request) -> QueueStatus:
    """Add what the pods have shown to be wrong with the nodes that Kueue has assigned."""
    existing = WorkloadState.of(observed)
    excluded = set(record.excluded_nodes)
    for role in request.pinned_roles & nodes.movable_roles(job, observed.status, observed.access_modes):
        if "kubernetes.io/hostname" in existing.topology_levels(role):  # otherwise the scheduler chooses the node
            excluded |= nodes.with_hardware_faults(observed, role, since=existing.admitted_at)
    is_pinned = names.LEARNER in request.pinned_roles and bool(existing.topology_levels(names.LEARNER))
    if is_pinned and followers(job, observed.access_modes) and _is_volume_elsewhere(observed):
        record = record.model_copy(update={"learner_follows_volume": True})
    return record.model_copy(update={"excluded_nodes": tuple(sorted(excluded))})


def _is_volume_elsewhere(observed: Observed) -> bool:
    """Kueue knows nothing of volumes that are bound to a zone or a node."""
    pods = observed.pods_of(names.LEARNER, attempt=observed.attempt)
    return any(_VOLUME_ELSEWHERE.search(any_condition(pod, "PodScheduled").get("message", "")) for pod in pods)
