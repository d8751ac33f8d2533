"""The learner's attempts: which one is current, and what to do about it. Pure.

Every attempt is a separate Kubernetes Job with its number in the name. The number of restarts can thus be read from the
cluster, no restart happens twice, and the pods of a failed attempt stay for inspection.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Literal

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import LearnerFailure
from gvm_operator.children.placement import followers
from gvm_operator.decision import nodes, objects
from gvm_operator.decision.failures import DISRUPTIONS, failure_of, history, job_failure
from gvm_operator.decision.observed import Manifest, Observed
from gvm_operator.decision.reasons import FATAL, RESTARTS, SERVERS_CRASHING, SILENT, stopping_message

_BACKOFF_SECONDS, _MAX_BACKOFF_SECONDS = 10.0, 300.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Gang:
    """What to do about the learner.

    `run`: start or keep the attempt. `wait`: until `retry_at`, or until the last gang's pods are gone. `complete` and
    `failed` are final.
    """

    state: Literal["run", "wait", "complete", "failed"]
    attempt: int
    reason: str = ""
    message: str = ""
    retry_at: datetime | None = None
    ended_at: datetime | None = None
    stopped_roles: tuple[str, ...] = ()
    """The roles that have to stop meanwhile, so that the volume can move to another node."""


def gang(observed: Observed, job: GVMTrainingJob) -> Gang:
    """Read the gang's state from its Jobs, and from the status if they were deleted."""
    attempt = observed.attempt
    current, failure = observed.learner_jobs.get(attempt), failure_of(observed, attempt)
    if observed.has_succeeded_unseen:
        return Gang(state="complete", attempt=attempt)
    if current is None:
        return _when_free(observed, attempt) if failure is None else _after_failure(observed, job, failure, {})
    if done := objects.condition_of(current, "Complete"):
        return Gang(state="complete", attempt=attempt, ended_at=objects.time_of(done.get("lastTransitionTime")))
    failed = job_failure(observed, attempt)
    has_running_container = any(map(objects.is_running, observed.learners_of(attempt)))
    if (failed or has_running_container) and (success := _success(observed, job, attempt)):
        return success
    if failure is not None and (failed or failure.reason in (SILENT, SERVERS_CRASHING)):
        return _after_failure(observed, job, failure, failed or {})
    if failure is not None and (ended := _failure_beside_others(observed, attempt)):
        return _after_failure(observed, job, failure, {"lastTransitionTime": ended.get("finishedAt")})
    return Gang(state="run", attempt=attempt)


def _success(observed: Observed, job: GVMTrainingJob, attempt: int) -> Gang | None:
    """The completed gang if all learners have succeeded, regardless of containers that the user added.

    Kubernetes waits for containers that still run, e.g. a proxy, and calls the pod failed if one of them has failed.
    """
    pods = observed.learners_of(attempt)
    done = [pod for pod in pods if objects.phase_of(pod) == "Succeeded" or objects.end_of(pod, names.LEARNER)]
    ends = [end for pod in done if (end := objects.end_of(pod, names.LEARNER))]
    if not ends or len(done) < job.spec.learner.replicas or any(end.get("exitCode") for end in ends):
        return None
    ended_at = objects.time_of(max(end.get("finishedAt") or "" for end in ends))
    return Gang(state="complete", attempt=attempt, ended_at=ended_at)


def _failure_beside_others(observed: Observed, attempt: int) -> Manifest | None:
    """How a learner failed in a pod that keeps running because of a container that the user added."""
    pods = filter(objects.is_running, observed.pods_of(names.LEARNER, attempt=attempt))
    ends = [end for pod in pods if (end := objects.end_of(pod, names.LEARNER)) is not None]
    return next((end for end in ends if end.get("exitCode")), None)


def _when_free(observed: Observed, attempt: int) -> Gang:
    """Start an attempt only when all earlier pods are gone, because two gangs must not share a run directory."""
    if remaining := _possible_writers(observed):
        return Gang(state="wait", attempt=attempt, reason="Stopping", message=stopping_message(remaining))
    return Gang(state="run", attempt=attempt)


def _possible_writers(observed: Observed) -> list[Manifest]:
    """Learners and lost allocators of any job with this name that may still write, even if they are being deleted."""
    learners = [pod for pod in observed.pods if objects.role_of(pod) == names.LEARNER and objects.is_active(pod)]
    return learners + nodes.lost_pods(observed, names.ALLOCATOR)


def _after_failure(observed: Observed, job: GVMTrainingJob, failure: LearnerFailure, condition: Manifest) -> Gang:
    attempt, remaining = failure.attempt, _possible_writers(observed)
    # They would keep the next learner on the same node.
    stopped_roles = followers(job, observed.access_modes) if failure.node else ()
    others = (pod for pod in observed.pods if objects.role_of(pod) in stopped_roles and pod not in remaining)
    remaining += [pod for pod in others if objects.is_active(pod) and objects.node_of(pod) == failure.node]
    message = f"{failure.message}; {stopping_message(remaining) if remaining else RESTARTS}"
    waiting = Gang(state="wait", attempt=attempt, reason=failure.reason, message=message, stopped_roles=stopped_roles)
    num_failures = attempt - history(observed, attempt)["disruptions"]
    is_last = not failure.disruption and num_failures >= job.spec.run_policy.backoff_limit
    if condition.get("type") == "FailureTarget":
        has_next_step = remaining or not (is_last or failure.reason in FATAL)
        return waiting if has_next_step else replace(waiting, message=failure.message)
    if failure.reason in FATAL:
        return Gang(state="failed", attempt=attempt, reason=failure.reason, message=failure.message)
    if is_last:
        last = f"{failure.message} (restarts: {num_failures}, runPolicy.backoffLimit)"
        return Gang(state="failed", attempt=attempt, reason="BackoffLimitExceeded", message=last)
    failed_at = objects.time_of(condition.get("lastTransitionTime") or failure.time) or observed.now
    # A node that rejects pods would otherwise get a new Job every few seconds, for ever.
    was_rejected = failure.disruption and failure.reason not in DISRUPTIONS
    retry_at = failed_at + backoff(attempt if was_rejected else num_failures)
    if observed.now < retry_at or remaining:
        return replace(waiting, retry_at=retry_at)
    return Gang(state="run", attempt=attempt + 1, reason=failure.reason, message=message)


def stop(job: Manifest) -> Manifest:
    """The change that lets Kubernetes end a Job as failed and stop its pods. Empty if that is done."""
    is_done = (
        objects.is_finished(job)
        or objects.condition_of(job, "FailureTarget") is not None
        or "activeDeadlineSeconds" in job["spec"]
    )
    return {} if is_done else {"spec": {"activeDeadlineSeconds": 1}}


def backoff(num_restarts: int) -> timedelta:
    """Delay before a failed gang is restarted: 10 s, doubled with each restart, at most 5 min."""
    return timedelta(seconds=min(_MAX_BACKOFF_SECONDS, _BACKOFF_SECONDS * 2 ** min(num_restarts, 10)))
