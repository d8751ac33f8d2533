"""Ready, Reconciling and Stalled, by which Helm and Flux judge a job."""

from job_lives import DONE, WORKING, fail_gang, start

from gvm_api.progress import Waiting


def health(cluster):
    statuses = {kind: cluster.condition(kind).get("status") for kind in ("Ready", "Reconciling", "Stalled")}
    return [kind for kind, status in statuses.items() if status == "True"], statuses["Ready"]


def test_a_job_is_only_ready_while_it_trains_and_when_it_has_succeeded(cluster, operator, make_job):
    start(cluster, operator, make_job, until="Pending")
    assert health(cluster) == (["Reconciling"], "False")
    operator.run(3)
    assert health(cluster) == (["Ready"], "True")
    fail_gang(cluster, operator)
    assert health(cluster) == (["Reconciling"], "False")
    operator.run(14)
    operator.progress = DONE
    cluster.end("learner")
    operator.run(2)
    assert (cluster.status()["phase"], health(cluster)) == ("Succeeded", (["Ready"], "True"))


def test_a_failed_job_is_stalled_for_its_reason(cluster, operator, make_job):
    start(cluster, operator, make_job)
    fail_gang(cluster, operator, "InvalidInput: no answers")
    assert health(cluster) == (["Stalled"], "False")
    assert [cluster.condition("Stalled")[key] for key in ("reason", "message")] == ["InvalidInput", "no answers"]


def test_a_spec_that_is_not_accepted_stalls_the_job_until_it_is_corrected(cluster, operator, make_job):
    start(cluster, operator, make_job)
    cluster.edit("model", path="other")
    operator.run(1)
    assert health(cluster) == (["Stalled"], "False")
    cluster.edit("model", path="m")
    operator.run(1)
    assert health(cluster) == (["Ready"], "True")


def test_nobody_waits_for_a_job_that_is_suspended_as_asked(cluster, operator, make_job):
    start(cluster, operator, make_job)
    cluster.suspend(True)
    operator.refresh().look()
    assert health(cluster) == (["Reconciling"], "False")
    operator.run(3)
    assert health(cluster) == ([], None)


def test_a_job_whose_only_server_is_frozen_is_not_ready_until_it_answers(cluster, operator, make_job):
    start(cluster, operator, make_job)
    waiting = Waiting(who="sampling", target="http://10.0.0.1:8000", cause="no tokens for 90 s", since=0.0)
    operator.progress = WORKING.model_copy(update={"waiting": waiting})
    operator.run(1)
    assert (health(cluster), cluster.condition("Ready")["reason"]) == ((["Reconciling"], "False"), "ServersUnreachable")
    operator.progress = WORKING
    operator.run(1)
    assert health(cluster) == (["Ready"], "True")


def test_a_job_is_ready_as_long_as_one_server_is(cluster, operator, make_job, make_pod):
    start(cluster, operator, make_job, rollout={"replicas": 2})
    for pod, is_ready in zip(cluster.pods("rollout"), ("True", "False"), strict=True):
        cluster.set_status(pod, make_pod("rollout", waiting={"reason": "CrashLoopBackOff"})["status"])
        operator.refresh().look()
        assert cluster.condition("Ready")["status"] == is_ready
