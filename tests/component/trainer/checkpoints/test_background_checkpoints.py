"""The real loop with checkpoints whose state is still being written while it trains."""

import errno
import threading
from concurrent.futures import Future
from pathlib import Path

import pytest
from tests.support.lab import stand_ins

from gvm_runs.directory import RunDirectory
from gvm_runs.disk.checksums import damage
from gvm_runs.disk.storage import StorageError
from gvm_trainer.checkpoints import background


class SlowDisk:
    """A checkpoint's state is on disk after the next update, or at once if none follows."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.job, self.run_dir = stand_ins.write_job(folder, checkpoint_every=2, maxIterations=4), folder / "run"
        self.writing: list[Future] = []
        self.seen: list[list[int]] = []
        save_state = stand_ins.Learner.save_state

        def save_slowly(learner, directory):
            done = save_state(learner, directory)
            if directory.endswith("4"):
                return done
            self.writing.append(Future())
            return self.writing[-1]

        monkeypatch.setattr(background, "SMALL_BYTES", 0)
        monkeypatch.setattr(stand_ins.Learner, "save_state", save_slowly)

    def run(self, end_writing=lambda written: written.set_result({})) -> int:
        def update() -> None:
            if self.writing:
                self.seen.append(self.checkpoints())
                end_writing(self.writing.pop())

        return stand_ins.run(self.job, self.run_dir, update=update, draw=lambda _: None)

    def checkpoints(self) -> list[int]:
        return list(RunDirectory(self.run_dir).find_checkpoints())


@pytest.fixture
def undisturbed(tmp_path: Path) -> int:
    job = stand_ins.write_job(tmp_path, checkpoint_every=2, maxIterations=4)
    return stand_ins.run(job, tmp_path / "plain", update=lambda: None, draw=lambda _: None)


def test_training_goes_on_and_the_checkpoint_gets_its_name_when_it_is_complete(undisturbed, tmp_path, monkeypatch):
    disk = SlowDisk(tmp_path, monkeypatch)
    assert disk.run() == undisturbed
    assert (disk.seen, disk.checkpoints()) == ([[]], [2, 4])
    assert [damage(path) for path in RunDirectory(disk.run_dir).find_checkpoints().values()] == [None, None]


def test_a_learner_that_fails_finishes_its_checkpoint_and_resumes_from_it(undisturbed, tmp_path, monkeypatch):
    def fail(written: Future) -> None:
        threading.Timer(0.3, written.set_result, [{}]).start()
        raise ZeroDivisionError

    disk = SlowDisk(tmp_path, monkeypatch)
    with pytest.raises(ZeroDivisionError):
        disk.run(fail)
    assert disk.checkpoints() == [2]
    assert disk.run() == undisturbed


def test_a_checkpoint_that_cannot_be_written_ends_the_run_and_leaves_nothing(tmp_path, monkeypatch):
    disk = SlowDisk(tmp_path, monkeypatch)
    with pytest.raises(StorageError, match="iteration-000002 cannot be written: No space left on device"):
        disk.run(lambda written: written.set_exception(OSError(errno.ENOSPC, "full")))
    assert not list((disk.run_dir / "checkpoints").iterdir())
