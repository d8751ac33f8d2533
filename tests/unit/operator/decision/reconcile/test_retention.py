"""A claim outlives its job unless the job has chosen otherwise, which a job of an earlier release cannot show."""

import json

import pytest
from job_lives import DONE, start

from gvm_api.spec import KIND

DELETE = {"claimRetentionPolicy": "Delete"}


def claims_after_deleting_the_job(cluster):
    cluster.delete(KIND, "default", "a")
    cluster.step(2)
    return cluster.names("PersistentVolumeClaim")


def as_an_earlier_release_left_it(cluster):
    cluster.patch(KIND, "default", "a", {"status": {"claimRetention": None}}, subresource="status")


@pytest.mark.parametrize(("storage", "shown", "left"), [({}, "Retain", ["a-run"]), (DELETE, "Delete", [])])
def test_only_a_job_that_asks_for_it_deletes_its_claim(cluster, operator, make_job, storage, shown, left):
    start(cluster, operator, make_job, storage=storage)
    assert (cluster.status()["claimRetention"], claims_after_deleting_the_job(cluster)) == (shown, left)


@pytest.mark.parametrize("state", ["running", "suspended", "finished", "invalid"])
def test_the_upgrade_protects_the_claim_of_a_stored_job_and_touches_nothing_else(cluster, operator, make_job, state):
    start(cluster, operator, make_job, storage=DELETE, runPolicy={"cleanupPolicy": "All"})
    cluster.suspend(state == "suspended")
    if state in ("finished", "invalid"):
        operator.progress = DONE
        cluster.end("learner")
    operator.run(4)
    if state == "invalid":
        cluster.edit("learner", learningRate=-1)
    as_an_earlier_release_left_it(cluster)
    num_changes = len(cluster.log)
    operator.run(3)
    assert cluster.log[num_changes:] == ["patch PersistentVolumeClaim a-run"]
    assert cluster.status()["claimRetention"] == "RetainedByUpgrade"
    assert claims_after_deleting_the_job(cluster) == ["a-run"]


def test_the_upgrade_protects_a_claim_that_is_only_created_after_it(cluster, operator, make_job):
    start(cluster, operator, make_job, until="Starting", storage=DELETE, suspend=True)
    as_an_earlier_release_left_it(cluster)
    operator.run(2)
    cluster.suspend(False)
    operator.run(2)
    assert claims_after_deleting_the_job(cluster) == ["a-run"]


@pytest.mark.parametrize(("applied", "left"), [({}, ["a-run"]), ({"storage": DELETE}, [])])
def test_a_job_that_no_operator_has_seen_is_judged_by_its_applied_file(cluster, operator, make_job, applied, left):
    job, file = make_job(storage=DELETE), json.dumps(make_job(**applied))
    job["metadata"]["annotations"] = {"kubectl.kubernetes.io/last-applied-configuration": file}
    cluster.apply(job)
    operator.run(3)
    assert claims_after_deleting_the_job(cluster) == left


def test_a_job_does_not_take_over_the_claim_of_an_earlier_one(cluster, operator, make_job):
    start(cluster, operator, make_job)
    claims_after_deleting_the_job(cluster)
    start(cluster, operator, make_job, storage=DELETE)
    assert (cluster.status()["claimRetention"], claims_after_deleting_the_job(cluster)) == ("Retain", ["a-run"])
