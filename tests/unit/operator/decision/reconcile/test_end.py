"""What is left of a finished job: cleanupPolicy, ttlSecondsAfterFinished, and later changes."""

from datetime import timedelta
from typing import Any

import pytest
from job_lives import ALL_KINDS, DONE, start, told

from gvm_operator.decision.actions import Delete

END = {
    "Running": ["ConfigMap", "Job", "NetworkPolicy", "PersistentVolumeClaim", "Secret", "Service"],
    "All": ["PersistentVolumeClaim"],
    "None": list(ALL_KINDS),
}


@pytest.mark.parametrize("policy", END)
@pytest.mark.parametrize("exit_code", [0, 1])
def test_cleanup_policy_decides_which_children_remain(cluster, operator, make_job, policy: str, exit_code: int) -> None:
    start(cluster, operator, make_job, runPolicy={"cleanupPolicy": policy, "backoffLimit": 0})
    operator.progress = DONE
    cluster.end("learner", exit_code)
    operator.run(4)
    left = {kind for kind, *_ in cluster.objects if kind not in ("GVMTrainingJob", "Pod")}
    assert sorted(left) == sorted(END[policy])
    assert len(cluster.active_pods()) == (2 if policy == "None" else 0)
    assert operator.refresh().look().actions == ()
    assert operator.decision.requeue_at is None
    assert cluster.status()["phase"] == ("Failed" if exit_code else "Succeeded")


def test_cleanup_deletes_the_config_map_last_so_it_can_be_resumed(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"cleanupPolicy": "All"})
    cluster.end("learner")
    operator.progress = DONE
    cluster.step()
    gone = told(operator.refresh().look())
    assert gone[-2:] == ["Delete Secret a-allocator-token", "Delete ConfigMap a-job"]
    assert "Delete PersistentVolumeClaim a-run" not in gone, "the checkpoints stay until the job goes"


def test_a_finished_job_is_deleted_when_its_time_to_live_is_over(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"ttlSecondsAfterFinished": 100})
    cluster.end("learner")
    operator.progress = DONE
    operator.run(3)
    ended = cluster.status()["completionTime"]
    assert ended == "2026-03-02T12:00:05Z"
    assert operator.decision.requeue_at.isoformat() == "2026-03-02T12:01:45+00:00"
    cluster.now = operator.decision.requeue_at - timedelta(seconds=1)
    assert operator.refresh().look().actions == ()
    cluster.wait(1)
    uid = cluster.job()["metadata"]["uid"]
    assert operator.refresh().look().actions == (Delete(kind="GVMTrainingJob", name="a", uid=uid),)
    cluster.step(2)
    assert [*cluster.objects] == [("PersistentVolumeClaim", "default", "a-run")]


def test_zero_ttl_deletes_the_job_as_soon_as_it_finishes(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"ttlSecondsAfterFinished": 0})
    cluster.end("learner")
    operator.progress = DONE
    cluster.step()
    decision = operator.refresh().look()
    assert told(decision) == ["Delete GVMTrainingJob a"]
    assert decision.status.phase == "Succeeded"
    assert cluster.names("GVMTrainingJob") == []


def test_a_time_to_live_can_be_set_when_the_job_is_finished(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    cluster.end("learner")
    operator.progress = DONE
    operator.run(3)
    cluster.wait(1000)
    cluster.edit("runPolicy", ttlSecondsAfterFinished=60)
    assert told(operator.refresh().look()) == ["Delete GVMTrainingJob a"]


def test_servers_that_were_kept_go_when_the_cleanup_policy_changes(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"cleanupPolicy": "None"})
    cluster.end("learner")
    operator.progress = DONE
    operator.run(3)
    assert cluster.active_pods("rollout")
    cluster.edit("runPolicy", cleanupPolicy="Running")
    operator.run(3)
    assert not cluster.active_pods()


def test_finished_children_that_are_deleted_are_never_made_again(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    cluster.end("learner")
    operator.progress = DONE
    operator.run(3)
    for kind, namespace, name in tuple(cluster.objects):
        if kind != "GVMTrainingJob":
            cluster.delete(kind, namespace, name)
    assert operator.run(2).actions == ()
    assert [kind for kind, *_ in cluster.objects] == ["GVMTrainingJob"]
    assert cluster.status()["phase"] == "Succeeded"


def test_finished_job_with_an_invalid_spec_stays_finished(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, runPolicy={"cleanupPolicy": "All"})
    cluster.end("learner")
    operator.progress = DONE
    operator.run(4)
    cluster.edit("rollout", replicas=0)
    assert operator.run(2).actions == ()
    assert cluster.status()["phase"] == "Succeeded"


@pytest.mark.parametrize("foreign", [{"gpuHours": 3}, {"iteration": -0.5, "allocator": {"shards": 2}}])
def test_a_finished_job_whose_status_has_fields_of_another_version_stays_finished(
    cluster, operator, make_job, foreign: dict[str, Any]
) -> None:
    start(cluster, operator, make_job, runPolicy={"cleanupPolicy": "All"})
    cluster.end("learner")
    operator.progress = DONE
    operator.run(4)
    cluster.job()["status"] |= foreign
    cluster.patch("GVMTrainingJob", "default", "a", {"metadata": {"labels": {"seen": "yes"}}})
    assert operator.refresh().decide().actions == ()
    assert operator.decide().status.phase == "Succeeded"
