"""The operator's cache of cluster objects.

saw         new · newer · the same again · older than what is known · of no job
lost        known · unknown · another of the same name by now · a job before its children
listed      what is missing is gone, unless it is newer than the list · what is newer is taken · what is older is not
belongs     children of this job, of an earlier one of its name, of nobody · pods · claims that were kept
kept        what the operator reads, and no more
"""

from typing import Any

import pytest

from gvm_operator.runtime.cache import Cache

KEY = ("default", "a")


def job(version: int = 1, uid: str = "u-1", name: str = "a", namespace: str = "default") -> dict[str, Any]:
    metadata = {"name": name, "namespace": namespace, "uid": uid, "resourceVersion": str(version)}
    return {"kind": "GVMTrainingJob", "metadata": metadata, "spec": {}}


def child(
    kind: str = "Deployment", name: str = "a-rollout", version: int = 2, owner: str | None = "u-1", **more: Any
) -> dict[str, Any]:
    metadata = {
        "name": name,
        "namespace": "default",
        "uid": f"uid-{name}-{version}",
        "resourceVersion": str(version),
        "labels": {"gvm.rlhflow.dev/job": "a"},
    }
    if owner is not None:
        metadata["ownerReferences"] = [{"uid": owner}]
    return {"kind": kind, "metadata": metadata, **more}


def names(cache: Cache) -> list[str]:
    return sorted(each["metadata"]["name"] for each in cache.children(KEY))


@pytest.fixture
def cache() -> Cache:
    """Knows job a, version 1."""
    cache = Cache()
    cache.store(job())
    return cache


def test_object_is_assigned_to_the_job_named_by_its_label(cache: Cache) -> None:
    assert cache.store(child()) == KEY
    assert cache.jobs() == [KEY]
    assert cache.job(KEY) == job()
    assert names(cache) == ["a-rollout"]
    assert cache.store(job(name="a", namespace="other", uid="u-9")) == ("other", "a")
    assert cache.children(("other", "a")) == []


def test_object_without_a_job_label_is_ignored(cache: Cache) -> None:
    stranger = {"kind": "Service", "metadata": {"name": "kubernetes", "namespace": "default", "uid": "k"}}
    assert cache.store(stranger) is None
    assert cache.remove(stranger) is None
    assert cache.replace_all("Service", [stranger], 5) == set()
    assert names(cache) == []


def test_older_resource_versions_are_ignored(cache: Cache) -> None:
    cache.store(child(version=9, status={"readyReplicas": 1}))
    assert cache.store(child(version=10, status={"readyReplicas": 2})) == KEY
    assert cache.store(child(version=9, status={"readyReplicas": 1})) is None
    assert cache.children(KEY)[0]["status"] == {"readyReplicas": 2}
    cache.store(job(version=30))
    assert cache.store(job(version=4)) is None
    assert cache.job(KEY) == job(version=30)


def test_resource_versions_are_compared_as_numbers(cache: Cache) -> None:
    cache.store(child(version=99))
    assert cache.store(child(version=100)) == KEY


def test_deleted_objects_are_removed(cache: Cache) -> None:
    cache.store(child())
    assert cache.remove(child(version=7) | {"metadata": child()["metadata"]}) == KEY
    assert names(cache) == []
    assert cache.remove(child()) == KEY, "a look more does no harm"
    assert cache.remove(job()) == KEY
    assert cache.jobs() == []
    assert cache.job(KEY) is None


def test_deletion_of_an_old_object_keeps_its_successor(cache: Cache) -> None:
    old, new = child(version=5), child(version=8)
    cache.store(new)
    assert cache.remove(old) is None
    assert names(cache) == ["a-rollout"]
    cache.store(job(version=20, uid="u-2"))
    assert cache.remove(job(version=19, uid="u-1")) is None
    assert cache.jobs() == [KEY]


def test_children_stay_cached_after_their_job_is_deleted(cache: Cache) -> None:
    pod = child("Pod", "a-learner-0-x", owner="job-uid")
    cache.store(pod)
    cache.remove(job())
    cache.store(job(version=20, uid="u-2"))
    assert names(cache) == ["a-learner-0-x"], "a new job's gang must not meet it"
    cache.remove(pod)
    assert names(cache) == []


def test_listing_recovers_changes_that_a_watch_missed(cache: Cache) -> None:
    cache.store(child(name="a-rollout", version=2))
    cache.store(child(name="a-allocator", version=3))
    listed = [child(name="a-rollout", version=7, spec={"replicas": 4})]
    assert cache.replace_all("Deployment", listed, 10) == {KEY}
    assert names(cache) == ["a-rollout"]
    assert cache.children(KEY)[0]["spec"] == {"replicas": 4}


