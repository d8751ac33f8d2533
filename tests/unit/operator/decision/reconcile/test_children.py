"""A job gets all its children, keeps them while it runs, and gets deleted ones back."""

import pytest
from job_lives import ALL_KINDS, WORKING, start, told


def test_new_job_creates_its_children_in_dependency_order(cluster, operator, make_job) -> None:
    cluster.apply(make_job())
    decision = operator.refresh().look()
    assert told(decision) == [
        "Create ConfigMap a-job",
        "Create Secret a-allocator-token",
        "Create PersistentVolumeClaim a-run",
        "Create NetworkPolicy a-rollout",
        "Create NetworkPolicy a-allocator",
        "Create NetworkPolicy a-learner",
        "Create Service a-allocator",
        "Create Service a-rollout",
        "Create Service a-learner",
        "Create Deployment a-allocator",
        "Create Deployment a-rollout",
        "Create Job a-learner-0",
    ]
    status = cluster.status()
    assert (status["phase"], status["startTime"], status["restarts"]) == ("Pending", "2026-03-02T12:00:00Z", 0)


def test_every_child_is_owned_by_the_job_and_goes_with_it(cluster, operator, make_job) -> None:
    cluster.apply(make_job(storage={"claimRetentionPolicy": "Delete"}))
    uid = cluster.job()["metadata"]["uid"]
    for action in operator.refresh().look().actions:
        (owner,) = action.manifest["metadata"]["ownerReferences"]
        assert owner == {
            "apiVersion": "gvm.rlhflow.dev/v1alpha1",
            "kind": "GVMTrainingJob",
            "name": "a",
            "uid": uid,
            "controller": True,
            "blockOwnerDeletion": True,
        }
    cluster.delete("GVMTrainingJob", "default", "a")
    cluster.step(2)
    assert cluster.objects == {}


def test_retained_claim_outlives_its_job_and_is_reused_by_the_next_of_the_same_name(
    cluster, operator, make_job
) -> None:
    start(cluster, operator, make_job)
    cluster.delete("GVMTrainingJob", "default", "a")
    cluster.step(2)
    assert [*cluster.objects] == [("PersistentVolumeClaim", "default", "a-run")]
    cluster.apply(make_job())
    assert "Create PersistentVolumeClaim a-run" not in told(operator.refresh().look())
    assert cluster.names("Job") == ["a-learner-0"]


def test_the_token_is_in_the_secret(cluster, operator, make_job) -> None:
    cluster.apply(make_job())
    operator.refresh().look()
    secret = cluster.get("Secret", "default", "a-allocator-token")
    assert secret["stringData"] == {"token": "t0k3n"}


def test_no_network_policies_are_created_when_they_are_disabled(cluster, make_operator, make_job) -> None:
    cluster.apply(make_job())
    make_operator(cluster, neighbours=None).refresh().look()
    assert cluster.names("NetworkPolicy") == []
    assert cluster.names("Deployment") == ["a-allocator", "a-rollout"]


def test_second_reconcile_has_no_actions_and_no_status_change(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job, until="Pending")
    written = cluster.status()
    for _ in range(3):
        cluster.wait(7)
        decision = operator.refresh().look()
        assert decision.actions == ()
        assert cluster.status() == written


def test_deciding_twice_on_the_same_view_gives_the_same_actions(cluster, operator, make_job) -> None:
    cluster.apply(make_job())
    operator.refresh()
    assert operator.decide().actions == operator.decide().actions


@pytest.mark.parametrize("kind", [kind for kind in ALL_KINDS if kind not in ("Secret", "Job")])
def test_a_child_that_was_deleted_by_hand_is_made_again(cluster, operator, make_job, kind: str) -> None:
    start(cluster, operator, make_job)
    before = cluster.names(*ALL_KINDS)
    name = cluster.names(kind)[0]
    cluster.delete(kind, "default", name)
    made = told(operator.refresh().look())
    assert f"Create {kind} {name}" in made
    assert cluster.names(*ALL_KINDS) == before
    operator.run(4)
    assert cluster.status()["phase"] == "Running"


def test_terminating_child_is_recreated_once_it_is_gone(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    service = cluster.objects["Service", "default", "a-rollout"]
    service["metadata"]["deletionTimestamp"] = "2026-03-02T12:00:00Z"
    operator.refresh()
    assert operator.look().actions == ()
    del cluster.objects["Service", "default", "a-rollout"]
    assert told(operator.refresh().look()) == ["Create Service a-rollout"]


def test_claim_deleted_mid_run_warns_while_checkpoints_can_still_be_copied(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    change = {"metadata": {"deletionTimestamp": "2026-03-02T12:00:00Z"}}
    cluster.patch("PersistentVolumeClaim", "default", "a-run", change)
    operator.refresh().look()
    assert cluster.condition("Created")["reason"] == "ClaimDeleted"
    assert "copy its checkpoints now" in cluster.status()["message"]
    cluster.delete("PersistentVolumeClaim", "default", "a-run")
    operator.run(1)
    assert cluster.condition("Created")["status"] == "True"


def test_a_secret_that_was_deleted_is_made_again_when_a_pod_asks_for_it(cluster, operator, make_job, make_pod) -> None:
    start(cluster, operator, make_job)
    cluster.delete("Secret", "default", "a-allocator-token")
    assert operator.refresh().look().actions == (), "nobody misses it, and the operator reads no Secrets"
    reason = {"reason": "CreateContainerConfigError", "message": 'secret "a-allocator-token" not found'}
    cluster.stuck["allocator"] = make_pod("allocator", phase="Pending", waiting=reason)["status"]
    cluster.step()
    assert told(operator.refresh().look()) == ["Create Secret a-allocator-token"]
    assert cluster.condition("AllocatorReady")["reason"] == "CreateContainerConfigError"


def test_a_secret_is_there_before_the_deployment_that_needs_it_is_made_again(cluster, operator, make_job) -> None:
    start(cluster, operator, make_job)
    cluster.delete("Secret", "default", "a-allocator-token")
    cluster.delete("Deployment", "default", "a-allocator")
    made = told(operator.refresh().look())
    assert made == ["Create Secret a-allocator-token", "Create Deployment a-allocator"]


def test_an_operator_with_other_images_leaves_running_jobs_alone(cluster, operator, make_operator, make_job) -> None:
    start(cluster, operator, make_job)
    settings = operator.settings.images
    newer = make_operator(cluster, images=type(settings)(rollout="vllm:next", learner="trainer:next"))
    newer.progress = WORKING
    assert newer.refresh().look().actions == ()
