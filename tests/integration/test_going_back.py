"""The real learner stops at a collapse, and `gvm resume --iteration` takes a run back, also across a kill."""

import itertools
import os
import shlex
import shutil
from contextlib import nullcontext
from pathlib import Path

import pytest
import torch
from tests.support.sequences import project
from tests.support.sequences.commands import gvm, learner_pod

from gvm_api import env
from gvm_api.load import load_job
from gvm_api.rewind import Rewind
from gvm_api.run_directory import RunDirectory
from gvm_api.run_models import NoSuchModelError, RunModels
from gvm_cli.download.copying import resolve
from gvm_cli.records.recorded_job import with_changes
from gvm_operator.children.manifests import job_file
from gvm_trainer.checkpoints import rewinding
from gvm_trainer.checkpoints.mirror.bucket import Bucket

RUN = RunDirectory(Path("runs/sums"))
ARITHMETIC = Path(__file__).parents[2] / "examples/arithmetic"
LOWER = ("--set", "learner.learningRate=0.005")
CHOOSING = {
    "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 2},
    "algorithm.maxIterations": 6,
    "storage.keepLast": 6,
    "storage.saveSamples": True,
}
SOLVING = {
    "model.path": str(ARITHMETIC / "stronger_policy"),
    "dataset": {"path": str(ARITHMETIC / "tune.jsonl"), "maxPromptTokens": 10},
    "reward": {"type": "exact", "pattern": r"#(\d+)$", "workers": 1},
    "algorithm": {"name": "raftpp", "maxIterations": 12, "promptsPerIteration": 16, "updatesPerIteration": 1},
    "allocation": {"policy": "uniform", "samplesPerPrompt": 1, "measureVariance": False},
    "rollout.maxResponseTokens": 44,
    "learner.stopOnCollapse": True,
    "evaluation": {},
}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(tmp_path)


def succeeds(*arguments):
    outcome = gvm(*arguments)
    assert outcome.code == 0, outcome.stderr
    return outcome


def result(run=RUN):
    lines = [(line.iteration, line.learning_rate, line.loss, line.work_total) for line in run.read_metrics().records]
    plans = [path.read_text() for path in run.find_plans().values()]
    weights = {name: weight.tolist() for name, weight in project.read_weights(run.final_model).items()}
    return lines, plans, weights


def abandoned(folder=RUN.path):
    (path,) = folder.glob("abandoned/[!.]*")
    return RunDirectory(path)


def test_a_collapse_ends_the_run_and_the_printed_command_continues_from_the_last_good_model():
    project.write_project(Path(), SOLVING | {"learner.learningRate": 1e-5, "storage.checkpointEveryIterations": 1})
    good = succeeds("run", "job.yaml", "--set", "algorithm.maxIterations=3").weights[3]

    ruined = succeeds("resume", RUN.path, "--set", "algorithm.maxIterations=12", "--set", "learner.learningRate=0.1")

    assert list(RUN.find_checkpoints()) == [3, 6]
    assert "stopped early after iteration 6, because the model has collapsed" in ruined.stdout
    succeeds("export", RUN.path, "exported")
    torch.testing.assert_close(project.read_weights(Path("exported")), good, rtol=0, atol=0)
    models = RunModels.read(RUN)
    assert resolve(None, lambda: nullcontext(models))[0] == "checkpoints/iteration-000003/model"
    assert resolve("checkpoints/final", lambda: nullcontext(models))[0] == "checkpoints/final"
    assert "gvm resume --iteration 3" in gvm("resume", RUN.path).stderr
    assert "one of 0, 3, 6" in gvm("resume", RUN.path, "--iteration", 2).stderr

    _, *command = shlex.split(ruined.stdout.splitlines()[-1])
    continued = succeeds(*command, "--set", "algorithm.maxIterations=4")

    torch.testing.assert_close(continued.weights[3], good, rtol=0, atol=0)
    assert [line.learning_rate for line in RUN.read_metrics().records[1:]] == [1e-5] * 3 + [0.01]


