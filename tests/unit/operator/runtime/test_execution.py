"""Actions carried out on a cluster, and the status as it is written.

create    made · there already and ours · of another job · made by hand · a claim that was kept · a Secret · a kind that
          the cluster does not serve
patch     the change · of what is gone
delete    by uid · of what is gone
errors    of the user's side are told and do not hold up the rest · of the server's side break off
status    what is None or empty is removed
"""

import copy
from typing import Any

import pytest

from gvm_api.status import Condition, JobProgress, JobStatus, RoleStatus
from gvm_operator.clients.cluster import ClusterError
from gvm_operator.decision.actions import Create, Delete, Patch
from gvm_operator.runtime.execution import ActionResults, Executor, status_patch


def service(name: str = "a-rollout", owner: str | None = "", kind: str = "Service") -> dict[str, Any]:
    owners = {"ownerReferences": [{"uid": owner}]} if owner is not None else {}
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "namespace": "default", **owners}, "spec": {}}


@pytest.fixture
def job(cluster: Any, make_job: Any) -> dict[str, Any]:
    """Job a, as it is in the cluster."""
    cluster.apply(make_job())
    manifest: dict[str, Any] = copy.deepcopy(cluster.job())
    return manifest


def perform(cluster: Any, job: Any, *actions: Any, **options: Any) -> ActionResults:
    return Executor(cluster, job).perform(actions, **options)


def failing(code: int, reason: str, verb: str, kind: str) -> Any:
    def fault(its_verb: str, its_kind: str, name: str) -> None:
        if (its_verb, its_kind) == (verb, kind):
            raise ClusterError(code, reason, f"{kind} {name}: {reason}")

    return fault


def test_create_returns_the_object_as_the_server_stored_it(cluster, job) -> None:
    done = perform(cluster, job, Create(manifest=service(owner=job["metadata"]["uid"])))
    assert (done.refusals, [each["kind"] for each in done.seen]) == ([], ["Service"])
    assert done.seen[0]["metadata"]["resourceVersion"] == "2"
    assert cluster.names("Service") == ["a-rollout"]


def test_object_already_created_by_another_operator_is_reused(cluster, job) -> None:
    manifest = service(owner=job["metadata"]["uid"])
    cluster.create({**manifest, "spec": {"clusterIP": "10.0.0.7"}})
    done = perform(cluster, job, Create(manifest=manifest))
    assert done.refusals == []
    assert done.seen[0]["spec"] == {"clusterIP": "10.0.0.7"}


@pytest.mark.parametrize("owner", [None, "uid-of-another"])
def test_object_with_another_owner_is_left_unchanged_and_reported(cluster, job, owner: str | None) -> None:
    cluster.create({**service(owner=owner), "spec": {"theirs": True}})
    done = perform(cluster, job, Create(manifest=service(owner=job["metadata"]["uid"])))
    assert done.seen == []
    (refusal,) = done.refusals
    assert refusal.message == (
        "Service a-rollout: exists and does not belong to this job; delete it, unless a job of the same name is being "
        "deleted"
    )
    assert cluster.get("Service", "default", "a-rollout")["spec"] == {"theirs": True}


def test_an_object_of_an_earlier_job_that_is_deleted_meanwhile_causes_no_refusal(cluster, job, monkeypatch) -> None:
    earlier, get = cluster.create(service(owner="uid-of-another")), cluster.get

    def get_after_deletion(*key):
        monkeypatch.undo()
        cluster.delete(*key, uid=earlier["metadata"]["uid"])
        return get(*key)

    monkeypatch.setattr(cluster, "get", get_after_deletion)
    done = perform(cluster, job, Create(manifest=service(owner=job["metadata"]["uid"])))
    assert done.refusals == []
    assert get("Service", "default", "a-rollout")["metadata"]["ownerReferences"][0]["uid"] == job["metadata"]["uid"]


def test_terminating_object_of_an_earlier_job_is_reported_as_being_deleted(cluster, job) -> None:
    left = service(owner="uid-of-another")
    cluster.create({**left, "metadata": {**left["metadata"], "deletionTimestamp": "2026-03-02T12:00:00Z"}})
    (refusal,) = perform(cluster, job, Create(manifest=service(owner=job["metadata"]["uid"]))).refusals
    assert refusal.message == "Service a-rollout: that of an earlier job is still being deleted"


def test_a_claim_that_an_earlier_job_left_is_used_and_that_of_another_job_is_not(cluster, job) -> None:
    kind = "PersistentVolumeClaim"
    cluster.create(service("a-run", owner=None, kind=kind))
    cluster.create(service("b-run", owner="uid-of-b", kind=kind))
    done = perform(
        cluster, job, Create(manifest=service("a-run", kind=kind)), Create(manifest=service("b-run", kind=kind))
    )
    assert [each["metadata"]["name"] for each in done.seen] == ["a-run"]
    assert [each.message.partition(":")[0] for each in done.refusals] == ["PersistentVolumeClaim b-run"]


