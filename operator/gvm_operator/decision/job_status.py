"""The job's status: phases, conditions, counts and the learner's figures, from what is observed. Pure."""

from collections.abc import Sequence
from typing import Any

from gvm_api import names
from gvm_api.finding import with_warning
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import NO_GOOD_MODEL, TERMINAL, CopiedModels, JobStatus, Phase, RoleStatus
from gvm_operator.children.labels import JOB_LABEL, ROLE_LABEL
from gvm_operator.children.site import Images
from gvm_operator.decision import claims, conditions, dead_ends, reports
from gvm_operator.decision.acceptance import Acceptance
from gvm_operator.decision.actions import Refusal
from gvm_operator.decision.conditions import ConditionState, met, unmet
from gvm_operator.decision.deadlines import startup
from gvm_operator.decision.failures import history
from gvm_operator.decision.gang import Gang
from gvm_operator.decision.health import with_health
from gvm_operator.decision.objects import is_active, is_placed, is_ready, phase_of, role_of, stamp
from gvm_operator.decision.observed import Manifest, Observed, saved_report_in, stop_message, volume_name
from gvm_operator.decision.reasons import stopping_message
from gvm_operator.decision.verdicts import (
    FINISHED,
    accepted_verdict,
    created_verdicts,
    learner_verdict,
    not_running_verdicts,
    ready_verdict,
    resumed_verdicts,
    rollout_verdict,
    unreachable_verdict,
)
from gvm_runs.directory import resumption_after


def refused_status(observed: Observed, acceptance: Acceptance) -> JobStatus:
    """The status of a job that cannot run."""
    ran = conditions.find(observed.status.conditions, conditions.LEARNER_RUNNING) is not None
    has_stopped = ran and not any(map(is_active, observed.own_pods))
    verdicts = [accepted_verdict(acceptance), *(not_running_verdicts("Suspended") if has_stopped else ())]
    suspended = conditions.find(observed.status.conditions, conditions.SUSPENDED)
    if suspended is not None and suspended.reason == "Queued":
        verdicts.append(met(conditions.SUSPENDED, "Suspended", "the job has left its queue"))
    counts = _counts(observed, _none_desired(observed)) if has_stopped else {}
    return _update_status(
        observed, verdicts, phase="Pending", message=acceptance.message, lost_fields=acceptance.lost_fields, **counts
    )


def live_status(observed: Observed, acceptance: Acceptance, learner: Gang) -> JobStatus:
    """The status of a job that is starting or running."""
    job, status = acceptance.job, observed.status
    assert job is not None
    roles = _roles(observed, job, learner.attempt)
    running = learner_verdict(observed, job, learner, roles)
    verdicts = [
        accepted_verdict(acceptance),
        unreachable_verdict(observed, learner) or rollout_verdict(observed, job, roles[names.ROLLOUT]),
        ready_verdict(observed, job, conditions.ALLOCATOR_READY, roles[names.ALLOCATOR]),
        running,
        *created_verdicts(observed),
        *resumed_verdicts(status),
        *reports.verdicts(status, observed.report_of(learner.attempt)),
    ]
    is_running = running.status or running.reason == FINISHED
    placed = any(is_placed(pod) for role in names.ROLES for pod in observed.pods_of(role) if is_active(pod))
    phase: Phase = "Running" if is_running else "Starting" if placed else "Pending"
    counts, serving_role = _counts(observed, roles), names.ROLLOUT
    if job.spec.rollout.colocate:
        serving_role = names.LEARNER
        counts["replicas"] = job.spec.rollout.replicas if any(map(is_active, observed.pods_of(names.LEARNER))) else 0
    troubles = [verdict for verdict in verdicts if verdict.is_trouble]
    # Servers that lack a node may only have to wait, so they must not hide a claim that needs the user.
    urgent = [verdict.type for verdict in sorted(troubles, key=lambda verdict: verdict.reason not in claims.REASONS)]
    reported = _update_status(
        observed,
        verdicts,
        phase=phase,
        start_time=status.start_time or stamp(observed.now),
        **history(observed, learner.attempt),
        startup=None if is_running else startup(observed, learner),
        progress=reports.figures(status, observed.report_of(learner.attempt), job.spec.algorithm.max_iterations),
        checkpoints=f"{volume_name(job)}: {job.metadata.name}/checkpoints",
        resumes_from=None,
        lost_fields=(),
        selector=f"{JOB_LABEL}={job.metadata.name},{ROLE_LABEL}={serving_role}",
        **counts,
    )
    foremost = conditions.find(reported.conditions, urgent[0] if urgent else conditions.LEARNER_RUNNING)
    return reported.model_copy(update={"message": foremost.message if foremost else ""})


