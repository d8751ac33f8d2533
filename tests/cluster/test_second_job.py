"""Jobs that follow another on its claim, and clusters whose defaults or nodes change in between."""

import json

import pytest

from gvm_api import env
from gvm_cli.records import cluster_session, reader_pod
from gvm_cli.records.job_files import JobFiles

pytestmark = pytest.mark.slow

CLAIM = "PersistentVolumeClaim"


def container(name, state):
    return [{"name": name, "image": "x", "imageID": "", "ready": False, "restartCount": 0, "state": state}]


def test_defaults_choose_access_modes_and_invalid_ones_only_hold_new_jobs(bench, start_operator):
    valid = '{"accessModes": ["ReadWriteOnce", "ReadWriteMany"]}'
    operator = start_operator(JOB_DEFAULTS=valid)
    bench.apply("a")
    bench.run_all("a")
    operator.stop()

    operator = start_operator(JOB_DEFAULTS='{"volumes": [{"name": "c", "persistentVolumeclaim": {}}]}')
    bench.apply("b", spec={"storage": {"accessModes": ["ReadWriteMany"]}})
    assert "persistentVolumeclaim" in bench.until_condition("b", "Accepted", reason="InvalidJobDefaults")["message"]
    bench.end_learner("a", exit_code=0, message=env.SUCCEEDED + '{"phase": "Succeeded"}')
    bench.until_phase("a", "Succeeded")
    assert not bench.children("b")
    operator.stop()

    start_operator(JOB_DEFAULTS=valid)
    bench.until_condition("b", "Accepted", status="True")
    modes = [bench.cluster.get(CLAIM, bench.namespace, f"{name}-run")["spec"]["accessModes"] for name in "ab"]
    assert modes == [["ReadWriteOnce", "ReadWriteMany"], ["ReadWriteMany"]]
    assert bench.is_refused("b", {"storage": {"accessModes": ["ReadWriteOnce"]}}, naming="use another name")
    bench.patch("b", {"storage": {"accessModes": None}})  # as kubectl replace does to a job of an earlier release
    bench.patch("b", {"suspend": True})
    bench.until_phase("b", "Suspended")
    assert bench.until_condition("b", "Accepted")["status"] == "True", "it keeps the modes with which it started"


def test_the_status_says_where_a_run_resumes_and_what_its_claim_lacks(bench, operator, wait):
    bench.apply("a", spec={"storage": {"claimRetentionPolicy": "Retain"}})
    bench.run_all("a")
    (pod,) = bench.live_pods("a", "learner")
    bench.hold(name := pod["metadata"]["name"])
    bench.patch("a", {"suspend": True})
    wait(lambda: "deletionTimestamp" in bench.cluster.get("Pod", bench.namespace, name)["metadata"])
    saved = '{"phase": "Running", "iteration": 4}'
    end = {"exitCode": 1, "message": f"{env.STOPPED}resume after iteration 4{env.SAVED_PROGRESS}{saved}"}
    bench.set_pod(pod, phase="Failed", containerStatuses=container("learner", {"terminated": end}))
    bench.release(name)
    wait(lambda: bench.status("a")["message"] == "all pods are gone; the run will resume after iteration 4")
    assert bench.status("a")["progress"]["iteration"] == 4

    bench.kubectl("delete", "gvmjob", "a")
    wait(lambda: bench.children("a") == [f"{CLAIM}/a-run"])
    bench.apply("a", spec={"storage": {"size": "500Gi"}})
    assert (
        "500Gi was not applied, because claim a-run has 100Gi"
        in bench.until_condition("a", "Accepted", status="True")["message"]
    )
    bench.wait_for_pods("a", "learner", 1)
    resumed = {"iteration": 4, "changes": "after iteration 4: algorithm.name raftpp → grpo"}
    result = {"phase": "Succeeded", "iteration": 6, "step": 6, "resumed": resumed, "evalReward": {"mean": 8 / 65}}
    bench.end_learner("a", exit_code=0, message=env.SUCCEEDED + json.dumps(result))
    progress = bench.until_phase("a", "Succeeded")["progress"]
    assert (progress["resumed"], progress["evalReward"]) == (resumed, {"mean": 0.1231})


@pytest.mark.parametrize(
    ("outdated", "pool"),
    [({"nodeSelector": {"pool": "old"}}, {"pool": "new"}), ({"serviceAccountName": "gone"}, None)],
    ids=["today's pool", "any node"],
)
def test_a_reader_starts_after_the_defaults_have_changed(bench, start_operator, wait, monkeypatch, outdated, pool):
    operator = start_operator(JOB_DEFAULTS=json.dumps(outdated))
    bench.apply("a", spec={"storage": {"existingClaim": "elsewhere"}, "runPolicy": {"startupDeadlineSeconds": 1}})
    bench.until_phase("a", "Failed")
    operator.stop()
    bench.kubectl("create", "serviceaccount", "trainer")
    start_operator(JOB_DEFAULTS='{"nodeSelector": {"pool": "new"}, "serviceAccountName": "trainer"}')

    def answer(session, kind, name):
        """The scheduler's and the kubelet's part: only a pod that selects `pool` runs."""
        found = real_get(session, kind, name)
        if kind != "Pod":
            return found
        found["status"] = {"conditions": [{"status": "False", "reason": "Unschedulable", "message": "no node matches"}]}
        if found["spec"].get("nodeSelector") == pool:
            found["status"] = {"containerStatuses": container("allocator", {"running": {}})}
        return found

    real_get = cluster_session.ClusterSession.get
    monkeypatch.setattr(cluster_session.ClusterSession, "get", answer)
    monkeypatch.setattr(cluster_session, "_QUIET_SECONDS", 0)
    with JobFiles("a", bench.namespace) as files:
        reader = bench.cluster.get("Pod", bench.namespace, files._start_reader())
        assert (reader["spec"].get("nodeSelector"), reader["spec"]["serviceAccountName"]) == (pool, "trainer")
    wait(lambda: bench.kubectl("get", "gvmjobs,pods", "-o", "name").count("\n") == 1, what="only the job is left")


def test_a_reader_of_a_folder_on_a_node_never_leaves_the_default_nodes(bench, start_operator):
    start_operator(JOB_DEFAULTS='{"nodeSelector": {"disk": "runs"}}')
    bench.apply("a", spec={"storage": {"volume": {"hostPath": {"path": "/data"}}}, "suspend": True})
    with JobFiles("a", bench.namespace) as files:
        readers = reader_pod.fallbacks(files.job, files.job, files._session)
    assert [reader.spec.allocator.node_selector.get("disk") for reader in readers] == ["runs", "runs"]