def test_listing_keeps_newer_objects_and_other_kinds(cache: Cache) -> None:
    cache.store(child(name="a-rollout", version=11))
    cache.store(child("Service", "a-learner", version=3))
    assert cache.replace_all("Deployment", [], 10) == set()
    assert names(cache) == ["a-learner", "a-rollout"]
    assert cache.replace_all("Deployment", [], 11) == {KEY}
    assert names(cache) == ["a-learner"]


def test_listing_does_not_restore_objects_deleted_since_it_began(cache: Cache) -> None:
    pod = child("Pod", "a-learner-0", version=5)
    cache.store(pod)
    listed = [pod]
    cache.remove(pod)
    assert cache.replace_all("Pod", listed, 9) == set()
    assert names(cache) == []
    cache.remove(job())
    assert cache.replace_all("GVMTrainingJob", [job()], 9) == set()
    assert cache.jobs() == []


def test_unchanged_listing_triggers_no_reconcile(cache: Cache) -> None:
    cache.store(child(version=5))
    assert cache.replace_all("Deployment", [child(version=5)], 9) == set()
    assert cache.replace_all("Deployment", [child(version=4)], 9) == set(), "older than what a watch told since"
    assert cache.replace_all("GVMTrainingJob", [job()], 9) == set()


def test_job_listing_detects_added_and_deleted_jobs(cache: Cache) -> None:
    assert cache.replace_all("GVMTrainingJob", [job(version=4, name="b", uid="u-b")], 10) == {KEY, ("default", "b")}
    assert cache.jobs() == [("default", "b")]


def test_job_recreated_between_listings_replaces_the_old_job(cache: Cache) -> None:
    cache.store(child(owner="u-1"))
    assert cache.replace_all("GVMTrainingJob", [job(version=9, uid="u-2")], 10) == {KEY}
    assert cache.job(KEY) == job(version=9, uid="u-2")
    assert names(cache) == [], "what belonged to the earlier one is not its"


def test_objects_with_another_owner_are_not_children_of_the_job(cache: Cache) -> None:
    cache.store(child(name="of-an-earlier-one", owner="u-0"))
    cache.store(child("ConfigMap", "made-by-hand", owner=None))
    cache.store(child("PersistentVolumeClaim", "kept-by-an-earlier-one", owner=None))
    cache.store(child("PersistentVolumeClaim", "another-s", owner="u-0"))
    cache.store(child("Pod", "of-a-replica-set", owner="rs-7"))
    assert names(cache) == ["kept-by-an-earlier-one", "of-a-replica-set"]


def test_the_cache_drops_unused_pod_fields(cache: Cache) -> None:
    big = child(
        "Pod",
        "a-learner-0-x",
        spec={"nodeName": "n1", "containers": [{"name": "learner", "env": [{"name": "A", "value": "x" * 1000}]}]},
        status={"phase": "Running"},
    )
    big["metadata"] |= {"managedFields": [{"manager": "kubelet"}], "annotations": {"x": "y"}}
    cache.store(big)
    cache.store(child("ConfigMap", "a-job", data={"job.yaml": "text"}))
    template = {"spec": {"containers": [{"image": "x:1", "env": []}], "volumes": []}}
    cache.store(child("Deployment", spec={"replicas": 2, "template": template}))
    pod, config, deployment = sorted(cache.children(KEY), key=lambda each: each["kind"], reverse=True)[:1] + [
        each for kind in ("ConfigMap", "Deployment") for each in cache.children(KEY) if each["kind"] == kind
    ]
    assert pod["spec"] == {"nodeName": "n1"}
    assert pod["status"] == {"phase": "Running"}
    assert pod["metadata"].keys() == {"name", "namespace", "uid", "resourceVersion", "labels", "ownerReferences"}
    assert config["data"] == {"job.yaml": "text"}
    assert deployment["spec"] == {"replicas": 2, "template": {"spec": {"containers": [{"image": "x:1", "env": []}]}}}
    assert big["metadata"]["annotations"] == {"x": "y"}, "the giver's own object is left as it was"


def test_listing_keeps_objects_in_unreadable_namespaces(cache: Cache) -> None:
    cache.store(child(name="a-rollout", version=2))
    assert cache.replace_all("Deployment", [], 10, unread={"default"}) == set()
    assert names(cache) == ["a-rollout"]
