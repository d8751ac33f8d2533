"""Takes an accepted job through its stages: copying models, waiting in a queue, and training. Pure."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_operator.children import manifests
from gvm_operator.children.site import Site
from gvm_operator.decision import (
    adoption,
    child_changes,
    dead_ends,
    failures,
    job_status,
    learner_first,
    nodes,
    source_models,
    stopping,
)
from gvm_operator.decision.acceptance import Acceptance
from gvm_operator.decision.actions import SETTLE, Create, ReconcileResult, deletions, earliest
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.deadlines import deadlines, readmission_at
from gvm_operator.decision.gang import Gang, gang
from gvm_operator.decision.observed import Manifest, Observed
from gvm_operator.decision.queueing import admission
from gvm_operator.decision.queueing.request import Request
from gvm_operator.decision.reasons import claim_due, unusable_image

_FINAL_PROGRESS = timedelta(seconds=30)
"""How long a finished run waits for the learner's last report."""
_UNWATCHED = timedelta(seconds=5)
"""How often to look for an object that the user has to create, such as a claim."""


def decide(
    observed: Observed, acceptance: Acceptance, request: Request | None, operator: Operator, token: str
) -> ReconcileResult:
    """The next step of a job that has not ended. `request` is None if it runs without a queue."""
    job = acceptance.job
    assert job is not None
    observed = failures.with_vanished_learner(observed, job)
    observed = failures.with_silence(observed, job)
    observed = failures.with_crashing_servers(observed, job)
    learner = gang(observed, job)
    status = job_status.live_status(observed, acceptance, learner)  # the stored one may be from before an outage
    is_admitted = request is None or admission.may_run(observed, request)
    if learner.state == "complete":
        if is_admitted and _is_last_report_due(observed, learner):
            return ReconcileResult(status=status, requeue_at=observed.now + SETTLE, wants_to_run=True)
        return stopping.end(observed, job, "Complete", job_status.result(observed))
    if learner.state == "failed":
        return stopping.end(observed, job, learner.reason, learner.message)
    deadline = min(deadlines(observed, job, status, learner), default=None)
    if is_admitted and deadline is not None and deadline.at <= observed.now:
        return stopping.end(observed, job, deadline.reason, deadline.message)
    if job.spec.suspend:
        return stopping.suspend(observed, acceptance)
    if wrong_image := unusable_image(observed.pods_of(names.ROLLOUT)):  # all pods would hold GPUs for nothing
        return stopping.end(observed, job, "InvalidInput", wrong_image.message)
    site = operator.site(job, observed, learner.attempt)
    if copying := _copy_models(observed, acceptance, operator.job_defaults.applied_to(job), site, operator):
        return copying
    if request is not None and not is_admitted:
        return _wait_in_queue(observed, acceptance, request)
    wanted: Sequence[Manifest] = manifests.children(
        job, site, token=token, attempt=learner.attempt, neighbours=operator.neighbours, defaults=operator.job_defaults
    )
    if request is not None:
        wanted = admission.with_placement(observed, wanted, request)
    wanted = nodes.avoid_failed_nodes(wanted, job, status, observed.access_modes)
    wanted = nodes.scaled_to_zero(wanted, *learner.stopped_roles, *dead_ends.stopped_roles(observed, status.conditions))
    wanted = nodes.scaled_to_zero(wanted, *learner_first.stopped_roles(observed, job, wanted, learner.attempt))
    if nodes.lost_pods(observed, names.ALLOCATOR):  # Kubernetes would replace it while it may still write
        wanted = nodes.scaled_to_zero(wanted, names.ALLOCATOR)
    duplicates = adoption.duplicates(observed, may_delete_pods=operator.lost_node_seconds > 0)
    return ReconcileResult(
        actions=(*duplicates, *child_changes.actions(observed, job, learner, wanted)),
        status=job_status.with_images(status, job, operator.images),
        requeue_at=_next_check(observed, job, status, learner),
        wants_to_run=True,
    )


def _wait_in_queue(observed: Observed, acceptance: Acceptance, request: Request) -> ReconcileResult:
    decision = stopping.suspend(observed, acceptance, waiting=admission.waiting_message(observed, request))
    if request.missing:
        return decision.due_by(observed.now + _UNWATCHED)
    return replace(decision, wants_to_run=True)


def _copy_models(
    observed: Observed, acceptance: Acceptance, job: GVMTrainingJob, site: Site, operator: Operator
) -> ReconcileResult | None:
    """The stage before the roles start, and before a queue is asked. None if it is over, or the job needs none."""
    step = source_models.next_step(observed, job, site)
    if step is None:
        leftovers = tuple(deletions(observed.copy_jobs))
        if not leftovers:
            return None
        return ReconcileResult(actions=leftovers, status=observed.status, requeue_at=observed.now)
    if step.has_failed:
        uncopied = replace(observed, status=job_status.copying_status(observed, acceptance, step.verdict))
        return stopping.end(uncopied, job, step.verdict.reason, step.verdict.message)
    # The roles only have pods here if the claim with the copies was deleted, or a backup was restored.
    actions = deletions([*step.delete, *observed.pod_controllers])
    if step.create is not None:
        claims = [claim for claim in manifests.claims(job, site) if observed.claim(claim["metadata"]["name"]) is None]
        actions += [
            Create(manifest=adoption.with_owner(manifest, observed.job, job)) for manifest in (*claims, step.create)
        ]
    status = job_status.copying_status(observed, acceptance, step.verdict, step.copied)
    return ReconcileResult(actions=tuple(actions), status=job_status.with_images(status, job, operator.images))


def _is_last_report_due(observed: Observed, learner: Gang) -> bool:
    """Whether the final results may still arrive. Without the time of the end, nobody waits for them."""
    progress, ended = observed.report_of(learner.attempt), learner.ended_at
    has_reported = progress is not None and progress.phase == "Succeeded"
    return not has_reported and ended is not None and observed.now - ended < _FINAL_PROGRESS


def _next_check(observed: Observed, job: GVMTrainingJob, status: JobStatus, learner: Gang) -> datetime | None:
    """When the decision may change although no watch reports anything."""
    moments = [readmission_at(job, status)]
    moments += [deadline.at for deadline in deadlines(observed, job, status, learner)]
    moments += [due for due in map(claim_due, observed.own_pods) if due is not None and due > observed.now]
    if learner.state == "wait":
        soon = observed.now + SETTLE
        moments.append(max(learner.retry_at or soon, soon))
    else:
        moments.append(failures.silent_restart_at(observed, job))
    if observed.missing_claims:
        moments.append(observed.now + _UNWATCHED)
    return earliest(*moments)
