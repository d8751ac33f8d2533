"""Dead and faulty nodes, deleted Jobs and restores, with Kubernetes' own scheduler and controllers.

The nodes are objects whose statuses the test writes.
"""

import json
from datetime import UTC, datetime, timedelta

import pytest

pytestmark = pytest.mark.slow


@pytest.fixture
def add_node(bench):
    """Creates a node that only this test's pods can use, and returns its name."""
    names = []

    def add(*, cpus, gpus=0):
        names.append(f"{bench.namespace}-{len(names) + 1}")
        now = datetime.now(UTC).isoformat(timespec="seconds")
        room = {"cpu": cpus, "memory": f"{4 * cpus}Gi", "pods": 20, "nvidia.com/gpu": gpus}
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": now, "lastTransitionTime": now}
        node = {
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {"name": names[-1], "labels": {"gvm-test": bench.namespace}},
            "status": {"capacity": room, "allocatable": room, "conditions": [ready]},
        }
        bench.kubectl("create", "-f", "-", stdin=json.dumps(node))
        return names[-1]

    yield add
    bench.kubectl("delete", "node", *names)


@pytest.fixture
def nodes(add_node):
    """Two nodes. The scheduler prefers the first, which is larger."""
    return [add_node(cpus=64), add_node(cpus=8)]


def apply_on_nodes(bench, roles, **policy):
    # Without heartbeats, the nodes are soon tainted.
    pods = {
        "nodeSelector": {"gvm-test": bench.namespace},
        "tolerations": [{"operator": "Exists"}],
        "resources": {"requests": {"cpu": 2, "memory": "4Gi"}},
    }
    storage = {"volume": {"hostPath": {"path": "/data"}}}
    bench.apply("a", spec={**dict.fromkeys(roles, pods), "storage": storage, "runPolicy": policy})


def start_on_nodes(bench, wait, **policy):
    apply_on_nodes(bench, ("learner", "allocator"), **policy)
    placed = [wait(lambda role=role: node_of(bench, role)) for role in ("learner", "allocator")]
    bench.run_all("a")
    bench.until_phase("a", "Running")
    return placed


def node_of(bench, role):
    return next((pod["spec"].get("nodeName") for pod in bench.live_pods("a", role)), None)


def test_after_a_failure_the_scheduler_chooses_another_node(bench, operator, wait, nodes) -> None:
    assert start_on_nodes(bench, wait)[0] == nodes[0]
    bench.end_learner("a", exit_code=1, message="CUDA error: uncorrectable ECC error")
    assert f"on node {nodes[0]}" in bench.until_condition("a", "LearnerRunning", reason="Error")["message"]
    wait(lambda: bench.status("a").get("lastFailure"))
    bench.kubectl("delete", "job", "a-learner-0")  # as a clean-up policy would
    wait(lambda: bench.exists("Job", "a-learner-1"))
    assert wait(lambda: node_of(bench, "learner")) == nodes[1]


def test_the_pods_of_a_dead_node_are_replaced_only_after_they_were_removed(bench, operator, wait, nodes) -> None:
    def stop_responding(seconds_ago):
        since = (datetime.now(UTC) - timedelta(seconds=seconds_ago)).isoformat(timespec="seconds")
        unready = {"type": "Ready", "status": "False", "lastTransitionTime": since}
        for pod in old:
            bench.set_pod(pod, conditions=[{"type": "ContainersReady", "status": "True"}, unready])

    def uids(role):
        return {pod["metadata"]["uid"] for pod in bench.pods("a", role)}

    assert start_on_nodes(bench, wait, backoffLimit=0) == [nodes[0]] * 2
    old = [*bench.pods("a", "learner"), *bench.pods("a", "allocator")]
    before = uids("learner") | uids("allocator")
    bench.kubectl("label", "node", nodes[0], "gvm-test-")  # these pods would tolerate its taints
    stop_responding(0)
    wait(
        lambda: "deletionTimestamp" in bench.pods("a", "allocator")[0]["metadata"], what="the allocator is scaled to 0"
    )
    bench.kubectl("delete", "pod", old[0]["metadata"]["name"], "--wait=false")  # as the taint manager would
    wait(lambda: "stopping on node" in bench.condition("a", "LearnerRunning")["message"])
    assert uids("learner") | uids("allocator") == before
    stop_responding(300)
    wait(lambda: not (uids("learner") | uids("allocator")) & before, what="the old pods are removed")
    wait(lambda: node_of(bench, "learner") == node_of(bench, "allocator") == nodes[1])
    wait(lambda: bench.status("a")["restarts"], what="the status, which is written after the objects")
    assert [bench.status("a")[key] for key in ("restarts", "disruptions", "failedNodes")] == [1, 1, nodes[:1]]


