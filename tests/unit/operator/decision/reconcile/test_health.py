"""Ready, Reconciling and Stalled, by which Helm and Flux judge a job."""

from job_lives import DONE, fail_gang, start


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
