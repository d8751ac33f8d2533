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
    operator.run(5)
    assert (cluster.status()["phase"], len(cluster.active_pods())) == ("Running", 3)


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
