"""A volume that is not shared between nodes is detected at startup, and no checkpoint is committed on it."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from mirrored_runs import MirroredRun, checkpoint_names

from gvm_api.errors import InvalidInputError, SpecProblem
from gvm_api.trial import TRIAL, Check
from gvm_cli.doctor import checks_of
from gvm_cli.trials.running import Outcome
from gvm_runs.disk.storage import StorageError
from gvm_trainer.checkpoints.shared_volume import check_shared
from gvm_trainer.process.termination import termination_message


@pytest.fixture(autouse=True)
def _without_pauses(monkeypatch):
    monkeypatch.setattr(time, "sleep", lambda _: None)


def errors_of_ranks(folders):
    values, meeting = [None] * len(folders), threading.Barrier(len(folders), timeout=60)

    def start(rank):
        def all_gather(contribution):
            values[rank] = contribution
            meeting.wait()
            gathered = list(values)
            meeting.wait()
            return gathered

        check_shared(folders[rank], rank, all_gather)

    with ThreadPoolExecutor(len(folders)) as ranks:
        return [each.exception() for each in [ranks.submit(start, rank) for rank in range(len(folders))]]


def test_shared_folder_check_passes_and_leaves_no_files(tmp_path):
    assert (errors_of_ranks([tmp_path] * 3), list(tmp_path.iterdir())) == ([None] * 3, [])


def test_unshared_folders_fail_on_all_ranks_and_the_doctor_blames_the_volume(tmp_path, monkeypatch, capsys):
    errors = errors_of_ranks([tmp_path / "a", tmp_path / "a", tmp_path / "b"])
    assert {type(error) for error in errors} == {InvalidInputError}
    monkeypatch.setenv(TRIAL, "doctor")
    with pytest.raises(InvalidInputError), termination_message():
        raise errors[0]
    check: Check = checks_of(Outcome(log=capsys.readouterr().out, failure=SpecProblem("", str(errors[0]))))[-1]
    assert (check.name, check.result, "ReadWriteMany" in check.remedy) == ("volume", "failed", True)


def test_a_checkpoint_is_not_committed_without_the_files_of_another_node(tmp_path):
    run = MirroredRun(tmp_path / "run", {"url": f"file://{tmp_path}/store"})
    run.train(5)
    state = run.checkpoints.load(run.checkpoints.latest()).model_copy(update={"iteration": 10})
    with pytest.raises(StorageError, match=r"another node has written state/0008\.safetensors, which is not in"):
        run.checkpoints.save(state, lambda directory: {directory / "state/0008.safetensors": "0" * 64})
    assert checkpoint_names(run.path) == ["iteration-000005"]
