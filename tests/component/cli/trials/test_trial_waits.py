"""What a trial in a cluster says about a job that waits."""

from types import SimpleNamespace

import pytest
from cluster_in_memory import FakeCluster, FakeOperator, new_job, new_pod

from gvm_api.status import Condition, JobStatus
from gvm_cli.trials import in_cluster

NO_NODE = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}


class Job:
    """A job in memory, for which 30 s pass between two looks."""

    name = "a"

    def __init__(self, learner, **policy):
        self.cluster = FakeCluster()
        self.cluster.apply(new_job(runPolicy=policy))
        self.cluster.stuck["learner"] = learner
        self.operator, self.num_looks = FakeOperator(self.cluster), 0

    def read(self):
        self.num_looks += 1
        self.cluster.wait(30)
        self.operator.run(3)
        return self.cluster.job()

    poll = read


@pytest.fixture(autouse=True)
def _without_pauses(monkeypatch):
    monkeypatch.setattr(in_cluster.time, "sleep", lambda _: None)


def mounting(message):
    return new_pod(phase="Pending", waiting={"reason": "FailedMount", "message": message})["status"]


def unscheduled(message):
    return {"phase": "Pending", "conditions": [{**NO_NODE, "message": message}]}


@pytest.mark.parametrize(
    ("learner", "remedy"),
    [
        (mounting('MountVolume.SetUp failed: configmap "task" not found'), "create the ConfigMap"),
        (unscheduled('0/1 nodes are available: persistentvolumeclaim "task" not found'), "gvm upload"),
    ],
)
def test_something_that_does_not_exist_ends_the_trial_at_once(learner, remedy):
    job = Job(learner)
    outcome, _ = in_cluster._follow(job, 3600)
    assert (job.num_looks, '"task" not found' in str(outcome.failure)) == (1, True)
    assert remedy in outcome.hints[0]


@pytest.mark.parametrize(
    ("policy", "limit"),
    [({"activeDeadlineSeconds": 100}, "--timeout 100"), ({"startupDeadlineSeconds": 100}, "startupDeadlineSeconds")],
)
def test_transient_wait_times_out_with_its_cause_and_the_configured_limit(policy, limit):
    job = Job(unscheduled("0/3 nodes are available: 3 Insufficient nvidia.com/gpu"), **policy)
    outcome, _ = in_cluster._follow(job, 100)
    assert job.num_looks > 3
    assert limit in str(outcome.failure)
    assert "Insufficient nvidia.com/gpu" in str(outcome.failure)
    assert "add or free nodes" in outcome.hints[0]
    assert "activeDeadlineSeconds" not in f"{outcome.failure} {outcome.hints}"


@pytest.mark.parametrize(
    ("kind", "reason", "message", "subject"),
    [
        ("LearnerRunning", "ProvisioningFailed", "", "volume"),
        ("LearnerRunning", "Unschedulable", "pod has unbound immediate PersistentVolumeClaims", "volume"),
        ("LearnerRunning", "Unschedulable", "Insufficient nvidia.com/gpu", ""),
        ("Accepted", "Accepted", "the spec is valid, but spec.code.volume.persistentVolumeClaim has no effect", ""),
    ],
)
def test_the_volume_is_blamed_by_a_reason_or_by_the_scheduler(kind, reason, message, subject):
    condition = Condition(type=kind, status="False", reason=reason, message=message, last_transition_time="")
    assert in_cluster._subject(JobStatus(conditions=(condition,))) == subject


def test_the_progress_of_a_trial_counts_no_iterations(capsys):
    steps = [("Starting", "0/1 pods are running"), ("Running", "iteration 0 of 1"), ("Succeeded", "0 iterations")]
    condition = {"type": "LearnerRunning", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}
    statuses = (
        {"phase": phase, "message": text, "conditions": [condition | {"reason": phase, "message": text}]}
        for phase, text in steps
    )
    manifests = (new_job() | {"status": status} for status in statuses)
    in_cluster._follow(SimpleNamespace(name="a", read=manifests.__next__, poll=manifests.__next__), 3600)
    assert capsys.readouterr().err.splitlines() == ["Starting: 0/1 pods are running", "Running", "Succeeded"]
