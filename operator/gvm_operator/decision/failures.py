"""Why and where an attempt of the learner ended, and whether that counts towards `backoffLimit`. Pure.

The status records a failure as soon as it is seen, because pods and Jobs may be deleted before the next attempt starts.
"""

from dataclasses import asdict, replace
from datetime import UTC, datetime, timedelta
from typing import Any

from gvm_api import env, names
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import LearnerFailure
from gvm_operator.children.placement import followers
from gvm_operator.decision import conditions, nodes, objects, reasons, server_release
from gvm_operator.decision.observed import Manifest, Observed, volume_name
from gvm_operator.decision.reasons import FATAL, NODE_NOT_READY, REMOVED, SERVERS_CRASHING, SILENT, Trouble

_DELETED, _VANISHED = "Deleted", "Vanished"
DISRUPTIONS = (REMOVED, NODE_NOT_READY, _DELETED, SERVERS_CRASHING)
"""Reasons for which a learner that ran has ended through no fault of its own."""
_MAX_FAILED_NODES = 16


def failure_of(observed: Observed, attempt: int) -> LearnerFailure | None:
    """How an attempt has failed, or is about to. None if it has not."""
    recorded = observed.status.last_failure
    recorded = recorded if recorded is not None and recorded.attempt == attempt else None
    staying = observed.pods_of(names.LEARNER, attempt=attempt)
    cause = _cause(observed, attempt)
    if cause is None:
        job = observed.learner_jobs.get(attempt)
        if recorded is None or recorded.reason not in (NODE_NOT_READY, REMOVED) or job is None:
            return recorded
        # The node is back, or the eviction was called off.
        return None if sum(map(objects.is_active, staying)) == job["spec"]["completions"] else recorded
    servers_lost_nodes = nodes.lacks_nodes_in_queue(observed) and _lacked_servers(observed, cause, staying)
    is_due_to_servers = servers_lost_nodes or _gave_up_on_new_servers(observed, staying)
    is_disruption = cause.reason in DISRUPTIONS or _never_ran(observed, attempt) or is_due_to_servers
    # A node is only declared lost after its peers have failed. Other causes get vaguer once pods are gone.
    is_better = cause.reason in (REMOVED, NODE_NOT_READY, *FATAL) or reasons.failure(staying) is not None
    is_settled = recorded and (recorded.disruption or recorded.reason == SILENT) and cause.reason not in FATAL
    if recorded is not None and (is_settled or not is_better):
        return recorded
    time = recorded.time if recorded is not None else objects.stamp(observed.now)
    # Whether the node is to blame depends on the servers, which may have recovered or failed since.
    if recorded is not None and recorded.reason == cause.reason and not (recorded.node and cause.node):
        cause = replace(cause, node=recorded.node)
    return LearnerFailure(attempt=attempt, time=time, disruption=is_disruption, **asdict(cause))


def job_failure(observed: Observed, attempt: int) -> Manifest | None:
    """The condition that says that an attempt's Job has failed. Kubernetes sets Failed after its last pod stopped."""
    job = observed.learner_jobs.get(attempt, {})
    return objects.condition_of(job, "Failed") or objects.condition_of(job, "FailureTarget")


def _cause(observed: Observed, attempt: int) -> Trouble | None:
    if attempt not in observed.learner_jobs:
        return None
    pods, staying = observed.learners_of(attempt), observed.pods_of(names.LEARNER, attempt=attempt)
    condition = job_failure(observed, attempt)
    if condition is None and not any((objects.end_of(pod, names.LEARNER) or {}).get("exitCode") for pod in staying):
        return reasons.removal(pods) or reasons.unreachable_node_trouble(pods)
    lost = reasons.unreachable_node_trouble([*pods, *nodes.lost_pods(observed, names.ALLOCATOR)])
    # Kubernetes terminates the other pods of a failed gang. A terminated pod is only the cause if no other one failed.
    if cause := reasons.fatal_trouble(pods) or reasons.removal(pods) or lost:
        return cause
    if cause := reasons.failure(staying):
        return replace(cause, node="") if _lacked_servers(observed, cause, staying) else cause
    assert condition is not None
    if condition.get("reason") == "BackoffLimitExceeded" and not staying:  # pods that fail by themselves remain
        return Trouble(reason=_DELETED, message="a learner pod was deleted")
    if condition.get("reason") == "DeadlineExceeded":  # `gang.stop` sets the only deadline
        message = "the learner failed, and the other containers of its pods were stopped"
    else:
        message = condition.get("message") or "the learner's Job failed"
    return reasons.failure(pods) or Trouble(reason="Failed", message=message)


