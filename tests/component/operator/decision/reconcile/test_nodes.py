"""Nodes that die or are faulty: never two writers, the job goes on elsewhere, and messages name the node."""

import pytest
from cluster_in_memory import FakeOperator, new_pod
from job_lives import WORKING, fail_gang, start, told

PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"


@pytest.fixture(autouse=True)
def nodes(cluster):
    cluster.nodes = ["n1", "n2", "n3"]


def nodes_of(cluster, role):
    return [pod["spec"].get("nodeName") for pod in cluster.active_pods(role)]


def live(cluster, operator, seconds):
    """Let time pass, and check all along that no role has two writers."""
    for _ in range(seconds // 10):
        operator.run(1)
        cluster.wait(9)
        assert len(cluster.active_pods("allocator")) <= 1
        assert len({pod["metadata"]["ownerReferences"][0]["uid"] for pod in cluster.active_pods("learner")}) <= 1


@pytest.mark.parametrize("mode", ["ReadWriteMany", "ReadWriteOnce"])
def test_after_a_dead_node_the_job_goes_on_elsewhere(cluster, operator, make_job, mode):
    policy = {"backoffLimit": 0, "startupDeadlineSeconds": 150}
    start(cluster, operator, make_job, runPolicy=policy, storage={"accessModes": [mode]})
    cluster.lose_node("n1", evicts_after=60)
    live(cluster, operator, 290)
    assert "node n1" in cluster.status()["message"]
    assert cluster.condition("AllocatorReady")["reason"] == "NodeNotReady"
    assert nodes_of(cluster, "learner") == nodes_of(cluster, "allocator") == ["n1"]
    live(cluster, operator, 100)
    assert [cluster.status()[key] for key in ("phase", "restarts", "disruptions")] == ["Running", 1, 1]
    assert nodes_of(cluster, "") == ["n2"] * 3


def test_pods_that_tolerate_a_dead_node_for_ever_are_removed_too(cluster, operator, make_job):
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 0})
    cluster.lose_node("n1", evicts_after=10**6)
    live(cluster, operator, 400)
    assert (cluster.status()["phase"], cluster.status()["failedNodes"]) == ("Running", ["n1"])


def test_an_operator_that_may_not_remove_pods_waits_without_a_deadline_until_somebody_does(cluster, make_job):
    operator = FakeOperator(cluster, lost_node_seconds=0)
    start(cluster, operator, make_job, runPolicy={"startupDeadlineSeconds": 150})
    cluster.lose_node("n1", evicts_after=60)
    live(cluster, operator, 600)
    assert cluster.status()["phase"] == "Starting"
    assert cluster.condition("LearnerRunning")["message"].endswith("2 pods are stopping on node n1")
    for pod in cluster.pods():
        cluster.delete("Pod", "default", pod["metadata"]["name"], force=True)
    live(cluster, operator, 60)
    assert cluster.status()["phase"] == "Running"


def test_a_node_that_comes_back_in_time_costs_no_restart_and_excuses_no_later_failure(cluster, operator, make_job):
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 0})
    cluster.lose_node("n1")
    live(cluster, operator, 60)
    cluster.lost_nodes.clear()
    live(cluster, operator, 400)
    assert (cluster.status()["phase"], cluster.status()["restarts"]) == ("Running", 0)
    fail_gang(cluster, operator)
    assert cluster.condition("Failed")["reason"] == "BackoffLimitExceeded"


def test_an_eviction_that_is_called_off_excuses_no_later_failure(cluster, operator, make_job):
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 0})
    (pod,) = cluster.pods("learner")
    cluster.set_status(pod, {**pod["status"], "conditions": [{"type": "DisruptionTarget", "status": "True"}]})
    operator.run(2)
    fail_gang(cluster, operator)
    assert cluster.condition("Failed")["reason"] == "BackoffLimitExceeded"


def test_failure_caused_by_a_dead_peer_node_counts_as_a_disruption(cluster, operator, make_job):
    start(cluster, operator, make_job, learner={"replicas": 2}, runPolicy={"backoffLimit": 0})
    cluster.pods("learner")[1]["spec"]["nodeName"] = "n2"
    cluster.lose_node("n2")
    cluster.end("learner", 1, message="NCCL timed out")
    live(cluster, operator, 400)
    assert [cluster.status()[key] for key in ("phase", "disruptions", "failedNodes")] == ["Running", 1, ["n2"]]


def test_a_job_on_a_dead_node_can_be_suspended(cluster, operator, make_job):
    start(cluster, operator, make_job)
    cluster.lose_node("n1")
    cluster.suspend(True)
    live(cluster, operator, 330)
    assert (cluster.status()["phase"], cluster.pods()) == ("Suspended", [])


