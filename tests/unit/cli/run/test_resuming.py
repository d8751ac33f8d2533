"""`gvm run --resume` of a run that succeeded."""

import shutil
from pathlib import Path

import pytest
from earlier_releases import NEWEST, unpack
from typer.testing import CliRunner

from gvm_api.spec import JobSpec
from gvm_api.status import JobStatus
from gvm_cli.main import app
from gvm_cli.records import local_runs
from gvm_cli.run import command
from gvm_cli.run.resuming import schedule_warnings

SPEC = {"model": {"path": "m"}, "dataset": {"path": "d"}, "evaluation": {"datasets": [{"name": "test", "path": "t"}]}}


@pytest.fixture
def started(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, bool, int]]:
    """What `gvm run` starts next to `run`, which has succeeded after 4 iterations."""
    monkeypatch.chdir(unpack(NEWEST.with_name("0.4.0.tar.gz"), tmp_path))
    Path("job.yaml").write_text(Path("job.yaml").read_text().replace("policy: gvm\n", "policy: gvm_auto\n"))
    local_runs.write_status(Path("run"), JobStatus(phase="Succeeded"))
    started_runs = []

    def note(job, chosen, **_) -> None:
        started_runs.append((str(chosen.path), chosen.resumes, job.spec.algorithm.max_iterations))

    monkeypatch.setattr(command, "_execute", note)
    monkeypatch.setattr(command, "check_job", lambda *_, **__: [])
    return started_runs


def gvm_run(*arguments: str, most: int = 9):
    return CliRunner().invoke(
        app, ["run", "job.yaml", "--run-dir", "run", "--set", f"algorithm.maxIterations={most}", *arguments]
    )


def test_a_run_that_succeeded_only_continues_with_resume(started: list) -> None:
    assert (gvm_run().exit_code, gvm_run("--resume").exit_code) == (0, 0)
    assert started == [("run-2", False, 9), ("run", True, 9)]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--set", "algorithm.maxIterations=4"], "is 4, and run has done 4; raise it"),
        (["--set", "learner.learningRate=0.5"], "spec.learner.learningRate: 0.5 differs"),
        (["--set", "evaluation.stop.atAccuracy=0.001"], "would end run at once, because accuracy has reached 0.001;"),
        (["--set", "metadata.name=other"], "run has no run of job other with a checkpoint"),
        (["--new"], "cannot be combined with --new"),
    ],
)
def test_resume_is_refused_if_nothing_would_be_trained(started: list, arguments: list[str], message: str) -> None:
    result = gvm_run("--resume", *arguments)
    assert (result.exit_code, started) == (2, [])
    assert message in result.stderr


def test_resume_never_starts_over_in_a_run_whose_checkpoints_were_deleted(started: list) -> None:
    shutil.rmtree("run/checkpoints")
    assert (gvm_run("--resume").exit_code, started) == (2, [])


@pytest.mark.parametrize(
    ("schedule", "jump"), [("constant", []), ("linear", ["0 to 0.75"]), ("cosine", ["0 to 0.854"])]
)
def test_extending_a_decaying_schedule_warns_that_the_learning_rate_jumps(schedule: str, jump: list[str]) -> None:
    learner = {"learningRate": 1.0, "learningRateSchedule": schedule, "warmupSteps": 0}
    old, new = (JobSpec(**SPEC, learner=learner, algorithm={"maxIterations": most}) for most in (10, 40))
    assert [
        str(each).partition("jumps from ")[2].partition(";")[0] for each in schedule_warnings(new, old, iteration=10)
    ] == jump
    assert schedule_warnings(old, old, iteration=5) == []


def test_a_folder_with_only_a_job_file_is_not_taken_for_a_run(started: list) -> None:
    result = CliRunner().invoke(app, ["resume", "."])
    assert (result.exit_code, started) == (2, [])
    assert "has a job file, but no run" in result.stderr


def test_changes_to_a_recorded_job_get_the_warnings_of_set(started: list) -> None:
    result = CliRunner().invoke(app, ["resume", "./run", "--set=learner.image=mine,algorithm.maxIterations=9"])
    assert "'algorithm.maxIterations=9' is part of this value" in result.stderr


def test_a_misspelt_key_for_kubernetes_refuses_a_new_run_but_not_one_that_resumes(started: list) -> None:
    new, resumed = (gvm_run("--set", "learner.affinity={nodeAfinity: {}}", *more) for more in ([], ["--resume"]))
    assert (new.exit_code, resumed.exit_code, started) == (2, 0, [("run", True, 9)])
    assert "spec.learner.affinity.nodeAfinity: unknown field" in new.stderr
