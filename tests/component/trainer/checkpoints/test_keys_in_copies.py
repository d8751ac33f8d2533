"""A key that is written into a job stays in the run directory's own job file, and the run resumes all the same."""

import pytest
from mirrored_runs import MirroredRun, checkpoint_names

from gvm_api.errors import InvalidInputError
from gvm_api.job_file.changes import ON_RESUME, differences
from gvm_runs.directory import RunDirectory
from gvm_runs.history import History, Period
from gvm_trainer.checkpoints import identity


@pytest.fixture
def run_in(tmp_path):
    def run(name, key="MADEUP-argument", rubric="strict"):
        arguments = {"openai_key": key, "rubric": rubric}
        changes = {
            "spec/reward": {"type": "python", "function": "rewards:judge", "arguments": arguments},
            "spec/learner/env": [{"name": "WANDB_API_KEY", "value": "MADEUP-variable"}],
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


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
def test_the_run_resumes_with_its_key_or_a_new_one_but_not_with_other_arguments(
    run_in, monkeypatch, is_of_earlier_release
):
    run = run_in("a")
    with monkeypatch.context() as patch:
        if is_of_earlier_release:  # which copied the job as it was
            patch.setattr(identity, "public_content", lambda record: record.read_bytes())
        run.train(1)
    run.finish()
    assert run_in("a").restore() == ""
    for elsewhere in (run_in("b"), run_in("c", key="MADEUP-replacement")):
        assert elsewhere.restore() == ""
        assert checkpoint_names(elsewhere.path) == ["iteration-000001"]
    with pytest.raises(InvalidInputError, match="rubric is 'strict', not 'lenient'"):
        run_in("d", rubric="lenient").restore()


def test_a_message_about_a_changed_key_shows_neither(run_in):
    (change,) = differences(run_in("a").job.spec, run_in("b", key="MADEUP-replacement").job.spec)
    assert (change.affects, change.values) == (ON_RESUME, "'(hidden)', not '(hidden)'")
