"""The state of the learner's gang, derived from its Jobs.

no Job           starts attempt status.restarts · waits while pods of any gang are left
running          keeps its attempt, whatever older Jobs say
Complete         the end, and when it came
FailureTarget    waits until the pods have stopped
Failed           waits, then the next attempt · the limit · InvalidInput and StorageUnusable · the reason that is told
"""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from gvm_api.load import validate_job
from gvm_api.status import JobStatus, LearnerFailure
from gvm_operator.decision.gang import Gang, backoff, gang
from gvm_operator.decision.observed import Observed

NOW = datetime(2026, 3, 2, 12, 0, tzinfo=UTC)
KILLED = {"exitCode": 137, "reason": "OOMKilled"}


def learner_job(attempt: int, condition: str = "", at: datetime = NOW) -> dict[str, Any]:
    status = {"type": condition, "status": "True", "reason": "BackoffLimitExceeded", "message": "of Kubernetes"}
    status["lastTransitionTime"] = at.isoformat().replace("+00:00", "Z")
    labels = {"gvm.rlhflow.dev/attempt": str(attempt)}
    return {
        "kind": "Job",
        "metadata": {"name": f"a-learner-{attempt}", "labels": labels},
        "status": {"conditions": [status] if condition else []},
    }


def read(
    make_job: Any, *jobs: Any, pods: tuple[Any, ...] = (), status: JobStatus | None = None, limit: int = 3
) -> Gang:
    job = make_job(runPolicy={"backoffLimit": limit})
    observed = Observed(job=job, children=jobs, pods=pods, status=status or JobStatus(), now=NOW)
    return gang(observed, validate_job(job))


@pytest.mark.parametrize("restarts", [0, 2])
def test_recorded_attempt_starts_if_no_learner_job_exists(make_job, restarts: int) -> None:
    assert read(make_job, status=JobStatus(restarts=restarts)) == Gang(state="run", attempt=restarts)


def test_a_gang_starts_when_the_last_pod_of_another_is_gone(make_job, make_pod) -> None:
    still = read(make_job, pods=(make_pod(attempt=5),))
    assert (still.state, still.reason, still.retry_at) == ("wait", "Stopping", None)
    assert read(make_job, pods=(make_pod(phase="Failed"), make_pod(phase="Succeeded"))).state == "run"
    assert read(make_job, pods=(make_pod("rollout"),)).state == "run", "servers are no gang"


def test_the_highest_attempt_is_the_one_that_counts(make_job) -> None:
    assert read(make_job, learner_job(0, "Failed"), learner_job(1)) == Gang(state="run", attempt=1)
    assert read(make_job, learner_job(2), learner_job(0, "Failed"), status=JobStatus(restarts=1)).attempt == 2
    assert read(make_job, learner_job(0, "Complete"), status=JobStatus(restarts=1)) == Gang(state="run", attempt=1)


def test_complete_job_reports_its_end_time(make_job) -> None:
    ended = NOW - timedelta(seconds=5)
    assert read(make_job, learner_job(1, "Complete", ended)) == Gang(state="complete", attempt=1, ended_at=ended)


def test_false_condition_is_ignored(make_job) -> None:
    job = learner_job(0, "Failed")
    job["status"]["conditions"][0]["status"] = "False"
    assert read(make_job, job).state == "run"


@pytest.mark.parametrize(("seconds", "state", "attempt"), [(0, "wait", 1), (19, "wait", 1), (20, "run", 2)])
def test_a_gang_that_failed_the_second_time_waits_20_seconds(make_job, seconds: int, state: str, attempt: int) -> None:
    failed = learner_job(1, "Failed", NOW - timedelta(seconds=seconds))
    learner_gang = read(make_job, failed)
    assert (learner_gang.state, learner_gang.attempt) == (state, attempt)
    assert learner_gang.message == "a learner pod was deleted; the learner restarts from the last checkpoint"


