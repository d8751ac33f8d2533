"""Priorities and the maximum execution time reach the Workload, and Accepted names what does not."""

import pytest
from played_kueue import PRIORITY, QUEUE, TIME_LIMIT, Kueue, run


@pytest.fixture(autouse=True)
def _classes(kueue: Kueue) -> None:
    kueue.make("WorkloadPriorityClass", "low", value=1)
    kueue.make("WorkloadPriorityClass", "high", value=100)
    kueue.make("PriorityClass", "gold", value=1000)
    kueue.make("PriorityClass", "silver", value=500)


@pytest.mark.parametrize(
    ("before", "after", "now", "later"),
    [("low", "high", 100, 100), (None, "high", None, 100), ("low", None, 1, None), ("low", "typo", 1, 1)],
)
def test_a_changed_priority_applies_as_soon_as_kueue_allows(cluster, operator, kueue, queue, before, after, now, later):
    queue({PRIORITY: before} if before else {})
    kueue.admit()
    run(cluster, operator)
    kueue.label(PRIORITY, after)
    operator.run(1)
    assert (cluster.status()["phase"], kueue.workload["spec"].get("priority")) == ("Running", now)
    assert (PRIORITY in cluster.condition("Accepted")["message"]) == (now != 100)
    kueue.evict()
    operator.run(3)
    assert kueue.workload["spec"].get("priority") == later


@pytest.mark.parametrize(
    ("labels", "group", "value"), [({}, "scheduling.k8s.io", 1000), ({PRIORITY: "low"}, "kueue.x-k8s.io", 1)]
)
def test_the_learner_s_priority_class_counts_without_a_label(kueue, queue, labels, group, value):
    queue(labels, learner={"priorityClassName": "gold"}, rollout={"priorityClassName": "silver"})
    assert (kueue.workload["spec"]["priorityClassRef"]["group"], kueue.workload["spec"]["priority"]) == (group, value)


def test_execution_time_adds_up_over_admissions(cluster, operator, kueue, queue):
    queue({TIME_LIMIT: "300"})
    for total in (100, 200):
        kueue.admit()
        cluster.wait(100)
        kueue.evict()
        operator.run(2)
        assert kueue.status["accumulatedPastExecutionTimeSeconds"] == total
    assert kueue.workload["spec"]["maximumExecutionTimeSeconds"] == 300
    cluster.patch("Workload", "default", "gvmtrainingjob-a", {"spec": {"active": False}})
    operator.run(1)
    assert "to queue the job again, suspend and resume it" in cluster.status()["message"]
    for suspend in (True, False):
        cluster.suspend(suspend)
        operator.run(1)
    assert (kueue.workload["spec"]["maximumExecutionTimeSeconds"], kueue.status) == (300, {})


@pytest.mark.parametrize(
    ("label", "value", "words"),
    [
        (TIME_LIMIT, "5", ": 5 only applies from the job's next admission"),
        (TIME_LIMIT, "1h", ": '1h' has no effect"),
        (TIME_LIMIT, "0", ": '0' has no effect"),
        (QUEUE, "other", ": 'other' only applies"),
        ("kueue.x-k8s.io/prebuilt-workload-name", "mine", " has no effect"),
    ],
)
def test_a_label_that_cannot_apply_is_named_and_stops_nothing(cluster, operator, kueue, queue, label, value, words):
    queue()
    kueue.admit()
    run(cluster, operator)
    kueue.label(label, value)
    assert operator.refresh().look().actions == ()
    assert label + words in cluster.condition("Accepted")["message"]


def test_a_job_that_is_scaled_down_says_that_it_keeps_its_quota_and_can_grow_back(cluster, operator, kueue, queue):
    queue(rollout={"replicas": 4})
    kueue.admit()
    run(cluster, operator)
    cluster.edit("rollout", replicas=1)
    operator.run(2)
    assert "spec.rollout.replicas: the job holds quota for 4" in cluster.condition("Accepted")["message"]
    cluster.edit("rollout", replicas=4)
    operator.run(2)
    assert len(cluster.active_pods("rollout")) == 4
