"""The startup and the active deadline, with and without a pause."""

from datetime import timedelta
from typing import Any

import pytest
from job_lives import WORKING, fail_gang, start

from gvm_api.progress import Progress


def test_a_job_that_does_not_come_up_fails_at_its_startup_deadline_and_says_why(
    cluster, operator, make_job, make_pod
) -> None:
    waiting = {"reason": "ImagePullBackOff", "message": "not found"}
    cluster.stuck["rollout"] = make_pod("rollout", phase="Pending", waiting=waiting)["status"]
    start(cluster, operator, make_job, until="Starting", runPolicy={"startupDeadlineSeconds": 600})
    assert cluster.condition("RolloutReady")["reason"] == "ImagePullBackOff"
    assert operator.decision.requeue_at.isoformat() == "2026-03-02T12:10:00+00:00"
    cluster.now = operator.decision.requeue_at - timedelta(seconds=1)
    operator.refresh().look()
    assert cluster.status()["phase"] in ("Pending", "Starting")
    cluster.wait(1)
    operator.refresh().look()
    assert cluster.status()["phase"] == "Failed"
    failed = cluster.condition("Failed")
    assert failed["reason"] == "StartupDeadlineExceeded"
    assert failed["message"].startswith(
        "the job did not start training within runPolicy.startupDeadlineSeconds (600): pod a-rollout-"
    )
    assert 'image "rollout:1" cannot be pulled: not found' in failed["message"]
    operator.run(3)
    assert cluster.active_pods() == [], "it holds nothing any more"


def test_a_job_that_lacks_an_object_at_its_startup_deadline_says_which_was_refused(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, until="Pending", runPolicy={"startupDeadlineSeconds": 600})
    refused = {"type": "Created", "status": "False", "reason": "Refused", "message": "exceeded quota"}
    refused["lastTransitionTime"] = "2026-03-02T12:00:00Z"
    status = {"conditions": [*cluster.status()["conditions"], refused]}
    cluster.patch("GVMTrainingJob", "default", "a", {"status": status}, subresource="status")
    cluster.wait(600)
    operator.refresh().look()
    assert cluster.condition("Failed")["message"].endswith("(600): exceeded quota")


def test_a_run_ends_at_its_active_deadline(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"activeDeadlineSeconds": 3600})
    assert operator.decision.requeue_at.isoformat() == "2026-03-02T13:00:00+00:00"
    cluster.now = operator.decision.requeue_at
    operator.refresh().look()
    failed = cluster.condition("Failed")
    assert (failed["reason"], failed["message"]) == (
        "DeadlineExceeded",
        "the job ran longer than runPolicy.activeDeadlineSeconds (3600)",
    )
    operator.run(3)
    assert cluster.active_pods() == []


def test_a_deadline_can_be_moved_while_the_job_runs(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"activeDeadlineSeconds": 3600})
    cluster.edit("runPolicy", activeDeadlineSeconds=7200)
    operator.refresh().look()
    assert operator.decision.requeue_at.isoformat() == "2026-03-02T14:00:00+00:00"
    cluster.edit("runPolicy", activeDeadlineSeconds=None)
    operator.refresh().look()
    assert operator.decision.requeue_at is None


@pytest.mark.parametrize("phase", ["Fresh", "Pending", "Running"])
@pytest.mark.parametrize("deadline", ["startupDeadlineSeconds", "activeDeadlineSeconds"])
def test_a_pause_longer_than_a_deadline_does_not_use_it_up(
    cluster, operator, make_job, deadline: str, phase: str
) -> None:
    start(cluster, operator, make_job, until=phase, runPolicy={deadline: 600})
    cluster.suspend(True)
    operator.run(3)
    cluster.wait(86400)
    operator.refresh().look()
    assert cluster.status()["phase"] == "Suspended"
    cluster.suspend(False)
    resumed = cluster.now
    operator.refresh().look()
    assert cluster.status()["phase"] == "Pending"
    assert operator.decision.requeue_at == resumed + timedelta(seconds=600), "it runs anew from here"
    operator.run(4)
    operator.progress = WORKING
    operator.run(1)
    assert cluster.status()["phase"] == "Running"


def test_startup_deadline_counts_from_the_learner_failure_and_excludes_the_backoff(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"startupDeadlineSeconds": 600})
    cluster.wait(10_000)
    operator.refresh().look()
    assert operator.decision.requeue_at is None, "it runs"
    fail_gang(cluster, operator)
    stopped = cluster.now
    cluster.wait(10)
    operator.progress = Progress(phase="Starting")
    operator.run(2)
    assert cluster.status()["restarts"] == 1
    assert operator.decision.requeue_at == stopped + timedelta(seconds=10 + 600)