def test_a_server_that_keeps_crashing_leaves_its_node(bench, operator, wait, nodes) -> None:
    def placed_servers():
        pods = [pod for pod in bench.pods("a", "rollout") if "deletionTimestamp" not in pod["metadata"]]
        return {(pod["metadata"]["name"], node) for pod in pods if (node := pod["spec"].get("nodeName"))}

    apply_on_nodes(bench, ["rollout"])
    bench.patch("a", {"rollout": {"replicas": 3}})
    wait(lambda: len(placed_servers()) == 3)
    before = placed_servers()
    crashing = next(pod for pod in bench.pods("a", "rollout") if pod["spec"]["nodeName"] == nodes[0])
    bench.run_all("a", num_servers=3)
    bench.until_phase("a", "Running")
    container = {"name": "vllm", "image": "x", "imageID": "x", "ready": False, "restartCount": 3}
    container |= {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": {"exitCode": 1}}}
    unready = [{"type": kind, "status": "False"} for kind in ("Ready", "ContainersReady")]
    bench.set_pod(crashing, containerStatuses=[container], conditions=unready)
    assert [node for _, node in wait(lambda: placed_servers() - before)] == nodes[1:]
    wait(lambda: before - placed_servers() == {(crashing["metadata"]["name"], nodes[0])}, what="the others to stay")
    assert wait(lambda: bench.status("a").get("failedNodes")) == nodes[:1]


def test_a_learner_that_is_starting_on_a_dead_node_restarts_elsewhere(bench, operator, wait, nodes) -> None:
    dead = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
    bench.kubectl("patch", "node", nodes[0], "--subresource=status", "-p", json.dumps(dead))
    apply_on_nodes(bench, ["learner"], backoffLimit=0)
    assert nodes[0] in bench.until_condition("a", "LearnerRunning", reason="NodeNotReady")["message"]
    name = bench.pods("a", "learner")[0]["metadata"]["name"]
    bench.kubectl("delete", "pod", name, "--force", "--grace-period=0")  # as after lostNodeSeconds
    wait(lambda: bench.status("a").get("failedNodes") == nodes[:1])
    assert wait(lambda: node_of(bench, "learner")) == nodes[1]


def test_a_job_fills_exactly_its_nodes_also_after_a_server_has_taken_the_learners_place(
    bench, operator, wait, add_node
) -> None:
    def with_gpus(num):
        return {
            "nodeSelector": {"gvm-test": bench.namespace},
            "tolerations": [{"operator": "Exists"}],
            "imagePullPolicy": "Never",
            "resources": {"requests": {"cpu": 4 * num}, "limits": {"nvidia.com/gpu": num}},
        }

    def placed():
        for pod in bench.pods("a", "rollout"):
            if "deletionTimestamp" in pod["metadata"]:  # as its kubelet would
                bench.cluster.delete("Pod", bench.namespace, pod["metadata"]["name"], force=True)
        roles = [bench.live_pods("a", role) for role in ("learner", "rollout")]
        return [sum("nodeName" in pod["spec"] for pod in pods) for pods in roles]

    for _ in range(4):
        add_node(cpus=64, gpus=8)
    spec = {"learner": with_gpus(6) | {"processesPerNode": 6}, "rollout": with_gpus(2) | {"replicas": 13}}
    bench.apply("a", spec=spec | {"storage": {"volume": {"hostPath": {"path": "/data"}}}})
    wait(lambda: placed() == [1, 13])
    bench.run_all("a", num_servers=13)
    bench.until_phase("a", "Running")

    bench.patch("a", {"rollout": {"replicas": 14}})  # one waits, as does the replacement of an evicted server
    bench.wait_for_pods("a", "rollout", 14)
    bench.end_learner("a", exit_code=1)
    wait(lambda: placed() == [0, 14])
    wait(lambda: placed() == [1, 13])


def test_a_job_adopts_its_objects_after_they_were_orphaned(bench, operator, wait) -> None:
    bench.apply("a")
    bench.run_all("a")
    bench.until_phase("a", "Running")
    pods = bench.children("a", "Pod")
    bench.kubectl("delete", "gvmtrainingjob", "a", "--cascade=orphan")
    bench.apply("a")
    bench.until_phase("a", "Running")
    assert bench.children("a", "Pod") == pods
    bench.kubectl("delete", "gvmtrainingjob", "a")
    kinds = "pods,deployments,jobs,services,configmaps,secrets,networkpolicies"
    wait(lambda: not bench.kubectl("get", kinds, "-l", "gvm.rlhflow.dev/job=a", "-o", "name").strip())
