"""A new run must not take over the mirror of an earlier one."""

import json
import os

import pytest
from local_runs import manifest
from typer.testing import CliRunner

from gvm_api.load import validate_job
from gvm_cli.main import app
from gvm_cli.records import local_runs
from gvm_cli.run import command


@pytest.fixture
def started(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    names = []
    monkeypatch.setattr(command, "_execute", lambda _, chosen, **__: names.append(chosen.path.name))
    return names


def job_with_mirror(url, **sections):
    job = manifest()
    job["spec"] |= {"model": {"path": "org/model"}, "storage": {"mirror": {"url": url}}, **sections}
    return job


def gvm_run(folder, job, *options):
    (folder / "job.yaml").write_text(json.dumps(job))
    return CliRunner().invoke(app, ["run", "job.yaml", *options])


@pytest.mark.parametrize(("name", "is_refused"), [("one", True), ("one/", True), ("two", False)])
def test_a_new_run_needs_a_mirror_of_its_own(tmp_path, started, name, is_refused):
    earlier = tmp_path / "runs/a"
    (earlier / "checkpoints/iteration-000005").mkdir(parents=True)
    local_runs.write_job(earlier, validate_job(job_with_mirror(f"file://{tmp_path}/one")))
    (tmp_path / "runs/notes.txt").write_text("not a run")
    result = gvm_run(tmp_path, job_with_mirror(f"file://{tmp_path}/{name}"), "--new")
    assert (result.exit_code, started) == ((2, []) if is_refused else (0, ["a-2"])), result.output
    assert ("holds the run in runs/a" in result.stderr) == is_refused


def test_new_does_not_continue_a_run_that_only_the_mirror_has(tmp_path, started, monkeypatch):
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "made-up")
    checkpoint = tmp_path / "store/checkpoints/iteration-000005"
    checkpoint.mkdir(parents=True)
    (checkpoint / "SHA256SUMS").write_text("sums")
    job = job_with_mirror(f"file://{tmp_path}/store", learner={"env": [{"name": "OF_THE_LEARNER", "value": "1"}]})

    refused = gvm_run(tmp_path, job, "--new")

    assert (refused.exit_code, started, (tmp_path / "runs").exists()) == (2, [], False)
    assert "holds a run with a checkpoint of iteration 5" in refused.stderr
    assert (os.environ["AWS_SECRET_ACCESS_KEY"], os.environ.get("OF_THE_LEARNER")) == ("made-up", None)
    assert (gvm_run(tmp_path, job).exit_code, started) == (0, ["a"])


def test_new_is_refused_if_the_mirror_cannot_be_read(tmp_path, started):
    (tmp_path / "store").write_text("a file where a folder should be")
    result = gvm_run(tmp_path, job_with_mirror(f"file://{tmp_path}/store/run"), "--new")
    assert (result.exit_code, started) == (2, [])
    assert "cannot be opened" in result.stderr


def test_the_job_of_a_mirror_does_not_run_without_its_keys(tmp_path, started):
    job = job_with_mirror(f"file://{tmp_path}/store", learner={"env": [{"name": "JUDGE_KEY", "value": "(hidden)"}]})
    assert "spec.learner.env: has (hidden) in place of a value" in gvm_run(tmp_path, job).stderr
    assert started == []
