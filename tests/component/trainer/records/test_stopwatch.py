"""Time per stage, and the idle fraction of each role."""

import time

import pytest

from gvm_trainer.records.stopwatch import STAGES, Stopwatch, idle_fractions


def test_a_role_idles_while_the_other_works() -> None:
    seconds = {**dict.fromkeys(STAGES, 0.0), "pilot": 1.0, "main": 4.0, "train": 3.0, "plan": 1.0, "total": 10.0}
    assert idle_fractions(seconds) == pytest.approx({"rollout": 0.5, "learner": 0.7})


def test_sync_keeps_both_roles_busy_and_idle_fractions_are_never_negative() -> None:
    seconds = {**dict.fromkeys(STAGES, 0.0), "sync": 10.0, "total": 10.0}
    assert idle_fractions(seconds) == {"rollout": 0.0, "learner": 0.0}
    assert idle_fractions({**seconds, "total": 0.0}) == {"rollout": 0.0, "learner": 0.0}


def test_overlapped_stage_keeps_its_role_busy_and_adds_no_time() -> None:
    watch = Stopwatch()
    with watch.measure("train"):
        time.sleep(0.01)
    watch.hide("main", 0.01)
    assert watch.read()["main"] == 0
    idle = watch.idle()
    assert 0 <= idle["learner"] < 1
    assert 0 <= idle["rollout"] < 1


def test_stages_are_counted_apart_and_within_the_total() -> None:
    watch = Stopwatch()
    with watch.measure("pilot"), watch.measure("main"):
        pass
    seconds = watch.read()
    assert list(seconds) == [*STAGES, "total"]
    assert 0 < seconds["main"] <= seconds["pilot"] <= seconds["total"]
    assert seconds["train"] == 0
