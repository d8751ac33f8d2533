"""Stops the pods of a job that is suspended, evicted or refused. Pure."""

from dataclasses import replace

from gvm_api import names
from gvm_operator.decision import job_status
from gvm_operator.decision.acceptance import Acceptance
from gvm_operator.decision.actions import Action, Delete, deletions
from gvm_operator.decision.observed import Manifest, Observed, is_active, is_finished
from gvm_operator.decision.result import SETTLE, ReconcileResult


def suspend(observed: Observed, acceptance: Acceptance, *, waiting: str = "") -> ReconcileResult:
    """Stop all pods. `waiting` says what the job is waiting for, if anything.

    When the last pod is gone, other objects that depend on the operator's settings are deleted until the job resumes.
    """
    status = job_status.suspended_status(observed, acceptance, waiting=waiting)
    actions = _stop_pods(observed, acceptance)
    if actions or any(map(is_active, observed.pods)):
        return ReconcileResult(actions=tuple(actions), status=status, requeue_at=observed.now + SETTLE)
    return ReconcileResult(actions=tuple(_delete_policies_and_token(observed)), status=status)


def refuse(observed: Observed, acceptance: Acceptance) -> ReconcileResult:
    """Stop a job that may not run."""
    return suspend(observed, acceptance) if observed.is_started else hold(observed, acceptance)


def hold(observed: Observed, acceptance: Acceptance) -> ReconcileResult:
    """Start nothing for a job that has no usable spec, and leave the pods of its roles alone."""
    status = job_status.refused_status(observed, acceptance)
    return ReconcileResult(actions=tuple(deletions(observed.copy_jobs)), status=status)


def without_pods(observed: Observed, acceptance: Acceptance, decision: ReconcileResult) -> ReconcileResult:
    """The decision, with whatever else it takes to stop all pods."""
    more = [action for action in _stop_pods(observed, acceptance) if action not in decision.actions]
    return replace(decision, actions=(*decision.actions, *more))


def jobs_to_stop(observed: Observed) -> list[Manifest]:
    """The learner's Jobs that have not ended, and the Job that copies models, whose pod holds other jobs' claims."""
    return [job for job in observed.learner_jobs.values() if not is_finished(job)] + observed.copy_jobs


def _stop_pods(observed: Observed, acceptance: Acceptance) -> list[Action]:
    if _is_still_sampling(observed, acceptance):
        return deletions(jobs_to_stop(observed))
    return deletions(observed.of_kind("Deployment", "PodDisruptionBudget") + jobs_to_stop(observed))


def _is_still_sampling(observed: Observed, acceptance: Acceptance) -> bool:
    """Whether a stopping learner needs its servers. With overlap on CPUs, its checkpoint has the next samples."""
    spec = acceptance.job.spec if acceptance.job else None
    if spec is None or spec.algorithm.max_staleness != 1 or spec.rollout.resources.num_gpus:
        return False
    return any(map(is_active, observed.learners_of(observed.attempt)))


def _delete_policies_and_token(observed: Observed) -> list[Action]:
    """Delete the NetworkPolicies and the token's Secret.

    The Secret cannot be read, so the allocator's Service is deleted last, and shows whether the Secret is gone.
    """
    service = observed.of_role("Service", names.ALLOCATOR)
    token = [Delete(kind="Secret", name=names.token_secret(observed.name))] if service else []
    return [*deletions(observed.of_kind("NetworkPolicy")), *token, *deletions(service)]