def test_restarts_avoid_the_nodes_on_which_the_learner_failed_and_messages_name_them(cluster, operator, make_job):
    start(cluster, operator, make_job, runPolicy={"backoffLimit": 3})
    for node in ("n1", "n2", "n3"):
        assert nodes_of(cluster, "learner") == [node]
        fail_gang(cluster, operator, "CUDA error: uncorrectable ECC error")
        assert f"on node {node}: Error" in cluster.condition("LearnerRunning")["message"]
        assert any(f"on node {node}:" in event["message"] for event in cluster.events)
        live(cluster, operator, 80)
    assert cluster.status()["failedNodes"] == ["n1", "n2", "n3"]
    assert nodes_of(cluster, "learner") == ["n1"], "with no other node left, not the last one again"
    fail_gang(cluster, operator)
    assert "on node n1" in cluster.condition("Failed")["message"]


@pytest.mark.parametrize(("mirror", "node"), [({}, "n1"), ({"mirror": {"url": "s3://bucket/run"}}, "n2")])
def test_a_learner_is_not_sent_away_from_checkpoints_on_a_host_path(cluster, operator, make_job, mirror, node):
    start(cluster, operator, make_job, storage={"volume": {"hostPath": {"path": "/data"}}, **mirror})
    assert cluster.status()["progress"]["iteration"]
    fail_gang(cluster, operator)
    live(cluster, operator, 30)
    assert nodes_of(cluster, "learner") == [node]


def test_the_user_s_own_affinity_stays(cluster, operator, make_job):
    preference = {"weight": 1, "preference": {"matchExpressions": [{"key": "zone", "operator": "Exists"}]}}
    start(cluster, operator, make_job, learner={"affinity": {"nodeAffinity": {PREFERRED: [preference]}}})
    fail_gang(cluster, operator)
    live(cluster, operator, 30)
    pods = cluster.get("Job", "default", "a-learner-1")["spec"]["template"]["spec"]
    assert [term["weight"] for term in pods["affinity"]["nodeAffinity"][PREFERRED]] == [1, 100]


def test_an_allocator_that_shares_the_faulty_node_leaves_it_before_the_learner_restarts(cluster, operator, make_job):
    start(cluster, operator, make_job, storage={"accessModes": ["ReadWriteOnce"]})
    fail_gang(cluster, operator)
    cluster.wait(60)
    assert "Create Job a-learner-1" not in told(operator.refresh().look())
    cluster.step(2)
    assert cluster.active_pods("allocator") == []
    assert "Create Job a-learner-1" in told(operator.refresh().look())
    operator.progress = WORKING
    live(cluster, operator, 40)
    assert (cluster.status()["phase"], len(cluster.active_pods("allocator"))) == ("Running", 1)


def crash_servers(cluster, message="Segmentation fault", *, reason="Error", num_restarts=3):
    last = {"exitCode": 1, "reason": reason, "message": message}
    cluster.stuck["rollout"] = new_pod("rollout", waiting={"reason": "CrashLoopBackOff"}, last=last)["status"]
    cluster.stuck["rollout"]["containerStatuses"][0]["restartCount"] = num_restarts


@pytest.mark.parametrize(
    ("phase", "crash", "moves"),
    [
        ("Running", {}, True),
        ("Running", {"num_restarts": 1}, False),
        ("Running", {"reason": "OOMKilled"}, False),
        ("Fresh", {"message": "error: unrecognized arguments: --typo"}, False),
        ("Fresh", {"message": "CUDA error: uncorrectable ECC error encountered"}, True),
    ],
)
def test_a_crashing_server_is_moved_once_unless_its_settings_may_be_the_cause(
    cluster, operator, make_job, phase, crash, moves
):
    start(cluster, operator, make_job, until=phase)
    crash_servers(cluster, **crash)
    operator.run(6)
    assert cluster.status().get("failedNodes", []) == ["n1"] * moves
    assert cluster.log.count("patch Deployment a-rollout") == moves


@pytest.mark.parametrize(
    ("message", "blamed"), [("ServerError: no answer", ["n2"]), ("CUDA error: uncorrectable ECC error", ["n2", "n1"])]
)
def test_learner_failure_from_missing_servers_does_not_blame_its_node(cluster, operator, make_job, message, blamed):
    start(cluster, operator, make_job)
    cluster.pods("rollout")[0]["spec"]["nodeName"] = "n2"
    crash_servers(cluster)
    operator.run(1)
    fail_gang(cluster, operator, message)
    cluster.stuck.clear()
    operator.run(15)
    assert (cluster.status()["restarts"], cluster.status()["failedNodes"]) == (1, blamed)


@pytest.mark.parametrize("servers_crash", [False, True])
def test_servers_that_share_the_learner_s_claim_leave_the_node_with_it(cluster, operator, make_job, servers_crash):
    cluster.add_claim("own", "ReadWriteOnce")
    code = {"path": "own", "volume": {"persistentVolumeClaim": {"claimName": "own"}}}
    storage = {"accessModes": ["ReadWriteOnce"]}
    start(cluster, operator, make_job, code=code, model={"path": "own/policy"}, storage=storage)
    if servers_crash:
        crash_servers(cluster)
        operator.run(1)
    fail_gang(cluster, operator, "RolloutError: no answer" if servers_crash else "uncorrectable ECC error")
    cluster.stuck.clear()
    operator.run(3)
    assert cluster.active_pods("") == []
    operator.progress = WORKING
    live(cluster, operator, 80)
    assert (cluster.status()["phase"], cluster.status()["failedNodes"]) == ("Running", ["n1"])
    assert (nodes_of(cluster, "learner"), len(cluster.active_pods(""))) == (["n2"], 3)


