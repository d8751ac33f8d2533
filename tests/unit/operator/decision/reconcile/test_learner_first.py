"""Servers with GPUs wait for the learner's nodes, and leave while it has no room. Otherwise they stay."""

import pytest

GPU = {"resources": {"limits": {"nvidia.com/gpu": 1}}}
FULL = "0/4 nodes are available: 4 Insufficient nvidia.com/gpu."


def refused(message):
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message}
    return {"phase": "Pending", "conditions": [condition]}


def beside(role):
    term = {"topologyKey": "rack", "labelSelector": {"matchLabels": {"app.kubernetes.io/component": role}}}
    return {"affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}}


@pytest.mark.parametrize(
    ("learner", "rollout", "status", "num_servers"),
    [
        (GPU, GPU, {"phase": "Pending"}, 0),
        (GPU, GPU, refused(FULL), 0),
        (GPU | beside("learner"), GPU, refused(FULL), 0),
        (GPU, GPU, refused("pod has unbound immediate PersistentVolumeClaims"), 3),
        (GPU, {}, refused(FULL), 3),
        (GPU | {"nodeSelector": {"pool": "a"}}, GPU | {"nodeSelector": {"pool": "b"}}, refused(FULL), 3),
        (GPU | beside("rollout"), GPU, refused(FULL), 3),
        (
            GPU,
            GPU | {"podTemplate": {"metadata": {"labels": {"scheduling.x-k8s.io/pod-group": "a"}}}},
            refused(FULL),
            3,
        ),
    ],
    ids=["undecided", "no room", "one rack", "other cause", "on CPUs", "other pool", "needs servers", "one gang"],
)
def test_servers_start_after_the_learner_if_they_could_take_its_place(
    cluster, operator, make_job, learner, rollout, status, num_servers
):
    cluster.stuck["learner"] = status
    cluster.apply(make_job(learner=learner, rollout=rollout | {"replicas": 3}))
    operator.run(5)
    assert len(cluster.active_pods("rollout")) == num_servers
    cluster.stuck.clear()
    operator.run(5)
    assert len(cluster.active_pods("rollout")) == 3


@pytest.mark.parametrize(("status", "num_kept"), [({"phase": "Pending"}, 3), (refused(FULL), 0)])
def test_at_a_restart_servers_only_leave_if_the_learner_has_no_room(cluster, operator, make_job, status, num_kept):
    cluster.apply(make_job(learner=GPU, rollout=GPU | {"replicas": 3}))
    operator.run(5)
    before = {pod["metadata"]["uid"] for pod in cluster.active_pods("rollout")}
    cluster.end("learner", 1)
    cluster.stuck["learner"] = status
    operator.run(20)
    cluster.stuck.clear()
    operator.run(5)
    after = {pod["metadata"]["uid"] for pod in cluster.active_pods("rollout")}
    assert (cluster.status()["restarts"], len(after), len(before & after)) == (1, 3, num_kept)
