"""Time per stage, and the idle fraction of each role."""

from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from gvm_trainer.records import stopwatch
from gvm_trainer.records.stopwatch import STAGES, Stopwatch
from gvm_trainer.rollouts.downtime import Downtime


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=100.0)
    monkeypatch.setattr(stopwatch, "time", SimpleNamespace(perf_counter=lambda: clock.now))
    return clock


def go_through(watch, clock, **seconds):
    for stage, duration in seconds.items():
        with watch.measure(stage):
            clock.now += duration


def test_a_role_idles_while_the_other_works(clock):
    watch = Stopwatch()
    go_through(watch, clock, plan=1, pilot=1, main=4, train=3, records=1)
    assert watch.idle() == pytest.approx({"rollout": 0.5, "learner": 0.7})
    spent = {"plan": 1, "pilot": 1, "main": 4, "train": 3, "records": 1, "total": 10}
    assert watch.read() == dict.fromkeys(STAGES, 0) | spent


def test_sync_keeps_both_roles_busy(clock):
    watch = Stopwatch()
    assert watch.idle() == {"rollout": 0.0, "learner": 0.0}
    go_through(watch, clock, sync=10)
    assert watch.idle() == {"rollout": 0.0, "learner": 0.0}


def test_time_in_which_several_stages_run_counts_once(clock):
    watch = Stopwatch()
    go_through(watch, clock, plan=1)
    with watch.alongside("main"), watch.alongside("main"):
        go_through(watch, clock, train=5, sync=1)
    go_through(watch, clock, sync=2, records=1)
    assert watch.idle() == pytest.approx({"rollout": 0.2, "learner": 0.2})
    assert watch.read()["main"] == 0


def test_servers_that_sample_ahead_are_busy_while_the_next_iteration_is_planned(clock):
    watch, sampling = Stopwatch(), ExitStack()
    sampling.enter_context(watch.alongside("main"))
    go_through(watch, clock, train=7, records=1)
    assert watch.idle()["rollout"] == 0
    watch.restart()
    go_through(watch, clock, plan=3)
    sampling.close()
    go_through(watch, clock, train=1)
    assert watch.idle() == pytest.approx({"rollout": 0.25, "learner": 0.75})
    assert watch.read()["total"] == 4


@pytest.fixture
def downtime(clock, monkeypatch):
    monkeypatch.setattr("gvm_trainer.rollouts.downtime.time", stopwatch.time)
    return Downtime()


@pytest.mark.parametrize("stage", ["sync", "main", "evaluate"])
def test_waiting_for_servers_is_idle_time_and_belongs_to_no_stage(clock, downtime, stage):
    watch = Stopwatch(downtime.seconds)
    go_through(watch, clock, train=8)
    with watch.measure(stage):
        with downtime.waiting():
            clock.now += 40
            with downtime.waiting():  # another request
                clock.now += 50
        clock.now += 2
    assert watch.read() == dict.fromkeys(STAGES, 0) | {"train": 8, stage: 2, "total": 100}
    assert watch.idle() == pytest.approx({"rollout": 0.98, "learner": 0.9 if stage == "sync" else 0.92})


def test_a_learner_that_trains_during_an_outage_is_busy(clock, downtime):
    watch = Stopwatch(downtime.seconds)
    with watch.alongside("main"), downtime.waiting():
        go_through(watch, clock, train=6, sync=4)
        assert watch.idle() == pytest.approx({"rollout": 1, "learner": 0.4})
        assert (watch.read()["train"], watch.read()["sync"]) == (6, 0)
        watch.restart()
        go_through(watch, clock, plan=1)
    go_through(watch, clock, sync=3)
    assert watch.idle() == pytest.approx({"rollout": 0.25, "learner": 0.25})
