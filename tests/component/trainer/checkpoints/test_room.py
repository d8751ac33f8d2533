"""A volume that cannot hold a run's checkpoints is refused before the first sample, and no other is."""

import shutil
from types import SimpleNamespace

import pytest
from tests.support.lab import stand_ins

from gvm_api.spec import JobSpec
from gvm_runs.directory import RunDirectory
from gvm_runs.disk.storage import StorageError
from gvm_trainer.checkpoints.room import Sizes, check_room, peak_bytes

SIZES = Sizes(model_bytes=200, checkpoint_bytes=1400)
EVERY_FIVE = {"checkpointEveryIterations": 5}
HELD_OUT = {"everyIterations": 1, "datasets": [{"name": "test", "path": "test.jsonl"}]}


def spec_of(num_iterations=100, **sections):
    sections = {"evaluation": {"datasets": []}, "algorithm": {"maxIterations": num_iterations}, **sections}
    return JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d.jsonl"}, **sections})


def with_free_bytes(monkeypatch, free, total=10**12):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=total, used=0, free=free))


def test_a_checkpoint_has_the_model_and_twelve_bytes_for_each_trained_parameter():
    assert Sizes.of(spec_of(), 100, 100, is_bfloat16=True) == SIZES
    adapter = spec_of(model={"path": "m", "lora": {"export": "adapter"}})
    assert Sizes.of(adapter, 100, 3, is_bfloat16=False) == Sizes(model_bytes=12, checkpoint_bytes=48)


@pytest.mark.parametrize(
    ("spec", "saved", "expected"),
    [
        (spec_of(3), [], 3 * 1400 + 200),  # its iterations may take hours
        (spec_of(3, storage=EVERY_FIVE), [], 1400 + 200),
        (spec_of(10, storage=EVERY_FIVE), [], 2 * 1400 + 200),
        (spec_of(11, storage=EVERY_FIVE), [], 3 * 1400 + 200),
        (spec_of(3, storage=EVERY_FIVE, evaluation=HELD_OUT), [], 3 * 1400 + 200),
        (spec_of(10**9), [], spec_of().max_checkpoints * 1400),
        (spec_of(10, storage=EVERY_FIVE | {"keepLast": 10**9}), [], 2 * 1400 + 200),
        (spec_of(100, evaluation=HELD_OUT), [5, 10], 3 * 1400),
        (spec_of(10), [5], 2 * 1400 + 200),
        (spec_of(10), [5, 10], 2 * 1400 + 200),
    ],
)
def test_only_checkpoints_that_the_run_will_write_count(spec, saved, expected):
    assert peak_bytes(spec, SIZES, saved) == expected


def test_the_checkpoints_of_a_resumed_run_count_as_room(tmp_path, monkeypatch):
    for iteration in (5, 10):
        (folder := RunDirectory(tmp_path).checkpoint(iteration)).mkdir(parents=True)
        (folder / "state").write_bytes(bytes(1400))
    with_free_bytes(monkeypatch, 1400)
    check_room(spec_of(), SIZES, tmp_path)
    with_free_bytes(monkeypatch, 1399)
    with pytest.raises(StorageError, match=r"for 3 checkpoints .* set spec\.storage\.keepLast: 1") as refusal:
        check_room(spec_of(), SIZES, tmp_path)
    assert "anew" not in str(refusal.value), "that would delete its checkpoints"


def test_a_volume_that_reports_no_size_is_not_refused(tmp_path, monkeypatch):
    with_free_bytes(monkeypatch, 0, total=0)
    check_room(spec_of(), SIZES, tmp_path)


def test_a_model_that_is_too_large_for_the_disk_draws_no_sample(tmp_path, monkeypatch):
    monkeypatch.setattr(stand_ins.Learner, "num_parameters", (2**56, 2**56))
    job, drawn = stand_ins.write_job(tmp_path, checkpoint_every=2, maxIterations=4), []
    with pytest.raises(StorageError, match=r"spec\.storage: the run needs .* spec\.storage\.size: \d+Gi") as refusal:
        stand_ins.run(job, tmp_path / "run", update=lambda: None, draw=drawn.append)
    assert (drawn, refusal.value.is_lasting, "keepLast" in str(refusal.value)) == ([], True, False)
