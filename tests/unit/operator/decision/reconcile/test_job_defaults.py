"""A job keeps the defaults with which it started until it is suspended."""

import pytest
from cluster_in_memory import FakeOperator
from job_lives import DONE, WORKING, fail_gang, start

from gvm_operator.children.defaults import JobDefaults, recorded_in
from gvm_operator.decision.own_namespace import Credentials


def operator_for(cluster, pool):
    return FakeOperator(cluster, job_defaults=JobDefaults(node_selector={"pool": pool} if pool else {}))


def pools(cluster):
    makers = [child for (kind, *_), child in cluster.objects.items() if kind in ("Deployment", "Job")]
    current = [child for child in makers if not child.get("status", {}).get("conditions")]
    return [child["spec"]["template"]["spec"].get("nodeSelector", {}).get("pool") for child in current]


@pytest.mark.parametrize(("before", "after"), [(None, "new"), ("old", "new"), ("old", None)])
def test_changed_defaults_reach_a_running_job_only_when_it_is_resumed(cluster, make_job, before, after):
    start(cluster, operator_for(cluster, before), make_job)
    cluster.log.clear()
    operator = operator_for(cluster, after)
    operator.progress = WORKING
    operator.run(3)
    assert (cluster.log, cluster.condition("Accepted")["message"]) == ([], "the spec is valid")
    fail_gang(cluster, operator)
    operator.run(15)
    assert (cluster.status()["restarts"], pools(cluster)) == (1, [before] * 3)
    for suspend in (True, False):
        cluster.suspend(suspend)
        operator.run(5)
    fail_gang(cluster, operator)
    operator.run(30)
    assert (cluster.status()["restarts"], pools(cluster)) == (2, [after] * 3)


def test_the_record_serves_readers_from_before_the_start_until_after_the_clean_up(cluster, make_job):
    operator = operator_for(cluster, "old")
    start(cluster, operator, make_job, until="Starting", suspend=True, runPolicy={"cleanupPolicy": "All"})
    assert cluster.names("ConfigMap") == ["a-defaults"]
    cluster.suspend(False)
    operator.run(4)
    operator.progress = DONE
    cluster.end("learner")
    operator.run(5)
    operator_for(cluster, "new").run(2)
    assert cluster.names("ConfigMap", "Service") == ["a-defaults"]
    assert recorded_in(cluster.get("ConfigMap", "default", "a-defaults")).node_selector == {"pool": "old"}


def test_a_record_that_was_edited_beyond_use_is_repaired(cluster, make_job):
    operator = operator_for(cluster, "old")
    start(cluster, operator, make_job)
    cluster.patch("ConfigMap", "default", "a-defaults", {"data": {"defaults.json": "{"}})
    operator.run(1)
    assert recorded_in(cluster.get("ConfigMap", "default", "a-defaults")).node_selector == {"pool": "old"}


def test_defaults_cannot_give_a_job_the_operator_s_account(cluster, make_job):
    credentials = Credentials(service_account="operator", token_key_secret="key")
    defaults = JobDefaults(service_account_name="operator")
    operator = FakeOperator(cluster, guarded_namespace="default", credentials=credentials, job_defaults=defaults)
    start(cluster, operator, make_job, until="Starting")
    assert (cluster.condition("Accepted")["reason"], cluster.pods()) == ("OperatorNamespace", [])
