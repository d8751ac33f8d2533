"""The learner's attempts: which one is current, and what to do about it. Pure.

Every attempt is a separate Kubernetes Job with its number in the name. The number of restarts can thus be read from the
cluster, no restart happens twice, and the pods of a failed attempt stay for inspection.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal

from gvm_api import env, names
from gvm_api.spec import GVMTrainingJob
from gvm_operator.decision import conditions
from gvm_operator.decision.observed import (
    Manifest,
    Observed,
    condition_of,
    end_of,
    is_active,
    is_finished,
    is_running,
    phase_of,
    role_of,
    time_of,
    was_rejected,
)
from gvm_operator.decision.reasons import REMOVED, RESTARTS, Trouble, failure, removal, stopping, termination_message

_DELETED = "Deleted"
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


def gang(observed: Observed, job: GVMTrainingJob) -> Gang:
    """Read the gang's state from its Jobs. `status.restarts` also counts attempts whose Jobs were deleted."""
    jobs = observed.learner_jobs
    attempt = max([observed.status.restarts, *jobs])
    current = jobs.get(attempt)
    if current is None:
        return _when_free(observed, attempt)
    if done := condition_of(current, "Complete"):
        return Gang(state="complete", attempt=attempt, ended_at=time_of(done.get("lastTransitionTime")))
    # Newer versions of Kubernetes set Failed only after the last pod has stopped.
    failed = condition_of(current, "Failed") or condition_of(current, "FailureTarget")
    beside = any(map(is_running, observed.learners_of(attempt)))
    if (failed or beside) and (success := _success(observed, job, attempt)):
        return success
    if failed:
        return _after_failure(observed, job, attempt, failed)
    if ended := _failure_beside_others(observed, attempt):
        return _after_failure(observed, job, attempt, {"lastTransitionTime": ended.get("finishedAt")})
    return Gang(state="run", attempt=attempt)


def _success(observed: Observed, job: GVMTrainingJob, attempt: int) -> Gang | None:
    """The end of learners that all succeeded, whatever other containers do that the user added to their pods.

    Kubernetes waits for those that still run, e.g. a proxy, and calls the pod failed if one of them has failed.
    """
    pods = observed.learners_of(attempt)
    done = [pod for pod in pods if phase_of(pod) == "Succeeded" or end_of(pod, names.LEARNER)]
    ends = [end for pod in done if (end := end_of(pod, names.LEARNER))]
    if not ends or len(done) < job.spec.learner.replicas or any(end.get("exitCode") for end in ends):
        return None
    return Gang(state="complete", attempt=attempt, ended_at=time_of(max(end.get("finishedAt") or "" for end in ends)))


def _failure_beside_others(observed: Observed, attempt: int) -> Manifest | None:
    """How a learner failed in a pod that goes on, because a container that the user added still runs."""
    pods = filter(is_running, observed.pods_of(names.LEARNER, attempt=attempt))
    ends = [end for pod in pods if (end := end_of(pod, names.LEARNER)) is not None]
    return next((end for end in ends if end.get("exitCode")), None)


def _when_free(observed: Observed, attempt: int) -> Gang:
    """An attempt only starts when all pods of others are gone, because two gangs must not share a run directory."""
    if left := _left(observed):
        return Gang(state="wait", attempt=attempt, reason="Stopping", message=stopping(left))
    return Gang(state="run", attempt=attempt)


def _left(observed: Observed) -> list[Manifest]:
    """Learners of any job with this name that may still write, including pods that are being deleted."""
    return [pod for pod in observed.pods if role_of(pod) == names.LEARNER and is_active(pod)]


