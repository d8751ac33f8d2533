"""A setting that an earlier release ignored does not stop a job after the upgrade."""

from typing import Any

import pytest
from played_kueue import TIME_LIMIT, annotated, run

RACK = annotated(required_topology="rack")
UNSUPPORTED = 'couldn\'t assign flavors to pod set learner: Flavor "plain" does not support TopologyAwareScheduling'


@pytest.fixture
def start_earlier(cluster, operator, kueue, queue, monkeypatch) -> Any:
    """Starts a job with the Workload and the status that release 0.9.0 or 0.10.0 gave it."""

    def start(release: str, *, suspends: bool = False, **spec: Any) -> None:
        with monkeypatch.context() as earlier:
            earlier.setattr("gvm_operator.children.queue_labels.time_limit", lambda _: None)
            if release == "0.9.0":
                earlier.setattr("gvm_operator.children.topology.requests", lambda _: {})
            queue({TIME_LIMIT: "5"}, **spec)
            kueue.admit()
            run(cluster, operator)
            cluster.suspend(suspends)
            operator.run(3)
        cluster.patch_status(cluster.job(), {"queue": None})
        assert operator.refresh().look().actions == ()

    return start


@pytest.mark.parametrize(
    ("release", "spec", "requested"),
    [
        ("0.9.0", {"learner": RACK}, []),
        ("0.9.0", {"learner": RACK, "storage": {"accessModes": ["ReadWriteOnce"]}}, []),
        ("0.9.0", {"learner": annotated(slice_size="7")}, []),
        ("0.10.0", {"learner": RACK}, ["learner"]),
    ],
)
def test_a_job_comes_back_as_it_ran(cluster, operator, kueue, start_earlier, release, spec, requested):
    start_earlier(release, **spec)
    for stop in (kueue.evict, lambda: cluster.suspend(True)):
        stop()
        operator.run(3)
        cluster.suspend(False)
        operator.run(1)
        assert list(kueue.topologies) == requested
        assert "maximumExecutionTimeSeconds" not in kueue.workload["spec"]
        kueue.admit()
        run(cluster, operator)
    message = cluster.condition("Accepted")["message"]
    assert f"{TIME_LIMIT}: 5 has no effect" in message
    assert ("ignored topologies" in message) == (not requested)


@pytest.mark.parametrize(
    ("answer", "requested"),
    [(UNSUPPORTED, []), (f"{UNSUPPORTED}, insufficient unused quota in flavor racks", ["learner"])],
)
def test_a_job_that_was_suspended_drops_a_topology_that_its_queue_lacks(
    cluster, operator, kueue, start_earlier, answer, requested
):
    start_earlier("0.9.0", suspends=True, learner=RACK)
    cluster.suspend(False)
    operator.run(1)
    kueue.say("QuotaReserved", "False", "Pending", answer)
    operator.run(1)
    assert list(kueue.topologies) == requested


def test_edited_settings_count(cluster, operator, kueue, start_earlier):
    start_earlier("0.9.0", learner=RACK)
    cluster.suspend(True)
    operator.run(3)
    cluster.edit("learner", **annotated(required_topology="block"))
    kueue.label(TIME_LIMIT, "600")
    cluster.suspend(False)
    operator.run(1)
    assert kueue.topologies["learner"]["required"] == "block"
    assert kueue.workload["spec"]["maximumExecutionTimeSeconds"] == 600
