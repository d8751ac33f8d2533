"""The report's advice on the numbers of servers and learner processes. `test_scale` compares it with a simulation."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from cluster_in_memory import new_job

from gvm_api.iteration import IterationRecord
from gvm_api.load import validate_job
from gvm_cli.records.run import Run
from gvm_cli.report.balance import Size, advice, seconds_with
from gvm_cli.report.cost import cost_table


def run_of(*, sampling: float, used: float, training: float, overlaps: bool = False, **sections: Any) -> Run:
    """Eight servers and eight learner processes with a GPU each, and syncs of 10 s."""
    sections = {
        "model": {"path": "m"},
        "dataset": {"path": "d"},
        "algorithm": {"maxStaleness": int(overlaps)},
        "rollout": {"replicas": 8, "resources": {"limits": {"nvidia.com/gpu": 1}}},
        "learner": {"processesPerNode": 8, "resources": {"limits": {"nvidia.com/gpu": 8}}},
    } | sections
    waited = max(0, sampling - training) if overlaps else sampling
    total = waited + training + 10
    line = IterationRecord(
        iteration=2,
        num_servers=8,
        idle_rollout=1 - (sampling + 10) / total,
        unused_rollout=1 - used / total,
        seconds={"main": waited, "train": training, "sync": 10, "total": total},
    )
    job = validate_job(new_job("sums", **sections))
    return Run(directory=Path(), job=job, status=None, lines=(line,), num_unreadable=0)


@pytest.mark.parametrize(("overlaps", "expected"), [(False, 140 + 120 + 10), (True, 140 + 10)])
def test_only_used_time_is_divided_among_the_servers(overlaps: bool, expected: float) -> None:
    run = run_of(sampling=100, used=40, training=30, overlaps=overlaps)
    assert seconds_with(run.lines[0], run.job.spec, Size(8, 1, 8), Size(4, 1, 2)) == pytest.approx(expected)


@pytest.mark.parametrize(
    ("used", "training", "expected"),
    [
        # Busy all the time, but with stragglers: 4 servers take 110 s instead of 100.
        (10, 100, "With rollout.replicas: 4, an iteration is estimated to take 109% of the time and 82% of the GPU-"),
        (100, 24, "With learner.processesPerNode: 2, an iteration is estimated to take 100% of the time and 62% of"),
        (95, 100, "Other numbers of servers or learner processes are not estimated to save much"),
    ],
)
def test_the_advice_is_the_cheapest_size_that_is_hardly_slower(used: float, training: float, expected: str) -> None:
    assert advice(run_of(sampling=100, used=used, training=training, overlaps=True)).startswith(expected)


def test_advice_moves_gpus_from_the_learner_to_the_servers_if_that_is_cheaper() -> None:
    said = advice(run_of(sampling=100, used=100, training=10))  # 800 / 9 + 80 / 3 + 10 s instead of 120
    assert said.startswith("With rollout.replicas: 9 and learner.processesPerNode: 3, ")
    assert "105% of the time and 78% of the GPU-hours" in said


def test_the_learner_keeps_its_gpus_once_gvm_auto_trains_on_more_of_the_samples() -> None:
    early, late = (run_of(sampling=100, used=100, training=seconds, overlaps=True) for seconds in (40, 95))
    assert "learner.processesPerNode: 4, " in advice(early)
    lines = [(early if at < 40 else late).lines[0].model_copy(update={"iteration": at}) for at in range(2, 60)]
    assert advice(replace(late, lines=tuple(lines))).startswith("Other numbers of servers or learner processes")


def test_processes_on_cpus_are_never_added() -> None:
    run = run_of(sampling=100, used=100, training=24, overlaps=True, rollout={}, learner={"processesPerNode": 8})
    assert advice(run).startswith("With learner.processesPerNode: 2, ")


def test_a_run_that_did_not_record_unused_time_gets_no_advice() -> None:
    run = run_of(sampling=100, used=40, training=90)
    assert ("unused, rollout", "80%") in [row[:2] for row in cost_table(run)]
    earlier = replace(run, lines=(run.lines[0].model_copy(update={"unused_rollout": None}),))
    assert advice(earlier) == ""
    assert "unused, rollout" not in [row[0] for row in cost_table(earlier)]