def _after_failure(observed: Observed, job: GVMTrainingJob, attempt: int, condition: Manifest) -> Gang:
    why, left = _cause(observed, attempt, condition), _left(observed)
    message = f"{why.message}; {stopping(left) if left else RESTARTS}"
    if condition.get("type") == "FailureTarget":
        return Gang(state="wait", attempt=attempt, reason=why.reason, message=message)
    for prefix in (env.INVALID_INPUT, env.STORAGE_UNUSABLE):  # a restart cannot help
        if (told := termination_message(observed.learners_of(attempt), prefix)) is not None:
            return Gang(state="failed", attempt=attempt, reason=prefix.partition(":")[0], message=told)
    num_failures = attempt - disruptions(observed, attempt)
    if not _is_disrupted(observed, attempt, condition) and num_failures >= job.spec.run_policy.backoff_limit:
        last = f"{why.message} (restarts: {num_failures}, runPolicy.backoffLimit)"
        return Gang(state="failed", attempt=attempt, reason="BackoffLimitExceeded", message=last)
    failed_at = time_of(condition.get("lastTransitionTime")) or observed.now
    # A node that rejects pods would otherwise get a new Job every few seconds, for ever.
    retry_at = failed_at + backoff(attempt if _never_ran(observed, attempt) else num_failures)
    if observed.now < retry_at or left:
        return Gang(state="wait", attempt=attempt, reason=why.reason, message=message, retry_at=retry_at)
    return Gang(state="run", attempt=attempt + 1, reason=why.reason, message=message)


def disruptions(observed: Observed, attempt: int) -> int:
    """How many of the attempts before this one ended through no fault of the learner."""
    status, jobs = observed.status, observed.learner_jobs
    ends = {each: condition_of(jobs[each], "Failed") for each in range(status.restarts, attempt) if each in jobs}
    return status.disruptions + sum(_is_disrupted(observed, each, end) for each, end in ends.items() if end)


def _is_disrupted(observed: Observed, attempt: int, condition: Manifest) -> bool:
    return _cause(observed, attempt, condition).reason in (REMOVED, _DELETED) or _never_ran(observed, attempt)


def _never_ran(observed: Observed, attempt: int) -> bool:
    failed = [pod for pod in observed.learners_of(attempt) if phase_of(pod) == "Failed"]
    return bool(failed) and all(map(was_rejected, failed))


def _cause(observed: Observed, attempt: int, condition: Manifest) -> Trouble:
    """Why a gang failed."""
    pods, staying = observed.learners_of(attempt), observed.pods_of(names.LEARNER, attempt=attempt)
    # Kubernetes terminates the other pods of a failed gang. A terminated pod is only the cause if no other one failed.
    if found := removal(pods) or _reported(observed) or failure(staying):
        return found
    if condition.get("reason") == "BackoffLimitExceeded" and not staying:  # those that fail by themselves stay
        return Trouble(reason=_DELETED, message="a learner pod was deleted")
    if condition.get("reason") == "DeadlineExceeded":  # `stop` sets the only deadline
        message = "the learner failed, and the other containers of its pods were stopped"
    else:
        message = condition.get("message") or "the learner's Job failed"
    return failure(pods) or Trouble(reason="Failed", message=message)


def _reported(observed: Observed) -> Trouble | None:
    """The reason in the status, if Kubernetes has removed a pod from its node: it is gone before the others."""
    said = conditions.find(observed.status.conditions, conditions.LEARNER_RUNNING)
    if said is None or said.reason != REMOVED:
        return None
    return Trouble(reason=said.reason, message=said.message.rpartition("; ")[0])


def stop(job: Manifest) -> Manifest:
    """The change that lets Kubernetes end a Job as failed and stop its pods. Empty if that is done."""
    is_done = (
        is_finished(job) or condition_of(job, "FailureTarget") is not None or "activeDeadlineSeconds" in job["spec"]
    )
    return {} if is_done else {"spec": {"activeDeadlineSeconds": 1}}


def backoff(num_restarts: int) -> timedelta:
    """Delay before a failed gang is restarted: 10 s, doubled with each restart, at most 5 min."""
    return timedelta(seconds=min(_MAX_BACKOFF_SECONDS, _BACKOFF_SECONDS * 2 ** min(num_restarts, 10)))