def test_working_servers_stay_on_a_node_on_which_the_learner_has_failed(cluster, operator, make_job):
    start(cluster, operator, make_job)
    fail_gang(cluster, operator)
    operator.run(15)
    assert cluster.status()["failedNodes"] == ["n1"]
    assert "patch Deployment a-rollout" not in cluster.log


@pytest.mark.parametrize(
    ("message", "blamed"),
    [("ServerError: no answer", []), ("KeyError: 'a'", ["n1"])],
)
def test_learner_message_decides_node_blame_while_some_servers_work(cluster, operator, make_job, message, blamed):
    start(cluster, operator, make_job, rollout={"replicas": 2})
    cluster.end("learner", 1, message=message)
    cluster.step(2)
    cluster.set_status(cluster.pods("rollout")[0], new_pod("rollout", phase="Pending")["status"])
    operator.refresh().look()
    assert [node for node in [cluster.status()["lastFailure"].get("node")] if node] == blamed


UPLOADED = {
    "code": {"path": "own", "volume": {"persistentVolumeClaim": {"claimName": "own"}}},
    "model": {"path": "own/policy"},
    "storage": {"accessModes": ["ReadWriteOnce"]},
    "runPolicy": {"backoffLimit": 0, "startupDeadlineSeconds": 120},
}


def test_servers_on_a_gpu_that_is_faulty_from_the_start_take_the_learner_to_another_node(cluster, operator, make_job):
    cluster.add_claim("own", "ReadWriteOnce")
    crash_servers(cluster, "CUDA error: uncorrectable ECC error encountered")
    start(cluster, operator, make_job, until="Starting", **UPLOADED)
    assert cluster.condition("LearnerRunning")["reason"] == "ServersCrashing"
    assert "uncorrectable ECC error" in cluster.status()["message"]
    operator.run(3)
    cluster.stuck.clear()
    operator.progress = WORKING
    live(cluster, operator, 200)
    assert [cluster.status()[key] for key in ("phase", "restarts", "disruptions")] == ["Running", 1, 1]
    assert nodes_of(cluster, "learner") == ["n2"]


def test_faulty_gpu_without_a_spare_node_costs_one_restart_then_hits_the_deadline(cluster, operator, make_job):
    cluster.add_claim("own", "ReadWriteOnce")
    cluster.nodes = ["n1"]
    crash_servers(cluster, "CUDA error: uncorrectable ECC error encountered")
    start(cluster, operator, make_job, until="Starting", **UPLOADED)
    live(cluster, operator, 300)
    assert (cluster.condition("Failed")["reason"], cluster.status()["restarts"]) == ("StartupDeadlineExceeded", 1)


@pytest.mark.parametrize(("replacement_starts", "phase"), [(True, "Running"), (False, "Failed")])
def test_a_server_on_a_dead_node_pauses_the_startup_deadline_until_it_is_replaced(
    cluster, make_job, replacement_starts, phase
):
    operator = FakeOperator(cluster, lost_node_seconds=0)
    cluster.stuck["rollout"] = new_pod("rollout", phase="Pending")["status"]
    start(cluster, operator, make_job, until="Starting", runPolicy={"startupDeadlineSeconds": 120})
    cluster.pods("rollout")[0]["spec"]["nodeName"] = "n3"
    cluster.lose_node("n3")
    live(cluster, operator, 290)
    assert (cluster.status()["phase"], cluster.status()["startup"]["stage"]) == ("Starting", "waiting for a lost node")
    if replacement_starts:
        cluster.stuck.clear()
    live(cluster, operator, 200)
    assert cluster.status()["phase"] == phase


def test_an_allocator_on_a_dead_node_is_not_replaced_while_it_may_still_write(cluster, operator, make_job):
    start(cluster, operator, make_job)
    cluster.pods("allocator")[0]["spec"]["nodeName"] = "n3"
    cluster.lose_node("n3", evicts_after=60)
    live(cluster, operator, 200)
    assert cluster.get("Deployment", "default", "a-allocator")["spec"]["replicas"] == 0
    assert nodes_of(cluster, "allocator") == ["n3"]
    live(cluster, operator, 200)
    assert (nodes_of(cluster, "allocator"), cluster.status()["phase"]) == (["n1"], "Running")


@pytest.mark.parametrize(
    ("exit_code", "output", "phase"),
    [
        (78, "CpuBuildError: in any words", "Failed"),
        (1, "RuntimeError: anything else", "Starting"),
    ],
)
def test_a_server_with_gpus_and_a_vllm_for_cpus_ends_the_job(cluster, operator, make_job, exit_code, output, phase):
    status = new_pod("vllm", waiting={"reason": "CrashLoopBackOff"}, last={"exitCode": exit_code, "message": output})
    cluster.stuck["rollout"] = status["status"]
    start(cluster, operator, make_job, until="Starting")
    assert (cluster.status()["phase"], output in cluster.status()["message"]) == (phase, True)
