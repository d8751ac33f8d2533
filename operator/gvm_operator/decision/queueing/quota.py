"""The one place that decides about a job's Workload, whatever else was decided about the job. Pure.

- An evicted job loses its pods.
- A job with pods keeps its quota, and tells Kueue how they are doing.
- A job without pods only has a Workload if it wants to run, and only keeps quota that it can use.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from gvm_api import names
from gvm_api.status import TERMINAL, Condition, JobStatus
from gvm_operator.children.merge import overlaid
from gvm_operator.children.queue_labels import TIME_LIMIT_LABEL
from gvm_operator.children.workload import KUEUE_WORKLOAD, REQUEST_LABEL
from gvm_operator.decision import conditions, stopping
from gvm_operator.decision.acceptance import Acceptance
from gvm_operator.decision.actions import Action, Create, Delete, Patch, ReconcileResult, deletions
from gvm_operator.decision.conditions import ConditionState, met, unmet
from gvm_operator.decision.objects import is_ready, phase_of, role_of
from gvm_operator.decision.observed import Manifest, Observed
from gvm_operator.decision.queueing import admission, priority, readmission
from gvm_operator.decision.queueing.request import Request
from gvm_operator.decision.queueing.state import WorkloadState

_KEEP_THEIR_PLACE = ("Preempted", "NodeFailures")
"""Reasons for an eviction after which a Workload is queued again at once. After other evictions Kueue waits first."""


def with_workload(
    observed: Observed, acceptance: Acceptance, decision: ReconcileResult, request: Request | None
) -> ReconcileResult:
    """Complete a decision about a job's pods with what follows for its Workload."""
    existing, status = WorkloadState.of(observed), decision.status
    if decision.wants_to_run and request is None:  # it runs outside of all queues
        actions = _deletion(existing)
    elif observed.is_started:
        actions = _reports(observed, status) or _priority_update(existing, request)
        if existing.is_evicted:
            decision = stopping.without_pods(observed, acceptance, decision)
    elif status.phase in TERMINAL:
        actions = _finish(observed, status)
    elif decision.wants_to_run and request is not None:
        actions = _ask(observed, request) or _reports(observed, status)
    else:
        actions = _deletion(existing)
    if any(isinstance(action, Delete) for action in actions):
        status = readmission.with_spent_time(observed, status)
    if request is not None and acceptance.job is not None and status.phase not in TERMINAL:
        status = readmission.with_record(observed, acceptance.job, status, request)
    return replace(decision, actions=(*decision.actions, *actions), status=status)


def _ask(observed: Observed, request: Request) -> list[Action]:
    """Create the Workload of a job without pods, update it, or return its reservation."""
    existing, wanted = WorkloadState.of(observed), request.manifest
    if not existing.exists:
        return [Create(manifest={**wanted, "spec": wanted["spec"] | (request.priority or {})})]
    if existing.is_evicted:
        return _release(observed)
    if existing.has_quota and not admission.is_usable(observed, request):  # reserved quota cannot be changed
        return _deletion(existing)
    if existing.label(REQUEST_LABEL) == request.label(REQUEST_LABEL):
        return _priority_update(existing, request)
    labels = {name: request.label(name) or None for name in (REQUEST_LABEL, TIME_LIMIT_LABEL)}
    spec = {"maximumExecutionTimeSeconds": None, **wanted["spec"], **priority.change(existing, request.priority)}
    return _patch(existing, {"metadata": {"labels": labels}, "spec": spec})


def _priority_update(existing: WorkloadState, request: Request | None) -> list[Action]:
    if request is None or not existing.exists or priority.is_blocked(existing, request.priority):
        return []
    change = priority.change(existing, request.priority)
    return _patch(existing, {"spec": change}) if change else []


def _reports(observed: Observed, status: JobStatus) -> list[Action]:
    """Update PodsReady, and return the learner's quota if an ended job keeps its other pods."""
    if verdict := _pods_ready(observed, status):
        return _status_update(observed, [verdict])
    existing = WorkloadState.of(observed)
    if status.phase not in TERMINAL or not existing.is_admitted or existing.status.get("reclaimablePods"):
        return []
    if names.LEARNER in map(role_of, [*observed.active_role_pods, *observed.pod_controllers]):
        return []
    count = existing.assignments[names.LEARNER].get("count", 1)
    return _status_update(observed, [], reclaimablePods=[{"name": names.LEARNER, "count": count}])