def test_no_pods_come_while_the_claim_that_they_need_is_refused(cluster, job) -> None:
    def forbid_claims(verb: str, kind: str, name: str) -> None:
        if kind == "PersistentVolumeClaim":
            raise ClusterError(403, "Forbidden", "exceeded quota")

    cluster.fault = forbid_claims
    kinds = ("PersistentVolumeClaim", "Service", "Deployment", "Job")
    done = perform(cluster, job, *(Create(manifest=service(kind=kind)) for kind in kinds))
    assert [each.message.partition(":")[0] for each in done.refusals] == ["PersistentVolumeClaim a-rollout"]
    assert cluster.names(*kinds) == ["a-rollout"], "the Service"


def test_secret_is_neither_read_nor_returned(cluster, job) -> None:
    verbs = []
    cluster.fault = lambda verb, *_: verbs.append(verb)
    for _ in range(2):
        assert perform(cluster, job, Create(manifest=service(kind="Secret"))) == ActionResults()
    assert verbs == ["create", "create"]
    assert cluster.names("Secret") == ["a-rollout"]


def test_kind_that_the_cluster_does_not_serve_is_skipped(cluster, job) -> None:
    budget = Create(manifest=service(kind="PodDisruptionBudget"))
    done = perform(cluster, job, budget, Create(manifest=service()), unknown_kinds={"PodDisruptionBudget"})
    assert done.refusals == []
    assert (cluster.names("PodDisruptionBudget"), cluster.names("Service")) == ([], ["a-rollout"])


def test_patch_merges_and_returns_the_result(cluster, job) -> None:
    cluster.create({**service(kind="Deployment"), "spec": {"replicas": 1, "paused": False}})
    done = perform(cluster, job, Patch(kind="Deployment", name="a-rollout", change={"spec": {"replicas": 3}}))
    assert done.seen[0]["spec"] == {"replicas": 3, "paused": False}
    assert done.seen[0]["kind"] == "Deployment"


def test_patch_of_a_deleted_object_is_not_a_refusal(cluster, job) -> None:
    done = perform(cluster, job, Patch(kind="Deployment", name="a-rollout", change={"spec": {"replicas": 3}}))
    assert done == ActionResults()


def test_delete_removes_only_the_object_with_the_given_uid(cluster, job) -> None:
    uid = cluster.create(service())["metadata"]["uid"]
    perform(cluster, job, Delete(kind="Service", name="a-rollout", uid="uid-of-an-earlier-one"))
    assert cluster.names("Service") == ["a-rollout"]
    perform(cluster, job, Delete(kind="Service", name="a-rollout", uid=uid))
    assert cluster.names("Service") == []
    assert perform(cluster, job, Delete(kind="Service", name="a-rollout", uid=uid)) == ActionResults()


def test_the_job_itself_is_deleted_by_its_uid(cluster, job) -> None:
    perform(cluster, job, Delete(kind=job["kind"], name=job["metadata"]["name"], uid="uid-of-an-earlier-one"))
    assert cluster.names("GVMTrainingJob") == ["a"]
    perform(cluster, job, Delete(kind=job["kind"], name=job["metadata"]["name"], uid=job["metadata"]["uid"]))
    assert cluster.names("GVMTrainingJob") == []


@pytest.mark.parametrize(("code", "reason"), [(403, "Forbidden"), (422, "Invalid"), (400, "BadRequest")])
def test_refused_action_is_reported_and_later_actions_still_run(cluster, job, code: int, reason: str) -> None:
    cluster.fault = failing(code, reason, "create", "Deployment")
    actions = [Create(manifest=service(kind=kind)) for kind in ("Deployment", "Service")]
    done = perform(cluster, job, *actions)
    assert [each.message for each in done.refusals] == [f"Deployment a-rollout: Deployment a-rollout: {reason}"]
    assert cluster.names("Service") == ["a-rollout"]


@pytest.mark.parametrize(("code", "services"), [(0, []), (429, []), (500, ["a-rollout"]), (503, ["a-rollout"])])
def test_failure_is_reported_and_only_an_overloaded_server_aborts_the_reconcile(cluster, job, code, services) -> None:
    cluster.fault = failing(code, "Broken", "create", "Deployment")
    actions = [Create(manifest=service(kind=kind)) for kind in ("ConfigMap", "Deployment", "Service")]
    done = perform(cluster, job, *actions)
    assert (done.error.code, len(done.refusals)) == (code, 1)
    assert (cluster.names("ConfigMap"), cluster.names("Service")) == (["a-rollout"], services)


def test_a_status_removes_what_is_none_or_empty_and_replaces_conditions_as_a_whole() -> None:
    condition = Condition(
        type="Accepted",
        status="True",
        reason="Accepted",
        message="the spec is valid",
        last_transition_time="2026-03-02T12:00:00Z",
    )
    patch = status_patch(
        JobStatus(
            conditions=(condition,), restarts=2, progress=JobProgress(accuracy=0.5), roles=(RoleStatus(name="learner"),)
        )
    )
    assert patch["completionTime"] is patch["message"] is None
    assert (patch["restarts"], patch["progress"]["accuracy"]) == (2, 0.5)
    assert patch["progress"]["acceptRate"] is None, "what is within an object is merged, and would stay"
    assert patch["conditions"] == [
        {
            "type": "Accepted",
            "status": "True",
            "reason": "Accepted",
            "message": "the spec is valid",
            "lastTransitionTime": "2026-03-02T12:00:00Z",
        }
    ]
    assert patch["roles"] == [{"name": "learner", "desired": 0, "ready": 0, "failed": 0}], (
        "an old API server takes an empty text in a list for null"
    )
