"""A job that lacks memory can be corrected, and keeps its checkpoints."""

import pytest
from job_lives import fail_gang, start

MORE = {"limits": {"memory": "8Gi"}}


def learner(cluster):
    return cluster.get("Job", "default", cluster.names("Job")[-1])["spec"]["template"]["spec"]


@pytest.mark.parametrize("when", ["before", "between", "with resuming"])
def test_resources_change_while_the_job_is_suspended(cluster, operator, make_job, when):
    start(cluster, operator, make_job)
    claim = cluster.get("PersistentVolumeClaim", "default", "a-run")
    for now, is_suspended in (("before", True), ("between", True), ("with resuming", False)):
        if now == when:
            cluster.edit("learner", resources=MORE, nodeSelector={"pool": "large"})
        cluster.suspend(is_suspended)
        operator.run(3)
        assert cluster.condition("Accepted")["status"] == "True"
    assert (learner(cluster)["containers"][0]["resources"], learner(cluster)["nodeSelector"]) == (
        MORE,
        {"pool": "large"},
    )
    assert "8Gi" in cluster.get("ConfigMap", "default", "a-job")["data"]["job.yaml"]
    assert cluster.get("PersistentVolumeClaim", "default", "a-run") == claim


def test_resource_change_on_a_running_job_is_refused_with_an_explanation(cluster, operator, make_job):
    start(cluster, operator, make_job)
    cluster.edit("learner", resources=MORE)
    fail_gang(cluster, operator)
    operator.run(12)
    assert cluster.condition("Accepted")["message"].startswith(
        "spec.learner.resources.limits.memory: cannot be changed while the job"
    )
    assert "resources" not in learner(cluster)["containers"][0]


def test_training_settings_stay_immutable_while_the_job_is_suspended(cluster, operator, make_job):
    start(cluster, operator, make_job)
    cluster.suspend(True)
    cluster.edit("learner", learningRate=0.5)
    operator.run(3)
    assert cluster.condition("Accepted")["message"].startswith("spec.learner.learningRate: cannot be changed after")
    assert "To train further, use gvm resume" in cluster.condition("Accepted")["message"]


@pytest.mark.parametrize("phase", ["Running", "Suspended", "Failed"])
def test_the_claim_can_be_retained_in_any_phase(cluster, operator, make_job, phase):
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 0}, storage={"claimRetentionPolicy": "Delete"})
    cluster.suspend(phase == "Suspended")
    if phase == "Failed":
        fail_gang(cluster, operator)
    operator.run(3)
    cluster.edit("storage", claimRetentionPolicy="Retain")
    assert (operator.run(1).actions, cluster.status()["phase"]) == ((), phase)
    cluster.delete("GVMTrainingJob", "default", "a")
    assert cluster.names("PersistentVolumeClaim", "ConfigMap") == ["a-run"]


def test_the_claim_is_retained_before_the_time_to_live_ends_the_job(cluster, operator, make_job):
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 0}, storage={"claimRetentionPolicy": "Delete"})
    fail_gang(cluster, operator)
    cluster.edit("storage", claimRetentionPolicy="Retain")
    cluster.edit("runPolicy", ttlSecondsAfterFinished=0)
    operator.run(2)
    assert cluster.names("PersistentVolumeClaim", "GVMTrainingJob") == ["a-run"]
