"""A healthy job runs for a month, and no timer of the operator or of Kubernetes disturbs it."""

import json

import pytest
from job_lives import WORKING, start

HOUR = 3600


@pytest.mark.parametrize("rollout", [{"replicas": 2}, {"colocate": True}], ids=["separate", "colocated"])
def test_a_month_changes_nothing_but_the_progress(cluster, operator, make_job, rollout):
    start(cluster, operator, make_job, rollout=rollout, runPolicy={"backoffLimit": 0, "ttlSecondsAfterFinished": 0})
    operator.run(3)
    log, pods, events = list(cluster.log), json.dumps(cluster.pods()), list(cluster.events)
    size = len(json.dumps(cluster.status()))
    for iteration, seconds in enumerate([10, 30, 300, 600, HOUR, *5 * [6 * 24 * HOUR]], start=4):
        cluster.wait(seconds)
        operator.progress = WORKING.model_copy(update={"iteration": iteration})
        decision = operator.run(1)
        assert (cluster.status()["phase"], cluster.status()["progress"]["iteration"]) == ("Running", iteration)
        assert decision.requeue_at is None, "no timer is running"
    assert (cluster.log, json.dumps(cluster.pods()), cluster.events) == (log, pods, events)
    assert len(json.dumps(cluster.status())) < size + 20
