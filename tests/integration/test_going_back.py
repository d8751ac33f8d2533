"""The real learner stops at a collapse, and `gvm resume --iteration` takes a run back, also across a kill."""

import itertools
import json
import os
import shlex
import shutil
from contextlib import nullcontext
from pathlib import Path

import pytest
import torch
from tests.support.sequences import project
from tests.support.sequences.collapses import CollapseMachine
from tests.support.sequences.commands import AT_START, gvm, learner_pod
from tests.support.sequences.project import ARITHMETIC, SOLVING

from gvm_api import env
from gvm_api.load import load_job
from gvm_api.progress import Progress
from gvm_cli.download.copying import resolve
from gvm_cli.records.recorded_job import with_changes
from gvm_operator.children.manifests import job_file
from gvm_runs.directory import RunDirectory
from gvm_runs.models import NoSuchModelError, RunModels
from gvm_runs.rewind import Rewind
from gvm_trainer.checkpoints import rewinding
from gvm_trainer.checkpoints.mirror.bucket import Bucket
from gvm_trainer.steps.collapse_guard import task_fingerprint

RUN = RunDirectory(Path("runs/sums"))
LOWER = ("--set", "learner.learningRate=0.005")
CHOOSING = {
    "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 2},
    "algorithm.maxIterations": 6,
    "storage.keepLast": 6,
    "storage.saveSamples": True,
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


def final_report(run_dir):
    message, _ = learner_pod(RUN.job.read_text(), run_dir)
    return Progress.model_validate_json(message.removeprefix(env.SUCCEEDED))


def test_a_collapse_ends_the_run_and_the_printed_command_continues_from_the_last_good_model(tmp_path):
    storage = {"storage.checkpointEveryIterations": 1, "storage.mirror.url": f"file://{tmp_path}/mirror"}
    project.write_project(Path(), SOLVING | storage | {"learner.learningRate": 1e-5})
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
    assert "one of 0, 3, 6" in gvm("resume", RUN.path, "--iteration", 2, "--set=storage.mirror=null").stderr
    for volume in (tmp_path / "empty", RUN.path):  # a learner starts again, with the mirror alone or with its volume
        assert final_report(volume).model.iteration == 3
        assert list(RunDirectory(volume).find_checkpoints()) == [3, 6]

    _, *command = shlex.split(ruined.stdout.splitlines()[-1])
    continued = succeeds(*command, "--set", "algorithm.maxIterations=4")

    torch.testing.assert_close(continued.weights[3], good, rtol=0, atol=0)
    assert [line.learning_rate for line in RUN.read_metrics().records[1:]] == [1e-5] * 3 + [0.01]


@pytest.mark.usefixtures("no_drawing")
def test_a_run_that_collapses_at_once_has_no_model_to_export_and_can_start_again():
    project.write_project(Path(), SOLVING | {"learner.learningRate": 0.1})
    ruined = gvm("run", "job.yaml")
    assert (ruined.code, "has no good model" in ruined.stderr, "gvm export" in ruined.stdout) == (1, True, False)
    with pytest.raises(NoSuchModelError, match="has no good model"):
        RunModels.read(RUN).choose()
    assert final_report(RUN.path).has_no_good_model
    succeeds("report", RUN.path)
    assert "gvm resume runs/sums --iteration 0 --set" in RUN.report.read_text()

    again = succeeds("resume", RUN.path, "--iteration", 0, *LOWER, "--set", "algorithm.maxIterations=1")

    torch.testing.assert_close(again.weights[0], ruined.weights[0], rtol=0, atol=0)
    assert (list(RUN.find_checkpoints()), list(abandoned().find_checkpoints())) == ([1], [3])
    succeeds("report", RUN.path)
    assert "The run went back to iteration 0." in RUN.report.read_text()
    shutil.rmtree(RUN.abandoned)
    succeeds("report", RUN.path)
    assert "went back to iteration 0. " in RUN.report.read_text()


HELD_OUT = {
    "everyIterations": 100,
    "datasets": [{"name": "heldout", "path": str(ARITHMETIC / "eval.jsonl"), "limit": 24}],
}


def test_data_that_gets_harder_is_evaluated_and_does_not_end_the_run():
    settings = {"dataset.path": "levels.jsonl", "dataset.shuffle": False, "algorithm.maxIterations": 8}
    project.write_project(Path(), SOLVING | settings | {"evaluation": HELD_OUT, "learner.learningRate": 1e-6})
    rows = [json.loads(row) for row in (ARITHMETIC / "tune.jsonl").read_text().splitlines()]
    rows = [row for row in rows if len(row["prompt"]) <= 10]
    levels = [*rows[:64], *(row | {"answer": "0"} for row in rows[64:])]
    Path("levels.jsonl").write_text("".join(json.dumps(row) + "\n" for row in levels))

    outcome = succeeds("run", "job.yaml")

    evaluated = [line.iteration for line in RUN.read_metrics().records if line.scores]
    assert (evaluated[0], evaluated[1] < 8, evaluated[2:]) == (0, True, [8])
    assert "the order of the data (dataset.shuffle is false)" in outcome.log
    assert RunModels.read(RUN).choose().role == "best"


def test_rewards_are_only_compared_while_their_settings_and_their_code_stay_the_same():
    project.write_project(Path(), SOLVING)
    job = load_job(Path("job.yaml"))
    edited, slower = (with_changes(job, [change]).spec for change in ("reward.pattern=(.)$", LOWER[1]))
    own = task_fingerprint(job.spec, "code")
    assert task_fingerprint(slower, "code") == own
    assert own not in (task_fingerprint(edited, "code"), task_fingerprint(job.spec, "other code"))


def test_a_request_outlives_a_kill_during_start_up_but_not_a_refusal():
    project.write_project(Path(), CHOOSING | {"storage.checkpointEveryIterations": 1, "algorithm.maxIterations": 3})
    succeeds("run", "job.yaml")
    weights = RUN.checkpoint(2) / "model/model.safetensors"
    weights.write_bytes(weights.read_bytes()[:-1])
    damaged = Rewind(id="damaged", iteration=2).added_to(RUN.read_job())
    for said in (gvm("resume", RUN.path, "--iteration", 2).stderr, learner_pod(job_file(damaged), RUN.path)[0]):
        assert "iteration-000002 cannot be used" in said
    assert (RUN.final_model.exists(), RUN.abandoned.exists(), RUN.pending_job.exists()) == (True, False, False)
    assert "has not gone back" in gvm("resume", RUN.path, "--delete-abandoned").stderr

    interrupted = gvm("resume", RUN.path, "--iteration", 1, *LOWER, kill_at=AT_START)

    assert interrupted.stderr.endswith("run gvm resume runs/sums to go back to iteration 1\n")
    assert "was interrupted while going back" in gvm("run", "job.yaml").stderr
    succeeds("resume", RUN.path)
    assert [line.learning_rate for line in RUN.read_metrics().records[1:]] == [0.03, 0.005, 0.005]
    assert (list(abandoned().find_checkpoints()), RUN.pending_job.exists()) == ([2, 3], False)
    assert min(succeeds("resume", RUN.path, "--delete-abandoned", "--set=algorithm.maxIterations=4").weights) == 3
    assert (abandoned().checkpoints.exists(), abandoned().metrics.exists()) == (False, True)


def test_a_late_collapse_a_refusal_and_a_kill_lose_neither_the_best_model_nor_progress(tmp_path):
    machine = CollapseMachine(0, tmp_path)

    def go_back_with_a_kill():
        machine.go_back(kill_at=6)

    machine.take([machine.run, machine.ruin, machine.ask_wrongly, go_back_with_a_kill])
    assert machine.counts["learners killed"]


def test_neither_an_outage_of_the_judge_nor_going_on_after_a_collapse_loses_the_best_model(tmp_path):
    machine = CollapseMachine(1, tmp_path)

    def lose_judge_for_most_rows():
        machine.lose_judge(num_rows=18)

    machine.take([machine.run, lose_judge_for_most_rows, machine.ruin, machine.go_on])
    assert machine.counts["scores without their judge"]


def test_a_response_that_breaks_the_reward_counts_as_wrong(monkeypatch):
    monkeypatch.syspath_prepend(Path.cwd())
    Path("own.py").write_text("def score(completion, answer):\n    return int(completion[-1:]) == int(answer)\n")
    project.write_project(Path(), {"reward": {"type": "python", "function": "own:score", "workers": 1}})
    succeeds("run", "job.yaml", "--set=algorithm.maxIterations=1")
    line = RUN.read_metrics().records[-1]
    assert (line.num_judged, line.num_penalised > 0) == (line.num_samples, True)


@pytest.mark.parametrize("baseline", ["group", pytest.param("weighted", marks=pytest.mark.slow)])
def test_a_run_that_cannot_learn_fails_with_the_cause_and_leaves_no_model(baseline):
    settings = {"algorithm.maxIterations": 2, "algorithm.baseline": baseline, "reward.pattern": "never"}
    project.write_project(Path(), settings)
    failed = gvm("run", "job.yaml")
    assert (failed.code, RUN.best_model.exists()) == (1, False)
    assert "none of 72 responses was accepted" in failed.stderr
    assert "has no good model" in gvm("export", RUN.path, "out").stderr


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(1, 5))
def test_a_random_sequence_with_collapses_keeps_the_best_good_model(seed, tmp_path):
    machine = CollapseMachine(seed, tmp_path)
    machine.play(6)
    assert machine.counts["defaults checked"] == 6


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
