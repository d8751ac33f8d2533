"""A job whose objects have lost their owner, as after a restore from a backup."""

import copy

from job_lives import ALL_KINDS, fail_gang, start, told

from gvm_api.spec import KIND
from gvm_operator.runtime.execution import carry_out


def orphan(cluster):
    """What kubectl delete --cascade=orphan does to the children."""
    for (kind, *_), manifest in tuple(cluster.objects.items()):
        if kind in (*ALL_KINDS, "PodDisruptionBudget"):
            cluster.patch(kind, "default", manifest["metadata"]["name"], {"metadata": {"ownerReferences": None}})


def restore(cluster, job):
    orphan(cluster)
    cluster.delete(KIND, "default", "a")
    cluster.apply(job)


def test_a_restored_job_adopts_its_objects_without_replacing_a_pod(cluster, operator, make_job):
    start(cluster, operator, make_job, rollout={"maxUnavailable": 1})
    pods = cluster.names("Pod")
    restore(cluster, make_job(rollout={"maxUnavailable": 1}))
    assert operator.run(3).actions == ()
    assert (cluster.status()["phase"], cluster.role("learner")["ready"], cluster.names("Pod")) == ("Running", 1, pods)
    cluster.delete(KIND, "default", "a")
    cluster.step(2)
    assert [kind for kind, *_ in cluster.objects] == ["PersistentVolumeClaim"]


def test_an_adopted_learner_that_fails_is_restarted(cluster, operator, make_job):
    start(cluster, operator, make_job)
    restore(cluster, make_job())
    operator.run(1)
    fail_gang(cluster, operator, "out of luck")
    assert "out of luck" in cluster.status()["message"]
    operator.run(14)
    assert [cluster.status()[key] for key in ("phase", "restarts", "disruptions")] == ["Running", 1, 0]


def test_learners_that_a_restore_has_started_again_are_stopped(cluster, operator, make_job):
    start(cluster, operator, make_job)
    fail_gang(cluster, operator)
    operator.run(14)
    (current,) = cluster.active_pods("learner")
    loose = copy.deepcopy(current)
    loose["metadata"] |= {"name": "restored", "ownerReferences": []}
    cluster.create(loose)
    cluster.set_status(cluster.objects["Job", "default", "a-learner-0"], {})
    cluster.step()
    assert len(cluster.active_pods("learner")) == 3
    restore(cluster, make_job())
    operator.run(3)
    assert cluster.active_pods("learner") == [current]


def test_a_user_s_own_object_with_the_job_s_labels_is_not_adopted(cluster, operator, make_job):
    start(cluster, operator, make_job)
    labels = cluster.get("Service", "default", "a-rollout")["metadata"]["labels"]
    cluster.create({"kind": "Service", "metadata": {"name": "mine", "namespace": "default", "labels": labels}})
    assert told(operator.refresh().look()) == []


def test_a_job_that_is_being_deleted_adopts_nothing_even_if_the_cache_is_behind(cluster, operator, make_job):
    start(cluster, operator, make_job)
    orphan(cluster)
    observed, decision = operator.refresh().observed(), operator.decide()
    cluster.job()["metadata"]["deletionTimestamp"] = "2026-03-02T12:00:00Z"
    before = list(cluster.log)
    carry_out(cluster, observed, decision, operator.cache.store)
    assert cluster.log == before
