"""A new operator continues a job, and two operators at once start only one gang."""

from collections.abc import Callable
from typing import Any

import pytest
from cluster_in_memory import use_mirror
from job_lives import ALL_KINDS, fail_gang, start

from gvm_api import yaml_format
from gvm_operator.children.site import Images
from gvm_operator.decision.actions import Create, Delete


@pytest.mark.parametrize("phase", ["Pending", "Starting", "Running"])
def test_new_operator_leaves_a_job_in_progress_unchanged(
    cluster, operator, make_operator, make_job, phase: str
) -> None:
    start(cluster, operator, make_job, until=phase)
    written, log = cluster.status(), list(cluster.log)
    new = make_operator(cluster)
    new.progress = operator.progress
    new.refresh().look()
    assert (cluster.status(), cluster.log) == (written, log)


def test_after_an_upgrade_a_restarted_learner_gets_servers_and_an_allocator_of_its_own_version(
    cluster, operator, make_operator, make_job
) -> None:
    start(cluster, operator, make_job)
    before = images(cluster)
    new = make_operator(cluster, images=Images(rollout="rollout:2", allocator="allocator:2", learner="learner:2"))
    new.progress = operator.progress
    new.run(3)
    assert images(cluster) == before, "a new version restarts nothing"
    fail_gang(cluster, new)
    cluster.wait(10)
    new.run(3)
    assert images(cluster) == before | {
        "a-allocator": "allocator:2",
        "a-rollout": "rollout:2",
        "a-learner-1": "learner:2",
    }
    log = list(cluster.log)
    new.run(3)
    assert cluster.log == log


def test_an_upgrade_leaves_a_job_with_a_learner_image_of_its_own_as_it_is(
    cluster, operator, make_operator, make_job
) -> None:
    cluster.apply(make_job(learner={"image": "ours:7"}))
    operator.run(3)
    before = images(cluster)
    new = make_operator(cluster, images=Images(rollout="rollout:2", allocator="allocator:2", learner="learner:2"))
    fail_gang(cluster, new)
    cluster.wait(10)
    new.run(3)
    assert images(cluster) == before | {"a-learner-1": "ours:7"}


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_webhook_is_no_upgrade_and_never_keeps_the_allocator_from_following_the_learner(
    cluster, operator, make_operator, make_job, is_upgraded: bool
) -> None:
    cluster.webhook = use_mirror
    start(cluster, operator, make_job, storage={"accessModes": ["ReadWriteOnce"]})
    new = make_operator(cluster, images=Images(rollout="r:2", allocator="a:2")) if is_upgraded else operator
    fail_gang(cluster, new)
    cluster.wait(10)
    new.run(3)
    template = cluster.get("Deployment", "default", "a-allocator")["spec"]["template"]
    assert template["metadata"]["annotations"]["gvm.rlhflow.dev/attempt"] == "1"
    assert cluster.log.count("patch Deployment a-rollout") == is_upgraded


def test_servers_without_the_token_stay_until_a_learner_that_sends_it_starts(
    cluster, operator, make_operator, make_job
) -> None:
    def server() -> Any:
        return cluster.get("Deployment", "default", "a-rollout")["spec"]["template"]["spec"]["containers"][0]

    start(cluster, operator, make_job)
    earlier = server() | {"env": [entry for entry in server()["env"] if entry["name"] != "GVM_ALLOCATOR_TOKEN"]}
    cluster.patch("Deployment", "default", "a-rollout", {"spec": {"template": {"spec": {"containers": [earlier]}}}})
    new = make_operator(cluster, images=Images(rollout="rollout:2", allocator="allocator:2", learner="learner:2"))
    new.progress = operator.progress
    new.run(3)
    assert server() == earlier
    fail_gang(cluster, new)
    cluster.wait(10)
    new.run(3)
    assert "GVM_ALLOCATOR_TOKEN" in [entry["name"] for entry in server()["env"]]


def images(cluster: Any) -> dict[str, str]:
    """The images of Deployments and Jobs by name."""
    workloads = [*cluster.list("Deployment").items, *cluster.list("Job").items]
    return {each["metadata"]["name"]: each["spec"]["template"]["spec"]["containers"][0]["image"] for each in workloads}


def test_a_job_that_a_new_release_would_refuse_runs_on_and_can_be_stopped(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    resources = {"limits": {"habana.ai/gaudi": 8}}  # it did not count as a GPU once, so that one process was right
    file = yaml_format.load_all(cluster.get("ConfigMap", "default", "a-job")["data"]["job.yaml"])[0]
    file["spec"]["learner"]["resources"] = resources
    cluster.patch("ConfigMap", "default", "a-job", {"data": {"job.yaml": yaml_format.dump(file)}})
    cluster.edit("learner", resources=resources)
    operator.run(3)
    assert (cluster.status()["phase"], cluster.condition("Accepted")["reason"]) == ("Running", "Accepted")
    cluster.suspend(True)
    operator.run(5)
    assert (cluster.status()["phase"], cluster.active_pods()) == ("Suspended", [])


def test_interrupted_start_is_completed_by_the_next_operator(
    make_cluster: Callable[[], Any], make_operator, make_job
) -> None:
    for num_made in range(13):
        cluster = make_cluster()
        cluster.apply(make_job())
        operator = make_operator(cluster)
        for action in operator.refresh().decide().actions[:num_made]:
            cluster.create(action.manifest)
        next_one = make_operator(cluster)
        next_one.run(3)
        assert len(cluster.names(*ALL_KINDS)) == 12
        assert (cluster.status()["phase"], cluster.status()["restarts"]) == ("Running", 0)


def test_two_operators_with_stale_caches_start_one_gang_at_a_time(cluster, make_operator, make_job) -> None:
    cluster.apply(make_job(runPolicy={"backoffLimit": 2}))
    one, other = make_operator(cluster).refresh(), make_operator(cluster).refresh()
    for _ in range(3):
        for turn in range(6):
            fresh, stale = (one, other) if turn % 2 else (other, one)
            stale.look()
            fresh.refresh().look()
            cluster.step()
            assert len({pod["metadata"]["ownerReferences"][0]["uid"] for pod in cluster.active_pods("learner")}) <= 1
        cluster.end("learner", 1)
        cluster.step()
        cluster.wait(60)
    one.run(2)
    other.run(2)
    assert (cluster.status()["phase"], cluster.status()["restarts"]) == ("Failed", 2)
    assert [line for line in cluster.log if line.startswith("create Job")] == [
        f"create Job a-learner-{attempt}" for attempt in range(3)
    ]
    assert cluster.active_pods() == []


def test_delete_spares_a_newer_object_of_the_same_name(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    cluster.suspend(True)
    deletions = [action for action in operator.refresh().decide().actions if isinstance(action, Delete)]
    (old,) = (action for action in deletions if action.kind == "Job")
    cluster.delete("Job", "default", "a-learner-0")
    manifest = next(a.manifest for a in _creations(cluster, operator, make_job) if a.manifest["kind"] == "Job")
    cluster.create(manifest)
    cluster.delete(old.kind, "default", old.name, uid=old.uid)
    assert cluster.names("Job") == ["a-learner-0"]


def _creations(cluster: Any, operator: Any, make_job: Any) -> list[Create]:
    """What a fresh job of this name would be given."""
    other = type(cluster)()
    other.apply(make_job())
    return [action for action in type(operator)(other).refresh().decide().actions if isinstance(action, Create)]
