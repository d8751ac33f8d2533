"""The operator's part in undoing edits, and stored values that are not the run's. tests/cluster has the rest."""

import copy
import json

import pytest
from job_lives import fail_gang, start

from gvm_api.migrations.filled_in import LEFT_TO_THE_RUN
from gvm_api.paths import value_at
from gvm_api.spec import AllocationSpec
from gvm_operator.decision.acceptance import started_job

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def verdict(cluster, operator):
    operator.run(2)
    return cluster.condition("Accepted")["reason"], cluster.status().get("specDiffers", False)


@pytest.mark.parametrize("has_failed", [False, True])
def test_an_added_value_is_judged_by_the_run_s(cluster, operator, make_job, has_failed):
    start(cluster, operator, make_job, learner={"learningRate": 3e-4}, runPolicy={"backoffLimit": 0})
    if has_failed:
        fail_gang(cluster, operator)
        operator.run(3)
    cluster.edit("learner", learningRate=None)
    assert verdict(cluster, operator) == ("Accepted", False)
    assert "spec.learner.learningRate: is unset, so it keeps" in cluster.condition("Accepted")["message"]
    cluster.edit("learner", learningRate=1e-3)
    assert verdict(cluster, operator) == ("ImmutableField", True)
    assert "0.0003, not 0.001" in cluster.condition("Accepted")["message"]
    cluster.edit("learner", learningRate=3e-4)
    assert verdict(cluster, operator) == ("Accepted", False)
    assert cluster.status()["phase"] == ("Failed" if has_failed else "Running")


def test_a_refused_value_does_not_become_the_run_s_when_the_job_file_is_deleted(cluster, operator, make_job):
    start(cluster, operator, make_job)
    cluster.edit("algorithm", klCoefficient=0.5)
    operator.run(1)
    cluster.delete("ConfigMap", "default", "a-job")
    assert verdict(cluster, operator) == ("ImmutableField", True)
    assert "a-job" not in cluster.names("ConfigMap")
    cluster.edit("algorithm", klCoefficient=None)
    assert verdict(cluster, operator) == ("Accepted", False)
    operator.run(3)
    assert started_job(operator.refresh().observed()).spec.algorithm.kl_coefficient == 0


def test_a_retired_value_can_be_replaced_by_its_successor_and_put_back(cluster, operator, make_job):
    start(cluster, operator, make_job, algorithm={"baseline": "weighted"})
    cluster.job()["spec"]["algorithm"]["baseline"] = "token"  # as an earlier release has stored and accepted it
    cluster.patch("GVMTrainingJob", "default", "a", {"metadata": {"labels": {"seen": "again"}}})
    for baseline in ("token", "weighted", "token"):
        cluster.edit("algorithm", baseline=baseline)
        assert verdict(cluster, operator) == ("Accepted", True)


def test_a_removed_concurrency_is_automatic_again_once_it_may_change_and_an_interval_stays(cluster, operator, make_job):
    def values():
        assert verdict(cluster, operator) == ("Accepted", False)
        started = started_job(operator.refresh().observed())
        return [value_at(started, field) for field in LEFT_TO_THE_RUN]

    start(cluster, operator, make_job, rollout={"concurrency": 64}, evaluation={"everyIterations": 3})
    cluster.edit("rollout", concurrency=None)
    cluster.edit("evaluation", everyIterations=None)
    assert values() == [64, 3, None]
    for is_suspended in (True, False):
        cluster.patch("GVMTrainingJob", "default", "a", {"spec": {"suspend": is_suspended}})
        operator.run(4)
    assert values() == [None, 3, None]


def as_0_13_0_stored(job):
    job = copy.deepcopy(job)
    job["spec"]["allocation"] = AllocationSpec().model_dump(mode="json", exclude_none=True)
    for field, value in LEFT_TO_THE_RUN.items():
        _, section, name = field.split(".")
        job["spec"].setdefault(section, {})[name] = value
    return job


WRITTEN = {"rollout": {"concurrency": 256}}
OWNED = {"f:spec": {"f:rollout": {"f:concurrency": {}}}}


@pytest.mark.parametrize(
    ("metadata", "values"),
    [
        ({"annotations": {LAST_APPLIED: json.dumps({"spec": WRITTEN})}}, [256, None, None]),
        ({"managedFields": [{"manager": "flux", "operation": "Apply", "fieldsV1": OWNED}]}, [256, None, None]),
        ({}, [256, 5, 5]),  # nothing shows who wrote them
    ],
)
def test_a_stored_job_starts_without_the_former_defaults_that_its_author_has_not_written(
    cluster, operator, make_job, metadata, values
):
    job = as_0_13_0_stored(make_job())
    job["metadata"] |= metadata
    cluster.apply(job)
    operator.run(3)
    cluster.job()["metadata"] |= {"annotations": {}, "managedFields": []}  # as after kubectl edit, or a restore
    cluster.edit("rollout", replicas=2)
    assert verdict(cluster, operator)[0] == "Accepted"
    started = started_job(operator.refresh().observed())
    assert [value_at(started, field) for field in LEFT_TO_THE_RUN] == values
    assert ("everyIterations: 5 was filled in" in cluster.condition("Accepted")["message"]) == (None in values)


def test_a_job_that_has_started_with_them_keeps_them(cluster, operator, make_job):
    cluster.apply(as_0_13_0_stored(make_job()))
    operator.run(3)
    cluster.patch("GVMTrainingJob", "default", "a", {"metadata": {"annotations": {LAST_APPLIED: '{"spec": {}}'}}})
    assert verdict(cluster, operator) == ("Accepted", False)
    started = started_job(operator.refresh().observed())
    assert [value_at(started, field) for field in LEFT_TO_THE_RUN] == [256, 5, 5]
