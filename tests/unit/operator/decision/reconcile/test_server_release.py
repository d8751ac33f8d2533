"""Servers go with a run that ends while no operator is there, and an operator that is there loses nothing by that."""

import pytest
from job_lives import DONE, WORKING, fail_gang, start


def test_servers_go_after_a_success_that_no_operator_sees(cluster, operator, make_operator, make_job):
    start(cluster, operator, make_job)
    cluster.step(100)
    (learner,), (_,) = cluster.active_pods("learner"), cluster.active_pods("rollout")
    cluster.end("learner")
    cluster.step(40)
    assert cluster.pods("rollout") == []
    new = make_operator(cluster)
    new.progress = DONE.model_copy(update={"learner_id": learner["metadata"]["uid"]})
    new.run(3)
    assert (cluster.status()["phase"], cluster.status()["progress"]["accuracy"]) == ("Succeeded", 0.9)
    assert (cluster.log.count("create Job a-learner-0"), cluster.active_pods()) == (1, [])


def test_servers_go_after_a_failure_that_no_operator_sees_and_return_with_one(cluster, operator, make_job):
    start(cluster, operator, make_job)
    cluster.end("learner", 1)
    cluster.step(40)
    assert cluster.pods("rollout") == []
    operator.run(15)
    status = cluster.status()
    assert (status["phase"], len(cluster.active_pods())) == ("Running", 3)
    assert (status["restarts"], status["disruptions"], status["lastFailure"]["reason"]) == (1, 0, "Vanished")
    (warning,) = (event for event in cluster.events if event["reason"] == "Vanished")
    assert (warning["type"], "a/logs" in warning["message"]) == ("Warning", True)


@pytest.mark.parametrize("until", ["Starting", "Running"])
@pytest.mark.parametrize("is_job_gone", [True, False])
def test_a_failure_that_no_operator_sees_counts_towards_the_limit(cluster, operator, make_job, until, is_job_gone):
    start(cluster, operator, make_job, until=until, runPolicy={"backoffLimit": 0})
    cluster.end("learner", 1)
    cluster.step()
    failed = cluster.get("Job", "default", "a-learner-0")
    cluster.step(40)
    if not is_job_gone:  # Kubernetes deletes its pods and servers first
        failed["metadata"]["deletionTimestamp"] = failed["metadata"]["creationTimestamp"]
        cluster.objects["Job", "default", "a-learner-0"] = failed
    operator.progress = WORKING
    operator.run(1)
    assert (cluster.status()["phase"], cluster.condition("Failed")["reason"]) == ("Failed", "BackoffLimitExceeded")


def test_an_end_that_may_have_been_a_success_is_reported_but_not_counted(cluster, operator, make_job):
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 0})
    cluster.end("learner")
    cluster.step(40)
    operator.progress = None
    operator.run(15)
    assert [cluster.status()[key] for key in ("phase", "restarts", "disruptions")] == ["Running", 1, 1]


@pytest.mark.parametrize("by", ["the user", "a pause"])
def test_a_job_that_the_operator_sees_going_has_not_failed(cluster, operator, make_job, by):
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 0})
    if by == "the user":
        cluster.delete("Job", "default", "a-learner-0")
    cluster.suspend(by == "a pause")
    operator.refresh().look()
    cluster.suspend(False)
    cluster.step(40)
    operator.run(5)
    assert (cluster.status()["phase"], cluster.status()["restarts"]) == ("Running", 0)


def test_the_report_of_an_earlier_run_ends_no_job_that_has_not_trained(cluster, operator, make_job):
    operator.progress = DONE.model_copy(update={"learner_id": "earlier"})
    start(cluster, operator, make_job, until="Starting")
    cluster.end("learner", 1)
    cluster.step(40)
    operator.run(5)
    assert (cluster.status()["phase"], len(cluster.active_pods("learner"))) == ("Starting", 1)


def test_an_operator_keeps_the_servers_and_the_failed_pod_through_a_restart(cluster, operator, make_job):
    start(cluster, operator, make_job)
    servers = cluster.pods("rollout")
    fail_gang(cluster, operator)
    operator.progress = WORKING
    operator.run(60)
    assert (cluster.pods("rollout"), cluster.names("Job")) == (servers, ["a-learner-0", "a-learner-1"])
    cluster.end("learner")
    cluster.step(40)
    assert cluster.pods("rollout") == []


@pytest.mark.parametrize("is_set_later", [False, True])
def test_servers_stay_if_the_job_asks_for_that(cluster, operator, make_job, is_set_later):
    start(cluster, operator, make_job, runPolicy={} if is_set_later else {"cleanupPolicy": "None"})
    cluster.edit("runPolicy", cleanupPolicy="None")
    operator.run(1)
    cluster.end("learner")
    cluster.step(40)
    assert (len(cluster.active_pods("rollout")), cluster.names("Job")) == (1, ["a-learner-0"])
