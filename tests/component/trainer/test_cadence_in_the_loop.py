"""The real loop follows its own times, here with limits so low that milliseconds count as hours."""

import pytest
import yaml
from tests.support.lab import stand_ins

from gvm_runs.directory import RunDirectory
from gvm_runs.figures import cadence


@pytest.mark.parametrize(
    ("limits", "evaluated", "saved"),
    [
        ({}, [0, 5, 10, 11], [5, 10, 11]),
        ({"_MOST_UNSAVED_SECONDS": 0, "_FREE_SECONDS": 0, "_EVALUATION_SHARE": 0}, [0, 5, 11], list(range(1, 12))),
    ],
)
def test_a_job_without_intervals_follows_its_times(tmp_path, monkeypatch, limits, evaluated, saved):
    for name, value in limits.items():
        monkeypatch.setattr(cadence, name, value)
    job = yaml.safe_load((file := stand_ins.write_job(tmp_path, maxIterations=11)).read_text())
    held_out = {"name": "heldout", "path": job["spec"]["dataset"]["path"], "limit": 4}
    job["spec"] |= {"evaluation": {"datasets": [held_out]}, "storage": {}}
    file.write_text(yaml.safe_dump(job))
    stand_ins.run(file, tmp_path / "run", update=lambda: None, draw=lambda _: None)
    lines = RunDirectory(tmp_path / "run").read_metrics().records
    assert [line.iteration for line in lines if line.eval] == evaluated
    assert [line.iteration for line in lines if line.stage_seconds("checkpoint")] == saved