@pytest.mark.parametrize("how", ["restarted", "resumed"])
def test_restarted_gang_has_a_startup_deadline_until_it_reports_progress_itself(
    cluster, operator, make_job, how: str
) -> None:
    start(cluster, operator, make_job, runPolicy={"startupDeadlineSeconds": 600})
    (pod,) = cluster.pods("learner")
    operator.progress = stale = WORKING.model_copy(update={"learner_id": pod["metadata"]["uid"]})
    operator.run(1)
    assert cluster.status()["phase"] == "Running"
    if how == "restarted":
        fail_gang(cluster, operator)
        cluster.wait(10)
    else:
        cluster.suspend(True)
        operator.run(3)
        cluster.suspend(False)
    operator.run(4)
    assert cluster.role("rollout")["summary"] == "1/1"
    assert cluster.role("learner")["summary"] == "1/1"
    assert (cluster.status()["phase"], cluster.status()["progress"]["iteration"]) == ("Starting", 3)
    assert operator.decision.requeue_at is not None, "its start has a deadline"
    (newest,) = cluster.active_pods("learner")
    operator.progress = stale.model_copy(update={"learner_id": newest["metadata"]["uid"]})
    operator.run(1)
    assert cluster.status()["phase"] == "Running"
    operator.progress = stale
    cluster.end("learner", 0)
    cluster.step()
    assert operator.refresh().look().status.phase == "Running", "and ends by its own"


def test_pods_of_an_earlier_job_of_the_same_name_are_not_in_the_status(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    cluster.end("rollout", 1, message="of the job before")
    (old,) = cluster.pods("rollout")
    cluster.delete("GVMTrainingJob", "default", "a")
    cluster.objects["Pod", "default", old["metadata"]["name"]] = old  # as long as its node has not answered
    operator.progress = None
    cluster.apply(make_job())
    operator.refresh().look()
    assert cluster.role("rollout") == {"name": "rollout", "desired": 1, "ready": 0, "failed": 0, "summary": "0/1"}
    assert cluster.condition("RolloutReady")["reason"] == "Starting"


@pytest.mark.parametrize("is_restart", [False, True])
def test_an_operator_that_was_away_beyond_the_startup_deadline_finds_its_jobs_training(
    cluster, operator, make_operator, make_job, is_restart: bool
) -> None:
    start(cluster, operator, make_job, until="Running" if is_restart else "Pending")
    if is_restart:
        fail_gang(cluster, operator)
        cluster.wait(15)
        operator.refresh().look()
    assert cluster.status()["phase"] != "Running"
    cluster.step(3)
    cluster.wait(86400)
    (pod,) = cluster.active_pods("learner")
    successor = make_operator(cluster)
    successor.progress = WORKING.model_copy(update={"learner_id": pod["metadata"]["uid"]})
    successor.refresh().look()
    assert cluster.status()["phase"] == "Running"


def test_restart_backoff_does_not_count_towards_the_startup_deadline(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"startupDeadlineSeconds": 60, "backoffLimit": 5})
    for attempt in range(1, 5):  # the last pause takes 80 s
        fail_gang(cluster, operator)
        while f"a-learner-{attempt}" not in cluster.names("Job"):
            assert cluster.status()["phase"] != "Failed", cluster.status()["message"]
            cluster.wait(5)
            operator.refresh().look()
        operator.run(3)
        assert cluster.status()["phase"] == "Running"


def test_an_operator_that_was_away_during_the_pause_before_a_restart_restarts(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    fail_gang(cluster, operator)
    cluster.wait(86400)
    operator.run(3)
    assert cluster.names("Job") == ["a-learner-0", "a-learner-1"]
    assert cluster.status()["phase"] == "Running"


def test_status_shows_why_the_learner_is_unschedulable_rather_than_the_allocator(cluster, operator, make_job) -> None:
    def unscheduled(message: str) -> dict[str, Any]:
        condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message}
        return {"phase": "Pending", "conditions": [condition]}

    cluster.stuck = {
        "allocator": unscheduled("3 node(s) didn't match pod affinity rules"),
        "learner": unscheduled("3 Insufficient nvidia.com/gpu"),
    }
    cluster.apply(make_job(storage={"accessModes": ["ReadWriteOnce"]}))
    operator.run(3)
    assert "Insufficient nvidia.com/gpu" in cluster.status()["message"]
    assert "waiting for the learner's node" in cluster.condition("AllocatorReady")["message"]


def test_progress_renews_the_startup_deadline_and_the_same_report_does_not(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, until="Pending", runPolicy={"startupDeadlineSeconds": 100})
    for fraction in (0.0, 0.001, 0.5, 0.9):
        operator.progress = Progress(phase="Starting", stage="restore", stage_fraction=fraction)
        operator.run(3)
        cluster.wait(90)
    operator.refresh().look()
    assert (cluster.status()["phase"], cluster.status()["startup"]["stage"]) == ("Starting", "restore: 90.00 %")
    cluster.wait(10)
    operator.refresh().look()
    assert cluster.condition("Failed")["reason"] == "StartupDeadlineExceeded"
