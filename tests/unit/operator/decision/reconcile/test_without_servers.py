"""A learner that has lost its servers: what the status and the metrics say, and whether its end counts."""

import pytest
from job_lives import DONE, WORKING, fail_gang, start

from gvm_api import env
from gvm_operator.runtime.metrics import Metrics

EARLIER, LATER = "2026-03-02T11:00:00Z", "2026-03-02T11:30:00Z"
GAVE_UP = f"{env.SERVER_ERROR}the weight sync has been waiting for a rollout server for 601 s"


def unready(*, since, started_at, has_started, **more):
    container = {"name": "vllm", "started": has_started, "state": {"running": {"startedAt": started_at}}, **more}
    ready = {"type": "Ready", "status": "False", "lastTransitionTime": since}
    return {"phase": "Running", "containerStatuses": [container], "conditions": [ready]}


STARTING = unready(since=EARLIER, started_at=LATER, has_started=False)
ABOUT_TO_BE_READY = unready(since=EARLIER, started_at=LATER, has_started=True)
HUNG = unready(since=LATER, started_at=EARLIER, has_started=True)
CRASHED = unready(since=EARLIER, started_at=LATER, has_started=False, lastState={"terminated": {"exitCode": 1}})


def metric(operator):
    metrics, observed = Metrics(), operator.refresh().observed()
    metrics.job(("default", "a"), observed.job, observed.status)
    return metrics.registry.get_sample_value("gvm_job_without_servers", {"namespace": "default", "job": "a"})


@pytest.mark.parametrize(
    ("server", "reason", "words"),
    [
        (STARTING, "Starting", "is starting"),
        (ABOUT_TO_BE_READY, "Starting", "is starting"),
        (HUNG, "NotAnswering", "has stopped answering"),
        (CRASHED, "Restarting", "starts again"),
    ],
)
def test_the_job_is_in_trouble_and_names_the_pod(cluster, operator, make_job, server, reason, words):
    start(cluster, operator, make_job)
    cluster.stuck["rollout"] = server
    operator.run(2)
    ready, (pod,) = cluster.condition("RolloutReady"), cluster.active_pods("rollout")
    assert (ready["reason"], cluster.condition("Ready")["status"], metric(operator)) == (reason, "False", 1)
    assert pod["metadata"]["name"] in ready["message"]
    assert words in ready["message"]
    cluster.stuck.clear()
    operator.run(2)
    assert metric(operator) == 0


def test_a_job_that_starts_is_suspended_or_ends_is_not_without_servers(cluster, operator, make_job):
    cluster.stuck["rollout"] = STARTING
    start(cluster, operator, make_job, until="Starting")
    seen = [metric(operator)]
    cluster.stuck.clear()
    operator.progress = WORKING
    for step in (lambda: cluster.suspend(True), lambda: cluster.suspend(False), lambda: cluster.end("learner")):
        step()
        for _ in range(5):
            operator.run(1)
            seen.append(metric(operator))
    operator.progress = DONE
    operator.run(3)
    assert (cluster.status()["phase"], {*seen, metric(operator)}) == ("Succeeded", {0})


@pytest.mark.parametrize(
    ("server", "message", "counts"),
    [(STARTING, GAVE_UP, False), (STARTING, "a bug", True), (HUNG, GAVE_UP, True), (CRASHED, GAVE_UP, True)],
)
def test_giving_up_on_a_new_server_is_no_failure(cluster, operator, make_job, server, message, counts):
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 0})
    cluster.stuck["rollout"] = server
    operator.run(2)
    fail_gang(cluster, operator, message)
    operator.run(3)
    assert (cluster.status()["phase"] == "Failed") == counts


def test_it_is_a_failure_if_the_learner_has_not_trained_since_the_last_time(cluster, operator, make_job):
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 0})
    cluster.stuck["rollout"] = STARTING
    operator.run(2)
    fail_gang(cluster, operator, GAVE_UP)
    operator.progress = None
    cluster.wait(30)
    operator.run(6)
    assert (cluster.status()["phase"], cluster.status()["disruptions"]) == ("Starting", 1)
    fail_gang(cluster, operator, GAVE_UP)
    operator.run(3)
    assert cluster.status()["phase"] == "Failed"
