"""Stops the pods of a job that is suspended, evicted, refused or over, and deletes it after its time to live. Pure."""

from dataclasses import replace
from datetime import datetime, timedelta

from gvm_api import names
from gvm_api.spec import KIND, GVMTrainingJob
from gvm_operator.decision import chains, job_status, kept_claim
from gvm_operator.decision.acceptance import Acceptance
from gvm_operator.decision.actions import SETTLE, Action, Delete, ReconcileResult, deletions
from gvm_operator.decision.objects import is_active, is_finished, time_of
from gvm_operator.decision.observed import Manifest, Observed


def suspend(observed: Observed, acceptance: Acceptance, *, waiting: str = "") -> ReconcileResult:
    """Stop all pods. `waiting` says what the job is waiting for, if anything.

    When the last pod is gone, other objects that depend on the operator's settings are deleted until the job resumes.
    """
    status = job_status.suspended_status(observed, acceptance, waiting=waiting)
    actions = _stop_pods(observed, keeps_servers=_is_still_sampling(observed, acceptance))
    if actions or any(map(is_active, observed.pods)):
        return ReconcileResult(actions=tuple(actions), status=status, requeue_at=observed.now + SETTLE)
    actions = _with_token(observed, observed.of_kind("NetworkPolicy"), observed.of_role("Service", names.ALLOCATOR))
    return ReconcileResult(actions=tuple(actions), status=status)


def refuse(observed: Observed, acceptance: Acceptance) -> ReconcileResult:
    """Stop a job that may not run."""
    return suspend(observed, acceptance) if observed.is_started else hold(observed, acceptance)


def hold(observed: Observed, acceptance: Acceptance) -> ReconcileResult:
    """Start nothing for a job that has no usable spec, and leave the pods of its roles alone."""
    status = job_status.refused_status(observed, acceptance)
    return ReconcileResult(actions=tuple(deletions(observed.copy_jobs)), status=status)


def without_pods(observed: Observed, acceptance: Acceptance, decision: ReconcileResult) -> ReconcileResult:
    """The decision, with whatever else it takes to stop all pods."""
    stops = _stop_pods(observed, keeps_servers=_is_still_sampling(observed, acceptance))
    more = [action for action in stops if action not in decision.actions]
    return replace(decision, actions=(*decision.actions, *more))


def _stop_pods(observed: Observed, *, keeps_servers: bool) -> list[Action]:
    """Finished learners are kept for debugging. The Job that copies models goes, as its pod holds others' claims."""
    servers = [] if keeps_servers else observed.of_kind("Deployment", "PodDisruptionBudget")
    learners = [job for job in observed.learner_jobs.values() if not is_finished(job)]
    return deletions(servers + learners + observed.copy_jobs)


def _is_still_sampling(observed: Observed, acceptance: Acceptance) -> bool:
    """Whether a stopping learner needs its servers. With overlap on CPUs, its checkpoint has the next samples."""
    spec = acceptance.job.spec if acceptance.job else None
    if spec is None or spec.algorithm.max_staleness != 1 or spec.rollout.resources.num_gpus:
        return False
    return any(map(is_active, observed.learners_of(observed.attempt)))


def end(observed: Observed, job: GVMTrainingJob, reason: str, message: str) -> ReconcileResult:
    """The run has ended, successfully or not."""
    return after_the_end(replace(observed, status=job_status.ended_status(observed, reason, message)), job)


def after_the_end(observed: Observed, job: GVMTrainingJob | None) -> ReconcileResult:
    """A finished job stays finished: nothing is created any more, only deleted."""
    if job is None:
        return ReconcileResult(status=job_status.with_pod_counts(observed))
    expires_at = _expiry(observed, job)
    if expires_at is not None and expires_at <= observed.now:
        if kept_claim.awaits_release(observed):
            return ReconcileResult(status=observed.status, requeue_at=observed.now + SETTLE)
        deletion = Delete(kind=KIND, name=job.metadata.name, uid=observed.job["metadata"]["uid"])
        return ReconcileResult(actions=(deletion,), status=observed.status)
    keeps_servers = job.spec.run_policy.cleanup_policy == "None"
    status = job_status.with_pod_counts(observed, keeps_servers=keeps_servers)
    decision = ReconcileResult(actions=tuple(_cleanup(observed, job)), status=status, requeue_at=expires_at)
    is_settling = bool(decision.actions) or any(map(is_active, observed.pods))
    return decision.due_by(observed.now + SETTLE) if is_settling and not keeps_servers else decision


def _expiry(observed: Observed, job: GVMTrainingJob) -> datetime | None:
    seconds = job.spec.run_policy.ttl_seconds_after_finished
    if seconds is None or chains.waiting_for(observed):  # they need its model, or must learn of its failure
        return None
    ended = time_of(observed.status.completion_time) or observed.now
    return ended + timedelta(seconds=seconds)


def _cleanup(observed: Observed, job: GVMTrainingJob) -> list[Action]:
    if (policy := job.spec.run_policy.cleanup_policy) != "All":  # even with None, the learner must not train on
        return _stop_pods(observed, keeps_servers=policy == "None")
    others = observed.of_kind("Deployment", "PodDisruptionBudget", "Job", "Service", "NetworkPolicy")
    # The defaults stay, for the pods that read the volume.
    return _with_token(observed, others, [observed.job_file] if observed.job_file else [])


def _with_token(observed: Observed, children: list[Manifest], last: list[Manifest]) -> list[Action]:
    """Delete the children and the token's Secret. That cannot be read, so `last` follows, and shows that it is gone."""
    token = [Delete(kind="Secret", name=names.token_secret(observed.name))] if last else []
    return [*deletions(children), *token, *deletions(last)]
