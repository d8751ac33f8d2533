"""Ends a job, cleans up after it, and deletes it when its time to live is over. Pure."""

from dataclasses import replace
from datetime import datetime, timedelta

from gvm_api import names
from gvm_api.spec import KIND, GVMTrainingJob
from gvm_operator.decision import chains, job_status, retention, stopping
from gvm_operator.decision.actions import Action, Delete, deletions
from gvm_operator.decision.observed import Observed, is_active, time_of
from gvm_operator.decision.result import SETTLE, ReconcileResult


def end(observed: Observed, job: GVMTrainingJob, reason: str, message: str) -> ReconcileResult:
    """The run has ended, successfully or not."""
    return after_the_end(replace(observed, status=job_status.ended_status(observed, reason, message)), job)


def after_the_end(observed: Observed, job: GVMTrainingJob | None) -> ReconcileResult:
    """A finished job stays finished: nothing is created any more, only deleted."""
    if job is None:
        return ReconcileResult(status=job_status.with_pod_counts(observed))
    expires_at = _expiry(observed, job)
    if expires_at is not None and expires_at <= observed.now:
        if retention.is_pending(observed):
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
    if job.spec.run_policy.cleanup_policy == "None":  # but a finished job must not continue to train
        return deletions(stopping.jobs_to_stop(observed))
    if job.spec.run_policy.cleanup_policy == "Running":  # finished learner pods are kept for debugging
        return deletions(observed.of_kind("Deployment", "PodDisruptionBudget") + stopping.jobs_to_stop(observed))
    config = [observed.job_file] if observed.job_file else []  # the defaults stay, for the pods that read the volume
    # The Secret cannot be read. The ConfigMap is deleted last, and shows whether the Secret is gone.
    token = [Delete(kind="Secret", name=names.token_secret(job.metadata.name))] if config else []
    others = ("Deployment", "PodDisruptionBudget", "Job", "Service", "NetworkPolicy")
    return [*deletions(observed.of_kind(*others)), *token, *deletions(config)]