@pytest.mark.usefixtures("no_drawing")
def test_a_run_that_collapses_at_once_has_no_model_to_export_and_can_start_again():
    project.write_project(Path(), SOLVING | {"learner.learningRate": 0.1})
    ruined = succeeds("run", "job.yaml")
    assert "gvm export" not in ruined.stdout
    with pytest.raises(NoSuchModelError, match="has no good model"):
        RunModels.read(RUN).choose()
    succeeds("report", RUN.path)
    assert "gvm resume runs/sums --iteration 0 --set" in RUN.report.read_text()

    again = succeeds("resume", RUN.path, "--iteration", 0, *LOWER, "--set", "algorithm.maxIterations=1")

    torch.testing.assert_close(again.weights[0], ruined.weights[0], rtol=0, atol=0)
    assert (list(RUN.find_checkpoints()), list(abandoned().find_checkpoints())) == ([1], [3])
    succeeds("report", RUN.path)
    assert "iteration 0, and now has learner.learningRate 0.005 instead of 0.1." in RUN.report.read_text()
    shutil.rmtree(RUN.abandoned)
    succeeds("report", RUN.path)
    assert "went back to iteration 0. " in RUN.report.read_text()


def with_a_change_after_iteration_2(settings):
    """The result of a run that changes its rate there. Leaves a run that has gone on at the first rate."""
    project.write_project(Path(), CHOOSING | settings)
    succeeds("run", "job.yaml", "--set", "algorithm.maxIterations=2")
    succeeds("resume", RUN.path, "--set", "algorithm.maxIterations=6", *LOWER)
    expected = result()
    for folder in (RUN.path, *Path().glob("mirror/*")):
        shutil.rmtree(folder) if folder.is_dir() else folder.unlink()
    succeeds("run", "job.yaml")
    return expected


KILLS = [
    (Path, "rename", 3),
    (Bucket, "copy", 9),
    *(
        pytest.param(*kill, marks=pytest.mark.slow)
        for kill in [(Path, "rename", 0), (Path, "rename", 12), (Bucket, "delete", 1), (rewinding, "finish", 0)]
    ),
]


@pytest.mark.parametrize(("owner", "name", "call"), KILLS)
@pytest.mark.usefixtures("no_drawing")
def test_after_a_kill_in_the_middle_of_going_back_a_plain_resume_completes_it(owner, name, call, monkeypatch, tmp_path):
    has_mirror = owner is Bucket
    expected = with_a_change_after_iteration_2(
        {"storage.mirror.url": f"file://{tmp_path}/mirror"} if has_mirror else {}
    )
    lines, _, weights = result()
    original, calls = getattr(owner, name), itertools.count()
    with monkeypatch.context() as patch:
        patch.setattr(owner, name, lambda *given: os._exit(137) if next(calls) == call else original(*given))
        assert gvm("resume", RUN.path, "--iteration", 2, *LOWER).code == 130
    assert rewinding.unfinished(RUN)
    assert gvm("resume", RUN.path, kill_at=5).code == 130

    last = succeeds("resume", RUN.path)

    assert min(last.weights) > 2, "it does not go back a second time"
    assert result() == expected
    for folder in (RUN.path, *Path().glob("mirror")):
        assert result(abandoned(folder))[::2] == (lines, weights)
        assert list(abandoned(folder).find_samples()) == [3, 4, 5, 6]
    succeeds("report", RUN.path)
    assert "went back to iteration 2" in RUN.report.read_text()
    assert "after iteration 2: learner.learningRate 0.03 → 0.005" in RUN.report.read_text()


def test_a_pod_with_an_empty_volume_goes_back_in_the_mirror_and_only_once(tmp_path):
    expected = with_a_change_after_iteration_2({"storage.mirror.url": f"file://{tmp_path}/mirror"})
    rewind = Rewind(id="20270101-000000-abcd", iteration=2, deletes_checkpoints=True)
    job = job_file(rewind.added_to(with_changes(load_job(Path("job.yaml")), LOWER[1:])))

    (message, first), (_, second) = (learner_pod(job, tmp_path / volume) for volume in ("first", "second"))

    assert message.startswith(env.SUCCEEDED), message
    assert (min(first), min(second)) == (2, 6)
    assert result(RunDirectory(tmp_path / "second")) == expected
    assert not list(tmp_path.glob("*/abandoned/*/checkpoints"))
    assert abandoned(tmp_path / "mirror").metrics.exists()
