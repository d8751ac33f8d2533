"""A job with a misspelt key is refused, but one that has started with it goes on."""

import pytest
from job_lives import fail_gang, start

from gvm_operator.decision import acceptance

MISSPELT = {"learner": {"affinity": {"nodeAfinity": {}}}}
LOST_VOLUME = {"volume": {"persistentVolumeclaim": {"claimName": "shared"}}}


@pytest.fixture
def start_unchecked(cluster, operator, make_job, monkeypatch):
    """Starts a job without the check of its keys."""

    def run(**spec):
        with monkeypatch.context() as patch:
            patch.setattr(acceptance, "unknown_keys", lambda _: [])
            start(cluster, operator, make_job, **spec)

    return run


def test_a_new_job_is_refused_until_its_key_is_corrected(cluster, operator, make_job):
    cluster.apply(make_job(storage=LOST_VOLUME))
    operator.run(3)
    assert cluster.condition("Accepted")["reason"] == "InvalidSpec"
    assert cluster.status()["message"].startswith("spec.storage.volume.persistentVolumeclaim: unknown field; did you")
    assert cluster.names("ConfigMap", "Deployment", "Job") == []
    cluster.add_claim("shared", "ReadWriteMany")
    cluster.edit("storage", volume={"persistentVolumeClaim": {"claimName": "shared"}})
    operator.run(3)
    assert len(cluster.active_pods()) == 3


def test_a_running_job_is_told_and_can_restart_and_be_suspended(cluster, operator, start_unchecked):
    start_unchecked(**MISSPELT)
    assert operator.run(1).actions == ()
    assert "affinity.nodeAfinity: unknown field" in cluster.condition("Accepted")["message"]
    fail_gang(cluster, operator)
    operator.run(15)
    for suspend in (True, False):
        cluster.suspend(suspend)
        operator.run(5)
    assert (cluster.status()["phase"], cluster.status()["restarts"]) == ("Running", 1)


def test_a_key_that_is_misspelt_later_never_reaches_the_pods(cluster, operator, make_job):
    start(cluster, operator, make_job)
    cluster.suspend(True)
    operator.run(4)
    cluster.edit("learner", **MISSPELT["learner"])
    cluster.suspend(False)
    operator.run(4)
    assert cluster.condition("Accepted")["reason"] == "InvalidSpec"
    assert [*cluster.get("Job", "default", "a-learner-0")["spec"]["template"]["spec"]["affinity"]] == ["podAffinity"]