def _lacked_servers(observed: Observed, failed: Trouble, learners: list[Manifest]) -> bool:
    """Whether a learner has failed because of its servers' pods, so that its own node is not to blame."""
    servers = [pod for pod in observed.pods_of(names.ROLLOUT) if objects.is_active(pod)]
    if not servers or failed.reason != "Error" or nodes.HARDWARE_FAULT.search(failed.message):
        return False
    if failed.node in nodes.nodes_of_crashing_servers(observed):
        return False
    are_down = not any(map(objects.is_ready, servers)) and reasons.trouble(servers) is not None
    gave_up = reasons.termination_message(learners, env.SERVER_ERROR)
    return are_down or (bool(gave_up) and not all(map(objects.is_ready, servers)))


def _gave_up_on_new_servers(observed: Observed, learners: list[Manifest]) -> bool:
    """Whether a learner that was training has stopped waiting for servers which are starting without any trouble.

    One that an upgrade has left running may wait less long than servers need. This cannot repeat without training in
    between, and the startup deadline limits the next attempt.
    """
    was_training = conditions.is_true(observed.status.conditions, conditions.LEARNER_RUNNING)
    gave_up = bool(reasons.termination_message(learners, env.SERVER_ERROR))
    servers = [pod for pod in observed.pods_of(names.ROLLOUT) if objects.is_active(pod)]
    have_worked = any(objects.is_ready(pod) or objects.has_stopped_answering(pod) for pod in servers)
    are_starting = bool(servers) and not have_worked and reasons.trouble(servers) is None
    return was_training and gave_up and are_starting


def _never_ran(observed: Observed, attempt: int) -> bool:
    failed = [pod for pod in observed.learners_of(attempt) if objects.phase_of(pod) == "Failed"]
    return bool(failed) and all(map(objects.was_rejected, failed))


def silence(observed: Observed, job: GVMTrainingJob, attempt: int) -> tuple[datetime, Trouble] | None:
    """If a learner has stopped reporting although all its pods run: since when, and the trouble to show."""
    progress, pods = observed.report_of(attempt), observed.pods_of(names.LEARNER, attempt=attempt)
    running = list(filter(objects.has_running_learner, pods))
    if progress is None or progress.silent_since is None or len(running) != job.spec.learner.replicas:
        return None
    since = datetime.fromtimestamp(progress.silent_since, UTC)
    node = objects.node_of(next((pod for pod in running if pod["metadata"]["uid"] == progress.learner_id), running[0]))
    message = f"has not reported{f' from node {node}' if node else ''} since {objects.stamp(since)}"
    return since, Trouble(reason=SILENT, message=message, node=node)


def silent_restart_at(observed: Observed, job: GVMTrainingJob) -> datetime | None:
    """When a silent learner is restarted. None while the allocator cannot say whether it still is silent."""
    seconds, silent = job.spec.run_policy.restart_after_silence_seconds, silence(observed, job, observed.attempt)
    if seconds is None or silent is None or observed.progress_error or not observed.has_ready_allocator:
        return None
    return silent[0] + timedelta(seconds=seconds)