def test_a_gang_whose_pods_are_still_stopping_is_not_replaced_yet(make_job, make_pod) -> None:
    failed = learner_job(0, "Failed", NOW - timedelta(hours=1))
    assert read(make_job, failed, pods=(make_pod(attempt=0),)).state == "wait"
    assert read(make_job, failed, pods=(make_pod(attempt=0, phase="Failed"),)).state == "run"


@pytest.mark.parametrize(
    ("attempt", "message", "restarts"),
    [(0, "no memory", True), (3, "no memory", False), (0, "InvalidInput: no", False)],
)
def test_a_restart_is_only_announced_if_it_follows(make_job, make_pod, attempt, message, restarts) -> None:
    pod = make_pod(attempt=attempt, phase="Failed", terminated={"exitCode": 1, "reason": "Error", "message": message})
    failing, failed = (read(make_job, learner_job(attempt, kind), pods=(pod,)) for kind in ("FailureTarget", "Failed"))
    assert ("the learner restarts" in failing.message) == (failed.state != "failed") == restarts


def test_failure_reason_comes_from_the_pod_if_there_is_one(make_job, make_pod) -> None:
    learner_gang = read(make_job, learner_job(0, "Failed"), pods=(make_pod(phase="Failed", terminated=KILLED),))
    assert (learner_gang.reason, learner_gang.message) == (
        "OOMKilled",
        "pod a-learner-x: OOMKilled, exit code 137; the learner restarts from the last checkpoint",
    )
    nothing_left = read(make_job, learner_job(0, "Failed"))
    assert (nothing_left.reason, nothing_left.message.split(";")[0]) == ("Deleted", "a learner pod was deleted")


def test_deleted_pod_is_the_failure_reason_only_if_no_other_pod_failed(make_job, make_pod) -> None:
    failed = learner_job(0, "Failed")
    told = make_pod(name="0", phase="Failed", terminated={"exitCode": 143, "finishedAt": "2026-03-02T11:00:00Z"})
    told["metadata"]["deletionTimestamp"] = "2026-03-02T11:00:00Z"
    alone = read(make_job, failed, pods=(told,))
    assert alone.message.startswith("a learner pod was deleted; ")
    beside = read(make_job, failed, pods=(told, make_pod(name="1", phase="Failed", terminated=KILLED)))
    assert (beside.reason, beside.message.split(";")[0]) == ("OOMKilled", "pod 1: OOMKilled, exit code 137")


def evicted(make_pod: Any, **status: Any) -> Any:
    """A learner that Kubernetes removes from node n1, which is drained."""
    target = {"type": "DisruptionTarget", "status": "True", "message": "Eviction API: evicting"}
    pod = make_pod(name="0", conditions=[target], **status)
    pod["metadata"]["deletionTimestamp"] = "2026-03-02T11:00:00Z"
    return pod | {"spec": {"nodeName": "n1"}}


def test_a_pod_that_was_removed_from_its_node_is_the_reason_even_if_others_failed_then(make_job, make_pod) -> None:
    pods = (make_pod(name="1", phase="Failed", terminated=KILLED), evicted(make_pod, phase="Failed"))
    learner_gang = read(make_job, learner_job(0, "Failed"), pods=pods)
    assert learner_gang.reason == "DisruptionTarget"
    assert learner_gang.message.startswith("pod 0: removed from node n1: Eviction API: evicting; the learner restarts")
    recorded = LearnerFailure(
        attempt=0,
        time="2026-01-01T00:00:00Z",
        reason="DisruptionTarget",
        message="pod 0: removed from node n1: Eviction API: evicting",
        disruption=True,
    )
    gone = read(make_job, learner_job(0, "Failed"), pods=pods[:1], status=JobStatus(last_failure=recorded))
    assert gone == learner_gang, "the pod is gone, and its reason stays"


def test_stopping_gang_waits_and_names_its_node(make_job, make_pod) -> None:
    stopping = read(make_job, learner_job(0, "FailureTarget"), pods=(evicted(make_pod),), limit=0)
    assert stopping.state == "wait"
    assert stopping.message == "pod 0: removed from node n1: Eviction API: evicting; 1 pod is stopping on node n1"


