"""desired(observed) → actions and status: every decision of the operator, in one pure function.

It depends only on the current state and not on events, so it can be called at any time, any number of times, by any
number of operators. This module only puts the questions in order.
"""

from dataclasses import replace
from datetime import timedelta

from gvm_api.spec import GVMTrainingJob
from gvm_api.status import TERMINAL
from gvm_operator.children.defaults import JobDefaults
from gvm_operator.children.placement import claims_by_role
from gvm_operator.decision import (
    adoption,
    job_defaults,
    job_status,
    kept_claim,
    lost_fields,
    nodes,
    running,
    server_release,
    source_models,
    stopping,
)
from gvm_operator.decision.acceptance import (
    INVALID_QUEUE,
    OPERATOR_NAMESPACE,
    Acceptance,
    accept,
    fields_to_convert,
    spec_differs,
    with_placement_warnings,
)
from gvm_operator.decision.actions import ReconcileResult
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.health import with_health
from gvm_operator.decision.objects import is_leaving
from gvm_operator.decision.observed import Observed
from gvm_operator.decision.own_namespace import objection
from gvm_operator.decision.queueing import admission, quota
from gvm_operator.decision.queueing.request import Request

_RECHECK = timedelta(minutes=1)
"""How often to check whether something that a queued job lacks exists now. No watch reports it."""


def desired(observed: Observed, *, operator: Operator, token: str) -> ReconcileResult:
    """Decide what to do about one job. `token` is the bearer token between its pods."""
    defaults = job_defaults.in_effect(observed, operator.job_defaults, are_valid=not operator.job_defaults_problem)
    operator = replace(operator, job_defaults=defaults)
    acceptance = with_placement_warnings(observed, accept(observed, defaults.access_modes), defaults)
    job = acceptance.job
    observed = replace(observed, missing_claims=_awaited_claims(observed, job, defaults))

    decision, request = _decide(observed, acceptance, operator, token)
    if operator.serves_queues and not _orphans_children(observed):
        decision = quota.with_workload(observed, acceptance, decision, request)
    if job is not None and decision.status.phase not in TERMINAL and not is_leaving(observed.job):
        decision = _with_records(observed, job, decision, operator)

    status = with_health(observed, decision.status)
    if job is not None and job.spec.suspend and not status.allocator_image:  # `gvm upload` asks for it in this way
        status = job_status.with_images(status, job, operator.images)
    remembered = {
        "claim_retention": kept_claim.retention(observed),
        "converted_fields": fields_to_convert(observed),
        "spec_differs": bool(status.start_time) and spec_differs(observed, acceptance),
    }
    status = status.model_copy(update=remembered)
    retaining = kept_claim.owner_update(observed, job, operator)
    retaining += kept_claim.note_update(observed, job) if job is not None else []
    releasing = server_release.actions(observed, job, decision.actions) if job is not None else []
    removals, next_removal = nodes.removals(observed, operator.lost_node_seconds)
    actions = (*retaining, *adoption.adoptions(observed), *removals, *releasing, *decision.actions)
    return replace(decision, actions=actions, status=status).due_by(next_removal)


def _decide(
    observed: Observed, acceptance: Acceptance, operator: Operator, token: str
) -> tuple[ReconcileResult, Request | None]:
    """The decision about the job's pods, and what it asks of its queue if it may enter one."""
    if is_leaving(observed.job):
        return _while_deleted(observed, acceptance), None
    if observed.status.phase in TERMINAL:
        judged = replace(observed, status=job_status.with_late_edit(observed, acceptance))
        return stopping.after_the_end(judged, acceptance.job), None
    if refusal := _refusal(observed, acceptance, operator):
        return stopping.refuse(observed, refusal), None
    acceptance, request = admission.enter(observed, acceptance, operator)
    if acceptance.job is None:
        decision = stopping.hold(observed, acceptance)
    else:
        decision = running.decide(observed, acceptance, request, operator, token)
    if acceptance.reason == INVALID_QUEUE or (request is not None and request.priority is None):
        decision = decision.due_by(observed.now + _RECHECK)
    return decision, request


def _while_deleted(observed: Observed, acceptance: Acceptance) -> ReconcileResult:
    """Garbage collection deletes the children, but waits for finalizers, e.g. of a backup, however long they take."""
    if observed.status.phase in TERMINAL or _orphans_children(observed):
        return ReconcileResult(status=observed.status)
    return stopping.suspend(observed, acceptance)


def _refusal(observed: Observed, acceptance: Acceptance, operator: Operator) -> Acceptance | None:
    """Why the job may not run, even if it does already."""
    if lost := lost_fields.refusal(observed):
        return lost
    if observed.job["metadata"]["namespace"] == operator.guarded_namespace:  # nothing shows who started its pods
        if acceptance.job is None:
            return acceptance
        if message := objection(operator.job_defaults.applied_to(acceptance.job), operator.credentials):
            return Acceptance(job=None, reason=OPERATOR_NAMESPACE, message=message)
    held = job_defaults.refusal(observed, operator.job_defaults_problem)
    if held is not None and acceptance.job is not None:
        return held
    return admission.refusal_without_queue(observed) if operator.requires_queue else None


def _with_records(
    observed: Observed, job: GVMTrainingJob, decision: ReconcileResult, operator: Operator
) -> ReconcileResult:
    """Keep what is recorded about the job's copies and defaults up to date."""
    status = source_models.without_stale_copies(decision.status, job)
    if operator.job_defaults_problem:
        return replace(decision, status=status)
    recording = job_defaults.record_actions(observed, job, operator.job_defaults)
    recording += kept_claim.reader_update(observed, job, operator)
    return replace(decision, actions=(*recording, *decision.actions), status=status)


def _awaited_claims(observed: Observed, job: GVMTrainingJob | None, defaults: JobDefaults) -> tuple[str, ...]:
    """The missing claims that the job mounts, unless its pods have been placed already."""
    if job is None or observed.pod_controllers or not observed.missing_claims:
        return ()
    mounted = set().union(*claims_by_role(defaults.applied_to(job)).values())
    return tuple(name for name in observed.missing_claims if name in mounted)


def _orphans_children(observed: Observed) -> bool:
    return is_leaving(observed.job) and "orphan" in observed.job["metadata"].get("finalizers", ())