def copying_status(
    observed: Observed, acceptance: Acceptance, copies: ConditionState, copied: CopiedModels | None = None
) -> JobStatus:
    """The status of a job that waits for the models of other jobs."""
    ran = conditions.find(observed.status.conditions, conditions.LEARNER_RUNNING) is not None
    verdicts = [
        accepted_verdict(acceptance),
        copies,
        *(not_running_verdicts("Starting") if ran else ()),
        *created_verdicts(observed),
        *resumed_verdicts(observed.status),
    ]
    return _update_status(
        observed,
        verdicts,
        phase="Pending",
        message=copies.message,
        copied_models=copied,
        resumes_from=None,
        lost_fields=(),
    )


def suspended_status(observed: Observed, acceptance: Acceptance, *, waiting: str = "") -> JobStatus:
    """The status of a job without pods, or whose pods are stopping.

    `waiting` says what it is waiting for, unless the user suspended it.
    """
    remaining = [pod for pod in observed.pods if is_active(pod)]
    reason, message = ("Queued", waiting) if waiting else ("Suspended", "all pods are gone")
    if remaining:
        reason, message = "Suspending", stopping_message(remaining)
    stopped = _after_stop(observed)
    if stopped.resumes_from is not None:
        iteration = stopped.progress.iteration if stopped.resumes_from == "Checkpoint" else None
        message += f"; the run will {resumption_after(iteration)}"
    verdicts = [
        accepted_verdict(acceptance),
        *not_running_verdicts("Suspended"),
        ConditionState(type=conditions.SUSPENDED, status=not remaining, reason=reason, message=message),
    ]
    phase: Phase = observed.status.phase if remaining else "Suspended"
    counts = _counts(observed, _none_desired(observed))
    return _update_status(
        observed,
        verdicts,
        phase=phase,
        message=message,
        progress=stopped.progress,
        resumes_from=stopped.resumes_from,
        lost_fields=acceptance.lost_fields,
        **history(observed, observed.attempt),
        **counts,
    )


def _after_stop(observed: Observed) -> JobStatus:
    """The status with what a stopped learner has left. Once its pod is gone, the status is the only record."""
    pods = observed.learners_of(observed.attempt)
    if (gone := observed.stopped_learner) is not None and not observed.is_inherited(gone):
        pods.append(gone)
    for pod in pods:
        if saved := saved_report_in(stop_message(pod)):
            return reports.with_saved_figures(observed.status, saved)
    return observed.status


def ended_status(observed: Observed, reason: str, message: str) -> JobStatus:
    """The status of a finished job. `reason` is Complete, or the reason of the failure."""
    is_complete, attempt = reason == "Complete", observed.attempt
    status, report = observed.status, observed.report_of(attempt)
    progress = (reports.final_figures if is_complete else reports.figures)(status, report)
    reason = NO_GOOD_MODEL if is_complete and progress.has_no_good_model else reason
    has_succeeded = reason == "Complete"
    end = met(conditions.COMPLETE if has_succeeded else conditions.FAILED, reason, message)
    last = reports.verdicts(status, report) if is_complete else []
    if is_complete and conditions.find(status.conditions, conditions.MIRRORED):  # it only succeeds after that
        last.append(reports.part(conditions.MIRRORED, ""))
    return _update_status(
        observed,
        [*not_running_verdicts("Finished"), *last, end],
        phase="Succeeded" if has_succeeded else "Failed",
        start_time=observed.status.start_time or stamp(observed.now),
        completion_time=stamp(observed.now),
        resumes_from=None,
        message=message,
        progress=progress,
        **history(observed, attempt),
    )


