"""The phases of a successful run, and how it waits for the learner at its end."""

import copy
from datetime import timedelta
from typing import Any

import pytest
from job_lives import DONE, WORKING, start

from gvm_api.progress import Progress, Waiting


def test_a_run_goes_through_its_phases_to_success_and_frees_its_servers(cluster, operator, make_job) -> None:
    cluster.apply(make_job(rollout={"replicas": 2}))
    phases = []

    def look() -> None:
        operator.refresh().look()
        if phases[-1:] != [cluster.status()["phase"]]:
            phases.append(cluster.status()["phase"])

    look()
    operator.progress = Progress(phase="Starting", message="loading the policy")
    for _ in range(4):
        cluster.step()
        look()
    assert cluster.status()["message"] == "loading the policy"
    assert cluster.role("rollout")["summary"] == "2/2"
    operator.progress = WORKING
    look()
    assert (cluster.status()["progress"]["iteration"], cluster.status()["progress"]["accuracy"]) == (3, 0.5)
    cluster.end("learner")
    operator.progress = DONE
    for _ in range(4):
        cluster.step()
        look()
    assert phases == ["Pending", "Starting", "Running", "Succeeded"]
    status = cluster.status()
    assert tuple(status["progress"][each] for each in ("iteration", "step", "accuracy")) == (20, 80, 0.9)
    assert status["completionTime"] == "2026-03-02T12:00:05Z"
    assert cluster.condition("Complete")["status"] == "True"
    assert cluster.condition("LearnerRunning") | {"reason": "Finished", "status": "False"} == cluster.condition(
        "LearnerRunning"
    )
    assert cluster.names("Deployment") == []
    assert cluster.active_pods() == []
    assert cluster.names("Job") == ["a-learner-0"], "for whoever wants to look"
    assert operator.refresh().look().actions == ()
    assert operator.decision.requeue_at is None


def test_wait_for_a_lost_server_is_reported_once_and_cleared_on_recovery(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    waiting = Waiting(who="sampling", target="http://10.0.0.7:8000", cause="timed out", since=cluster.now.timestamp())
    statuses = []
    for progress in (WORKING.model_copy(update={"waiting": waiting}), WORKING):
        operator.progress = progress
        for _ in range(3):
            cluster.wait(10)
            operator.refresh().look()
            statuses.append(copy.deepcopy(cluster.status()))
        ready = cluster.condition("RolloutReady")
        if progress.waiting:
            message = "sampling has been waiting for http://10.0.0.7:8000 since 2026-03-02T12:00:04Z: timed out"
            assert (ready["status"], ready["reason"], ready["message"]) == ("False", "ServersUnreachable", message)
    assert (ready["status"], ready["reason"]) == ("True", "Ready")
    assert {status["phase"] for status in statuses} == {"Running"}
    assert statuses[0] == statuses[2] != statuses[3] == statuses[5], "written where it begins and where it ends"


def test_completion_waits_up_to_30_seconds_for_the_final_report(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    cluster.end("learner")
    cluster.step()
    ended = cluster.now
    decision = operator.refresh().look()
    assert decision.status.phase == "Running"
    assert cluster.names("Deployment") == ["a-allocator", "a-rollout"]
    assert decision.requeue_at == ended + timedelta(seconds=2)
    cluster.wait(28)
    assert operator.refresh().look().status.phase == "Running"
    cluster.wait(2)
    operator.refresh().look()
    assert (cluster.status()["phase"], cluster.status()["progress"].get("accuracy")) == ("Succeeded", None)


def test_a_run_whose_learner_is_done_is_running_until_it_has_succeeded(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    operator.progress = DONE
    operator.refresh().look()
    assert cluster.status()["phase"] == "Running", "the learner said its last word, and its pod is still there"
    operator.progress = WORKING
    cluster.end("learner")
    cluster.step()
    operator.refresh().look()
    assert cluster.status()["phase"] == "Running", "the pod is gone, and the last word is still to be read"


@pytest.mark.parametrize("exit_code", [0, 1])
def test_a_learner_runs_on_when_another_container_of_its_pod_has_ended(
    cluster, operator, make_job, exit_code: int
) -> None:
    start(cluster, operator, make_job)
    ended = {"name": "warm-up", "state": {"terminated": {"exitCode": exit_code, "reason": "Ended"}}}
    cluster.stuck["learner"] = {
        "phase": "Running",
        "conditions": [{"type": "Ready", "status": "False", "reason": "ContainersNotReady"}],
        "containerStatuses": [{"name": "learner", "state": {"running": {}}}, ended],
    }
    cluster.wait(86400)
    operator.run(3)
    assert cluster.status()["phase"] == "Running"
    assert cluster.condition("LearnerRunning")["message"] == "iteration 3 of 20"


def beside_a_proxy(exit_code: int) -> dict[str, Any]:
    """The status of a learner's pod in which the learner has ended and a proxy has not."""
    end = {"exitCode": exit_code, "reason": "Ended", "finishedAt": "2026-03-02T12:00:09Z", "message": "out of memory"}
    return {
        "phase": "Running",
        "conditions": [{"type": "Ready", "status": "False", "reason": "ContainersNotReady"}],
        "containerStatuses": [
            {"name": "learner", "state": {"terminated": end}},
            {"name": "istio-proxy", "state": {"running": {}}},
        ],
    }


def test_a_run_succeeds_although_another_container_of_the_learner_s_pod_runs_on(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, learner={"replicas": 2})
    operator.progress = DONE
    first, second = cluster.active_pods("learner")
    cluster.set_status(first, beside_a_proxy(0))
    operator.refresh().look()
    assert cluster.status()["phase"] == "Running", "the other node still trains"
    cluster.set_status(second, beside_a_proxy(0))
    operator.refresh().look()
    assert cluster.status()["phase"] == "Succeeded"
    operator.run(2)
    assert cluster.active_pods() == [], "the proxy is stopped"


def test_learner_without_a_finish_time_succeeds_without_waiting_for_results(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    status = beside_a_proxy(0)
    status["containerStatuses"][0]["state"]["terminated"]["finishedAt"] = None
    cluster.set_status(cluster.active_pods("learner")[0], status)
    operator.refresh().look()
    assert cluster.status()["phase"] == "Succeeded"


def test_a_learner_that_fails_beside_a_container_that_runs_on_is_restarted(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    cluster.stuck["learner"] = beside_a_proxy(1)
    cluster.step()
    operator.refresh().look()
    assert "exit code 1: out of memory" in cluster.condition("LearnerRunning")["message"]
    assert cluster.log[-1] == "patch Job a-learner-0"
    del cluster.stuck["learner"]
    cluster.step(3)
    cluster.wait(10)
    operator.run(3)
    assert cluster.names("Job") == ["a-learner-0", "a-learner-1"]
    assert cluster.status()["restarts"] == 1
    assert [pod["metadata"]["labels"]["gvm.rlhflow.dev/attempt"] for pod in cluster.active_pods("learner")] == ["1"]


def test_bad_input_ends_the_run_also_beside_a_container_that_runs_on(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    status = beside_a_proxy(1)
    status["containerStatuses"][0]["state"]["terminated"]["message"] = "InvalidInput: spec.dataset.path: no such file"
    cluster.stuck["learner"] = status
    cluster.step()
    operator.run(2)
    assert cluster.status()["phase"] == "Failed"
    assert cluster.status()["message"] == "spec.dataset.path: no such file"
    assert cluster.active_pods() == []
