"""The Workload's condition PodsReady, by which Kueue evicts jobs that do not start or recover. Pure."""

from gvm_api import names
from gvm_api.status import TERMINAL, JobStatus
from gvm_operator.decision import conditions
from gvm_operator.decision.conditions import ConditionState, met, unmet
from gvm_operator.decision.observed import Observed, is_ready, phase_of
from gvm_operator.decision.queueing.state import WorkloadState


def transition(observed: Observed, status: JobStatus) -> ConditionState | None:
    """The new condition, if it has to change. Kueue takes a missing one to mean that the job has yet to start."""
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
