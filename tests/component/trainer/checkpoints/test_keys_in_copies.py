"""A key that is written into a job stays in the run directory's own job file, and the run resumes all the same."""

from pathlib import Path

import pytest
from mirrored_runs import MirroredRun, checkpoint_names

from gvm_api.errors import InvalidInputError
from gvm_api.job_file.changes import differences
from gvm_api.spec.affects import Affects
from gvm_runs.directory import RunDirectory
from gvm_runs.history import History, Period
from gvm_trainer.checkpoints import identity


@pytest.fixture
def run_in(tmp_path):
    def run(name, key="sk-MADEUP0123456789abcdef", column="MADEUP-first"):
        arguments = {"judge": key, "score_key": column}
        changes = {
            "spec/reward": {"type": "python", "function": "rewards:judge", "arguments": arguments},
            "spec/learner/env": [{"name": "ANY", "value": "MADEUP-variable"}],
        }
        return MirroredRun(tmp_path / name, {"url": f"file://{tmp_path}/store"}, changes)

    return run


def test_neither_checkpoints_nor_the_mirror_have_the_keys(run_in, tmp_path):
    run = run_in("a")
    (run.path / "history.json").write_text(History(run.job, (Period(run.job, 0),)).to_json())
    run.train(1)
    run.finish()
    holders = {file for file in tmp_path.rglob("*") if file.is_file() and b"MADEUP" in file.read_bytes()}
    assert holders == {run.path / "job.yaml", run.path / "history.json"}
    assert History.read(RunDirectory(run.path), run.job, until=1) == History(run.job)


def as_release_0_13_copied(record):
    return record.read_bytes().replace(b"sk-MADEUP0123456789abcdef", b"(hidden)").replace(b"MADEUP-first", b"(hidden)")


@pytest.mark.parametrize("copy", [identity.public_content, Path.read_bytes, as_release_0_13_copied])
def test_the_run_resumes_from_the_copies_of_any_release_also_with_a_new_key(run_in, monkeypatch, copy):
    run = run_in("a")
    with monkeypatch.context() as patch:
        patch.setattr(identity, "public_content", copy)
        run.train(1)
    run.finish()
    assert run_in("a").restore() == ""
    for elsewhere in (run_in("b"), run_in("c", key="sk-MADEUP9876543210fedcba")):
        assert elsewhere.restore() == ""
        assert checkpoint_names(elsewhere.path) == ["iteration-000001"]
        elsewhere.train(2)
        assert History.read(RunDirectory(elsewhere.path), elsewhere.job, until=2).switches == ()


def test_the_mirror_alone_notices_another_argument(run_in):
    run = run_in("a")
    run.train(1)
    run.finish()
    with pytest.raises(InvalidInputError, match=r"whose spec.reward.arguments.score_key is another text \(hidden\)"):
        run_in("b", column="MADEUP-second").restore()


def test_a_message_about_a_changed_argument_shows_neither(run_in):
    (change,) = differences(run_in("a").job.spec, run_in("b", column="MADEUP-second").job.spec)
    assert change.affects is Affects.LEARNING
    assert "MADEUP" not in str(change)


def test_a_damaged_job_is_not_copied(tmp_path):
    (tmp_path / "job.yaml").write_text("spec: {reward: {arguments: {pwd: MADEUP")
    assert b"MADEUP" not in identity.public_content(tmp_path / "job.yaml")