def with_silence(observed: Observed, job: GVMTrainingJob) -> Observed:
    """The state in which a learner that has been silent for too long is recorded as failed."""
    attempt, due = observed.attempt, silent_restart_at(observed, job)
    silent = silence(observed, job, attempt)
    if silent is None or due is None or due > observed.now or failure_of(observed, attempt) is not None:
        return observed
    message = f"the learner {silent[1].message} (runPolicy.restartAfterSilenceSeconds)"
    return _with_failure(observed, replace(silent[1], message=message), is_disruption=False)


def with_vanished_learner(observed: Observed, job: GVMTrainingJob) -> Observed:
    """The state in which a learner is recorded as failed if Kubernetes removed its Job while no operator was there.

    Only the allocator knows whether it had finished. If that does not answer, the end is reported but not counted.
    """
    progress, attempt = observed.progress, observed.attempt
    recorded = observed.status.last_failure
    is_known = (recorded is not None and recorded.attempt == attempt) or (progress and progress.phase == "Succeeded")
    if is_known or not server_release.has_expired(observed, job):
        return observed
    message = (
        "the learner ended while no operator was there, and Kubernetes has removed its pods; their logs are in "
        f"{volume_name(job)}: {job.metadata.name}/logs"
    )
    is_unknown = progress is None or bool(observed.progress_error)
    return _with_failure(observed, Trouble(reason=_VANISHED, message=message), is_disruption=is_unknown)


def with_crashing_servers(observed: Observed, job: GVMTrainingJob) -> Observed:
    """The state in which a learner is recorded as disrupted if it waits for servers that crash on its own node.

    Servers that share its claim cannot leave the node without it. Each node costs one restart at most.
    """
    attempt, status = observed.attempt, observed.status
    is_training = conditions.is_true(status.conditions, conditions.LEARNER_RUNNING)
    can_move_alone = names.ROLLOUT not in followers(job, observed.access_modes)
    if is_training or can_move_alone or len(status.failed_nodes) >= _MAX_FAILED_NODES:
        return observed
    learners = filter(objects.is_active, observed.pods_of(names.LEARNER, attempt=attempt))
    faulty = ({*map(objects.node_of, learners)} & {*nodes.nodes_of_crashing_servers(observed)}) - {*status.failed_nodes}
    crash = reasons.trouble(
        [pod for pod in observed.pods_of(names.ROLLOUT) if objects.node_of(pod) in faulty and objects.is_active(pod)]
    )
    if crash is None or failure_of(observed, attempt) is not None:
        return observed
    return _with_failure(observed, replace(crash, reason=SERVERS_CRASHING, node=min(faulty)), is_disruption=True)


def _with_failure(observed: Observed, cause: Trouble, *, is_disruption: bool) -> Observed:
    time = objects.stamp(observed.now)
    failed = LearnerFailure(attempt=observed.attempt, time=time, disruption=is_disruption, **asdict(cause))
    return replace(observed, status=observed.status.model_copy(update={"last_failure": failed}))


def history(observed: Observed, attempt: int) -> dict[str, Any]:
    """The fields of the status that describe the attempts up to this one."""
    status = observed.status
    ended = [failed for number in range(status.restarts, attempt) if (failed := failure_of(observed, number))]
    earlier = [failed for failed in (status.last_failure, *ended) if failed is not None and failed.attempt < attempt]
    crashing = nodes.nodes_of_crashing_servers(observed)[:_MAX_FAILED_NODES]  # more would keep displacing each other
    server_nodes = [node for node in crashing if node not in status.failed_nodes]
    learner_nodes = [failed.node for failed in ended if failed.node]
    latest_first = dict.fromkeys(reversed([*status.failed_nodes, *server_nodes, *learner_nodes]))
    return {
        "restarts": attempt,
        "disruptions": status.disruptions + sum(failed.disruption for failed in ended),
        "failed_nodes": tuple(reversed(list(latest_first)[:_MAX_FAILED_NODES])),
        "last_failure": failure_of(observed, attempt) or (earlier[-1] if earlier else None),
    }