def test_a_failed_gang_waits_for_learners_of_an_earlier_job_too(make_job, make_pod) -> None:
    failed = learner_job(0, "Failed", NOW - timedelta(hours=1))
    old = make_pod(name="old", attempt=7)
    old["metadata"]["labels"]["gvm.rlhflow.dev/job-uid"] = "uid-of-the-old-job"
    assert read(make_job, failed, pods=(old,)).state == "wait"


@pytest.mark.parametrize(("attempt", "limit", "state"), [(0, 0, "failed"), (1, 2, "wait"), (2, 2, "failed")])
def test_the_limit_is_the_number_of_restarts(make_job, make_pod, attempt: int, limit: int, state: str) -> None:
    pods = (make_pod(phase="Failed", attempt=attempt, terminated=KILLED),)
    learner_gang = read(make_job, learner_job(attempt, "Failed"), pods=pods, limit=limit)
    assert learner_gang.state == state
    if state == "failed":
        assert learner_gang.reason == "BackoffLimitExceeded"
        assert (
            learner_gang.message
            == f"pod a-learner-x: OOMKilled, exit code 137 (restarts: {attempt}, runPolicy.backoffLimit)"
        )


def test_a_learner_that_was_drained_or_deleted_does_not_end_the_job_at_the_limit(make_job, make_pod) -> None:
    drained = read(make_job, learner_job(2, "Failed"), pods=(evicted(make_pod, phase="Failed", attempt=2),), limit=2)
    assert (drained.state, drained.reason) == ("wait", "DisruptionTarget")
    assert read(make_job, learner_job(2, "Failed"), limit=2).state == "wait"


@pytest.mark.parametrize("reason", ["InvalidInput", "StorageUnusable"])
def test_permanent_error_fails_at_once_but_only_for_the_current_attempt(make_job, make_pod, reason: str) -> None:
    bad = {"exitCode": 2, "reason": "Error", "message": f"{reason}: d.jsonl is empty"}
    pods = (make_pod(phase="Failed", terminated=KILLED), make_pod(name="b", phase="Failed", terminated=bad))
    learner_gang = read(make_job, learner_job(0, "Failed"), pods=pods)
    assert (learner_gang.state, learner_gang.reason, learner_gang.message) == ("failed", reason, "d.jsonl is empty")
    assert read(make_job, learner_job(1, "Failed"), pods=pods).state == "wait"


def test_the_wait_doubles_from_10_seconds_up_to_5_minutes() -> None:
    assert [backoff(n).total_seconds() for n in range(7)] == [10, 20, 40, 80, 160, 300, 300]
    assert backoff(10_000).total_seconds() == 300


def test_learners_that_succeeded_are_done_although_another_container_of_their_pod_failed(make_job, make_pod) -> None:
    shipper = {"name": "log-shipper", "state": {"terminated": KILLED}}

    def ended(exit_code: int) -> Any:
        pod = make_pod(phase="Failed", terminated={"exitCode": exit_code, "finishedAt": "2026-03-02T11:00:00Z"})
        pod["status"]["containerStatuses"].append(shipper)
        return pod

    learner_gang = read(make_job, learner_job(0, "Failed"), pods=(ended(0),))
    assert (learner_gang.state, learner_gang.ended_at) == ("complete", NOW - timedelta(hours=1))
    assert read(make_job, learner_job(0, "Failed"), pods=(ended(1),)).state == "wait"


def test_a_pod_that_its_node_rejected_does_not_use_up_the_restarts(make_job, make_pod) -> None:
    pod = make_pod(phase="Failed", attempt=2)
    pod["status"] = {"phase": "Failed", "reason": "UnexpectedAdmissionError", "message": "no healthy devices present"}
    learner_gang = read(make_job, learner_job(2, "Failed"), pods=(pod,), limit=2)
    assert (learner_gang.state, learner_gang.reason) == ("wait", "UnexpectedAdmissionError")
    pod["status"]["initContainerStatuses"] = [{"name": "prepare", "state": {"terminated": {"exitCode": 1}}}]
    assert read(make_job, learner_job(2, "Failed"), pods=(pod,), limit=2).state == "failed"