def _finish(observed: Observed, status: JobStatus) -> list[Action]:
    """Tell Kueue once that the job has ended, which frees its quota."""
    existing = WorkloadState.of(observed)
    if not existing.exists or existing.holds("Finished"):
        return []
    finished = met("Finished", status.phase, status.message)
    return _release(observed, finished) if existing.is_evicted else _status_update(observed, [finished])


def _release(observed: Observed, *more: ConditionState) -> list[Action]:
    existing = WorkloadState.of(observed)
    eviction = existing.condition("Evicted")
    reason, message = eviction["reason"], eviction["message"]
    verdicts = [
        unmet("QuotaReserved", "Pending", message),
        unmet("Admitted", "NoReservation", "The workload has no reservation"),
        ConditionState(type="Requeued", status=reason in _KEEP_THEIR_PLACE, reason=reason, message=message),
        unmet("PodsReady", "WaitForStart", "all pods are gone"),
    ]
    seconds = existing.execution_seconds(observed.now)
    return _status_update(observed, [*verdicts, *more], admission=None, accumulatedPastExecutionTimeSeconds=seconds)


def _status_update(observed: Observed, verdicts: Sequence[ConditionState], **fields: Any) -> list[Action]:
    existing = WorkloadState.of(observed)
    before = [Condition.model_validate(condition) for condition in existing.status.get("conditions") or ()]
    generation = existing.metadata.get("generation")
    after = conditions.apply_verdicts(before, verdicts, now=observed.now, generation=generation)
    status = {"conditions": [condition.model_dump(exclude_none=True) for condition in after], **fields}
    return _patch(existing, {"status": status}, subresource="status")


def _patch(existing: WorkloadState, change: Manifest, *, subresource: str = "") -> list[Action]:
    """Change the Workload unless Kueue has done so since: it may have reserved quota, or added a condition."""
    change = overlaid(change, {"metadata": {"resourceVersion": existing.metadata["resourceVersion"]}})
    return [Patch(kind=KUEUE_WORKLOAD, name=existing.metadata["name"], change=change, subresource=subresource)]


def _deletion(existing: WorkloadState) -> list[Action]:
    return deletions([{"kind": KUEUE_WORKLOAD, "metadata": existing.metadata}]) if existing.exists else []


def _pods_ready(observed: Observed, status: JobStatus) -> ConditionState | None:
    """PodsReady, if it has to change. By it, Kueue evicts jobs that do not start or recover. Missing: yet to start."""
    existing, can_train = WorkloadState.of(observed), _can_train(observed, status)
    if not existing.holds("Admitted") or can_train == existing.holds("PodsReady"):
        return None
    if not can_train:
        return unmet("PodsReady", "WaitForRecovery", "the job cannot train")
    reason = "Recovered" if existing.condition("PodsReady").get("reason") == "WaitForRecovery" else "Started"
    return met("PodsReady", reason, "the job has the pods that it needs")


def _can_train(observed: Observed, status: JobStatus) -> bool:
    """A learner needs all its servers to start, and one to go on. After the end, only the pods that are kept count."""
    is_training, has_ended = status.phase == "Running", status.phase in TERMINAL
    for role in WorkloadState.of(observed).assignments.keys() - {names.LEARNER}:
        num_wanted = sum(deployment["spec"]["replicas"] for deployment in observed.of_role("Deployment", role))
        num_needed = 1 if is_training or has_ended else num_wanted
        if not num_wanted or sum(map(is_ready, observed.pods_of(role))) < num_needed:
            return False
    if has_ended:
        return True
    attempt = observed.learner_jobs.get(observed.attempt)
    if attempt is None:
        return False
    if conditions.is_true(status.conditions, conditions.LEARNER_RUNNING) and is_training:
        return True  # even if a container that the user added is not ready
    pods = observed.pods_of(names.LEARNER, attempt=observed.attempt)
    working = [pod for pod in pods if is_ready(pod) or phase_of(pod) == "Succeeded"]
    return len(working) >= int(attempt["spec"]["completions"])
