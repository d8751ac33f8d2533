"""A new run must not take over the mirror of an earlier one."""

import json

import pytest
from local_runs import manifest
from typer.testing import CliRunner

from gvm_api.load import validate_job
from gvm_cli.main import app
from gvm_cli.records import local_runs
from gvm_cli.run import command


@pytest.mark.parametrize(("url", "is_refused"), [("s3://b/one", True), ("s3://b/one/", True), ("s3://b/two", False)])
def test_a_new_run_needs_a_mirror_of_its_own(tmp_path, monkeypatch, url, is_refused):
    monkeypatch.chdir(tmp_path)
    started = []
    monkeypatch.setattr(command, "_execute", lambda _, chosen, **__: started.append(chosen.path.name))
    job, earlier = manifest(), tmp_path / "runs/a"
    job["spec"] |= {"model": {"path": "org/model"}, "storage": {"mirror": {"url": "s3://b/one"}}}
    (earlier / "checkpoints/iteration-000005").mkdir(parents=True)
    local_runs.write_job(earlier, validate_job(job))
    (tmp_path / "runs/notes.txt").write_text("not a run")
    job["spec"]["storage"]["mirror"]["url"] = url
    (tmp_path / "job.yaml").write_text(json.dumps(job))
    result = CliRunner().invoke(app, ["run", "job.yaml", "--new"])
    assert (result.exit_code, started) == ((2, []) if is_refused else (0, ["a-2"])), result.output
    assert ("holds the run in runs/a" in result.stderr) == is_refused
