"""Failures of the learner: delays, the back-off limit, bad input, and pods that are still stopping."""

from datetime import timedelta

import pytest
from job_lives import fail_gang, start, told


def test_a_gang_that_fails_waits_and_starts_again_under_the_next_number(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    fail_gang(cluster, operator, "NCCL timed out")
    running = cluster.condition("LearnerRunning")
    assert (running["status"], running["reason"]) == ("False", "Error")
    assert "exit code 1: NCCL timed out; the learner restarts from the last checkpoint" in running["message"]
    assert cluster.names("Job") == ["a-learner-0"]
    assert cluster.status()["restarts"] == 0
    cluster.wait(9)
    assert told(operator.refresh().look()) == ["Patch Deployment a-allocator", "Create Job a-learner-1"]
    assert cluster.status()["restarts"] == 1
    operator.run(2)
    assert cluster.status()["phase"] == "Running"
    variables = cluster.get("Job", "default", "a-learner-1")["spec"]["template"]["spec"]["containers"][0]["env"]
    hosts = {each["value"] for each in variables if each["name"] == "GVM_RENDEZVOUS_HOST"}
    assert hosts == {"a-learner-1-0.a-learner.default.svc"}


def test_allocator_is_rescheduled_when_a_learner_with_a_read_write_once_volume_restarts(
    cluster, operator, make_job
) -> None:
    start(cluster, operator, make_job, storage={"accessModes": ["ReadWriteOnce"]})
    fail_gang(cluster, operator)
    cluster.wait(10)
    assert told(operator.refresh().look()) == ["Patch Deployment a-allocator", "Create Job a-learner-1"]


def test_restart_delay_doubles_until_the_backoff_limit_fails_the_job(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 3})
    waits = []
    for attempt in range(3):
        cluster.end("learner", 1)
        cluster.step()
        failed_at = cluster.now - timedelta(seconds=1)
        decision = operator.refresh().look()
        while f"Create Job a-learner-{attempt + 1}" not in told(decision):
            assert decision.requeue_at > cluster.now
            cluster.now = decision.requeue_at
            decision = operator.refresh().look()
        waits.append((cluster.now - failed_at).total_seconds())
        operator.run(2)
    assert waits == [10, 20, 40]
    fail_gang(cluster, operator, "out of luck")
    status = cluster.status()
    assert (status["phase"], status["restarts"]) == ("Failed", 3)
    failed = cluster.condition("Failed")
    assert failed["reason"] == "BackoffLimitExceeded"
    assert "out of luck (restarts: 3, runPolicy.backoffLimit)" in failed["message"]
    assert status["message"] == failed["message"]
    operator.run(2)
    assert cluster.names("Job") == [f"a-learner-{attempt}" for attempt in range(4)]
    assert len(cluster.pods("learner")) == 4, "the pods of every attempt stay"
    assert cluster.names("Deployment") == []


def test_zero_backoff_limit_ends_the_run_at_the_first_failure(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 0})
    fail_gang(cluster, operator)
    assert cluster.condition("Failed")["reason"] == "BackoffLimitExceeded"


def test_bad_input_ends_the_run_without_a_restart(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    fail_gang(cluster, operator, "InvalidInput: d.jsonl: line 7 has no answer")
    assert cluster.status()["phase"] == "Failed"
    assert cluster.condition("Failed")["reason"] == "InvalidInput"
    assert cluster.status()["message"] == "d.jsonl: line 7 has no answer"
    assert cluster.names("Job") == ["a-learner-0"]


def test_one_node_of_a_gang_that_fails_restarts_the_whole_gang(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, learner={"replicas": 3})
    first, *others = cluster.pods("learner")
    end = {"exitCode": 137, "reason": "OOMKilled", "finishedAt": "2026-03-02T12:00:04Z"}
    state = {"terminated": end}
    cluster.set_status(first, {"phase": "Failed", "containerStatuses": [{"name": "learner", "state": state}]})
    cluster.step()
    decision = operator.refresh().look()
    assert cluster.condition("LearnerRunning")["reason"] == "OOMKilled"
    assert len(others) == 2
    cluster.now = decision.requeue_at
    operator.run(3)
    assert cluster.role("learner")["summary"] == "3/3"
    assert len(cluster.active_pods("learner")) == 3


def test_a_restart_waits_for_the_last_pod_of_the_gang_before(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, learner={"replicas": 2})
    first, second = cluster.pods("learner")
    cluster.set_status(first, {"phase": "Failed"})
    cluster.step()
    cluster.wait(60)
    assert "deletionTimestamp" in second["metadata"], "on its way, and slow"
    decision = operator.refresh().look()
    assert cluster.names("Job") == ["a-learner-0"]
    assert decision.requeue_at == cluster.now + timedelta(seconds=2)
    cluster.step()
    assert told(operator.refresh().look()) == ["Create Job a-learner-1"]


def test_the_failed_job_of_a_gang_that_somebody_deleted_is_not_counted_twice(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 2})
    fail_gang(cluster, operator)
    cluster.wait(10)
    operator.run(3)
    assert cluster.status()["restarts"] == 1
    cluster.delete("Job", "default", "a-learner-0")
    operator.run(2)
    assert (cluster.status()["phase"], cluster.status()["restarts"]) == ("Running", 1)
    fail_gang(cluster, operator)
    cluster.delete("Job", "default", "a-learner-1")
    operator.run(3)
    assert (cluster.names("Job"), cluster.status()["restarts"]) == ([], 1), "the pause goes on"
    cluster.wait(20)
    operator.run(3)
    assert (cluster.names("Job"), cluster.status()["restarts"]) == (["a-learner-2"], 2)


@pytest.mark.parametrize("num_steps", [0, 2], ids=["only the pod was seen to fail", "the Job was seen to fail"])
def test_failures_count_although_their_jobs_are_deleted_at_once(cluster, operator, make_job, num_steps: int) -> None:
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 1})
    for attempt in range(2):
        cluster.end("learner", 1, message="out of luck")
        cluster.step(num_steps)
        operator.refresh().look()
        cluster.delete("Job", "default", f"a-learner-{attempt}")
        operator.run(14)
    assert "out of luck (restarts: 1, runPolicy.backoffLimit)" in cluster.condition("Failed")["message"]
    assert [line for line in cluster.log if "create Job" in line] == [f"create Job a-learner-{n}" for n in range(2)]


def test_a_running_job_of_the_gang_that_somebody_deleted_starts_again_when_its_pods_are_gone(
    cluster, operator, make_job
) -> None:
    start(cluster, operator, make_job)
    cluster.delete("Job", "default", "a-learner-0")
    decision = operator.refresh().look()
    assert told(decision) == ["Create Deployment a-rollout"], "its Job owned the servers"
    assert cluster.condition("LearnerRunning")["reason"] == "Stopping"
    assert decision.requeue_at == cluster.now + timedelta(seconds=2)
    cluster.step()
    assert told(operator.refresh().look()) == ["Patch Deployment a-allocator", "Create Job a-learner-0"]


def test_the_learner_waits_for_pods_of_an_earlier_job_of_the_same_name(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    cluster.delete("GVMTrainingJob", "default", "a")
    assert len(cluster.active_pods("learner")) == 1
    cluster.apply(make_job())
    operator.progress = None
    made = told(operator.refresh().look())
    assert "Create Deployment a-rollout" in made
    assert "Create Job a-learner-0" not in made
    cluster.step()
    assert told(operator.refresh().look()) == ["Patch Deployment a-allocator", "Create Job a-learner-0"]