def with_late_edit(observed: Observed, acceptance: Acceptance) -> JobStatus:
    """The status of a finished job, with the verdict on its spec if that has been edited since the last one."""
    accepted = conditions.find(observed.status.conditions, conditions.ACCEPTED)
    if accepted is None or accepted.observed_generation in (None, observed.job["metadata"].get("generation")):
        return observed.status
    return _update_status(observed, [accepted_verdict(acceptance)])


def result(observed: Observed) -> str:
    """The result of a finished run in one line."""
    report = observed.report_of(observed.attempt)
    return with_warning(
        reports.result(observed.status, report) + reports.resumption_note(report), report.findings if report else ()
    )


def with_pod_counts(observed: Observed, *, keeps_servers: bool = False) -> JobStatus:
    """A finished job with its current pods. None are desired, except for servers that the clean-up policy keeps."""
    roles = _none_desired(observed)
    if keeps_servers:
        for child in observed.of_kind("Deployment"):
            role = role_of(child)
            roles[role] = _count(role, observed.pods_of(role), child["spec"].get("replicas", 1))
    return _update_status(observed, [], **_counts(observed, roles))


def with_images(status: JobStatus, job: GVMTrainingJob, images: Images) -> JobStatus:
    """Add the images with which `gvm` starts pods that read the job's volume."""
    for_readers = {
        "allocator_image": job.spec.allocator.image or images.allocator,
        "learner_image": job.spec.learner.image or images.for_job(job).learner,
        "pull_secrets": images.pull_secrets,
    }
    return status.model_copy(update=for_readers)


def with_refusals(observed: Observed, status: JobStatus, refusals: Sequence[Refusal]) -> JobStatus:
    """Add rejected actions to the status, because the user must know about them.

    `observed` contains the previous status, so that a continuing rejection is not reported as a new transition.
    """
    if not refusals or status.phase in TERMINAL:
        return status
    dead_end = dead_ends.find_refusal(refusals, status.conditions)
    message = (dead_end or refusals[0]).message
    verdict = unmet(conditions.CREATED, dead_ends.REFUSED, message)
    previous = conditions.find(observed.status.conditions, conditions.CREATED)
    kept = [
        previous if previous and condition.type == conditions.CREATED else condition for condition in status.conditions
    ]
    generation = observed.job["metadata"].get("generation")
    updated = conditions.apply_verdicts(kept, [verdict], now=observed.now, generation=generation)
    refused = status.model_copy(update={"conditions": updated, "message": message})
    return with_health(observed, refused, dead_end=dead_end)


def _update_status(observed: Observed, verdicts: Sequence[ConditionState], **changes: Any) -> JobStatus:
    """The previous status, updated with these conditions and fields."""
    generation = observed.job["metadata"].get("generation")
    updated = conditions.apply_verdicts(observed.status.conditions, verdicts, now=observed.now, generation=generation)
    return observed.status.model_copy(update={"conditions": updated, "observed_generation": generation, **changes})


def _roles(observed: Observed, job: GVMTrainingJob, attempt: int) -> dict[str, RoleStatus]:
    desired = {names.ROLLOUT: job.spec.rollout.replicas, names.ALLOCATOR: 1, names.LEARNER: job.spec.learner.replicas}
    pods = {role: observed.pods_of(role) for role in desired}
    pods[names.LEARNER] = observed.pods_of(names.LEARNER, attempt=attempt)
    if job.spec.rollout.colocate:  # that pod is ready when all its servers are, and ends with any of them
        pods[names.ROLLOUT] = pods[names.LEARNER] * job.spec.rollout.replicas
    return {role: _count(role, pods[role], desired[role]) for role in desired}


def _none_desired(observed: Observed) -> dict[str, RoleStatus]:
    return {role: _count(role, observed.pods_of(role), 0) for role in names.ROLES}


def _counts(observed: Observed, roles: dict[str, RoleStatus]) -> dict[str, Any]:
    servers = sum(is_active(pod) for pod in observed.pods_of(names.ROLLOUT))
    return {"roles": tuple(roles[role] for role in names.ROLES), "replicas": servers}


def _count(role: str, pods: Sequence[Manifest], desired: int) -> RoleStatus:
    failed = sum(phase_of(pod) == "Failed" for pod in pods)
    return RoleStatus.of(role, desired=desired, ready=sum(map(is_ready, pods)), failed=failed)
