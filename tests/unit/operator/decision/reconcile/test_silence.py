"""A learner that stops reporting: not ready, in the operator's metrics, and restarted after a while."""

from dataclasses import replace
from datetime import timedelta

from job_lives import WORKING, start

from gvm_operator.decision.reconcile import desired
from gvm_operator.runtime.metrics import Metrics


def freeze(cluster, operator):
    operator.progress = WORKING.model_copy(update={"silent_since": cluster.now.timestamp()})
    cluster.wait(120)
    return operator.refresh().look()


def metric(operator):
    metrics, observed = Metrics(), operator.observed()
    metrics.job(("default", "a"), observed.job, observed.status)
    return metrics.registry.get_sample_value("gvm_job_learner_silent", {"namespace": "default", "job": "a"})


def test_a_silent_learner_is_not_ready_until_it_reports_again(cluster, operator, make_job):
    start(cluster, operator, make_job)
    freeze(cluster, operator)
    cluster.wait(470)
    operator.run(2)
    ready = cluster.condition("Ready")
    assert (ready["status"], ready["reason"], metric(operator)) == ("False", "Silent", 1)
    operator.progress = WORKING
    operator.run(1)
    assert (cluster.condition("Ready")["status"], metric(operator), cluster.status()["restarts"]) == ("True", 0, 0)


def test_a_learner_that_stays_silent_restarts_on_another_node_until_the_limit(cluster, operator, make_job):
    cluster.nodes = ["n1", "n2"]
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 1})
    assert freeze(cluster, operator).requeue_at == cluster.now + timedelta(seconds=480)
    cluster.wait(479)
    assert operator.refresh().look().actions == ()
    cluster.wait(1)
    operator.refresh().look()
    operator.progress = WORKING  # too late
    operator.run(16)
    assert [cluster.status()[key] for key in ("phase", "restarts", "disruptions")] == ["Running", 1, 0]
    assert [pod["spec"]["nodeName"] for pod in cluster.active_pods("learner")] == ["n2"]
    freeze(cluster, operator)
    cluster.wait(480)
    operator.run(3)
    assert cluster.condition("Failed")["reason"] == "BackoffLimitExceeded"
    assert "has not reported from node n2" in cluster.status()["message"]
    assert cluster.active_pods() == []


def test_a_learner_is_not_restarted_on_a_report_that_may_be_old(cluster, operator, make_job):
    start(cluster, operator, make_job, runPolicy={"restartAfterSilenceSeconds": 600})
    freeze(cluster, operator)
    cluster.wait(600)
    observed = replace(operator.refresh().observed(), progress_error="ConnectError")
    assert desired(observed, operator=operator.settings, token="t").actions == ()
