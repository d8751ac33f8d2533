"""The best model survives a change of the settings, through the real commands, in the lab."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from earlier_releases import ROOT
from tests.support.sequences import project
from tests.support.sequences.commands import gvm

from gvm_api.paths import value_at
from gvm_runs.directory import RunDirectory
from gvm_runs.models import RunModels

RUN = RunDirectory(Path("runs/sums"))
LIMIT, LENGTH, RATE = "rollout.maxResponseTokens", "algorithm.maxIterations", "learner.learningRate"
EVERY = "storage.checkpointEveryIterations"
HELD_OUT = {"name": "heldout", "path": str(project.ARITHMETIC / "eval.jsonl"), "limit": 48}
HEALTHY = project.SOLVING | {"evaluation": {"datasets": [HELD_OUT]}, LENGTH: 1, RATE: 1e-6}
RUINOUS = {RATE: 0.1, LENGTH: 2}


@pytest.fixture(autouse=True)
def _in_a_project(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(tmp_path)


def command(*arguments, changes=(), code=0, **options):
    outcome = gvm(*arguments, *(f"--set={field}={value}" for field, value in dict(changes).items()), **options)
    assert outcome.code == code, outcome.stderr
    return outcome


def exported():
    shutil.rmtree("model", ignore_errors=True)
    command("export", RUN.path, "model")
    return project.read_weights(Path("model"))


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param({"algorithm.maxStaleness": 1}, id="overlap"),
        pytest.param({"model.lora": {"rank": 2, "export": "adapter"}}, id="adapter", marks=pytest.mark.slow),
        pytest.param({"learner.zeroStage": 3}, id="ZeRO 3", marks=pytest.mark.slow),
    ],
)
def test_a_model_that_is_ruined_under_a_new_limit_has_collapsed_and_stays_so(kind):
    project.write_project(Path(), HEALTHY | kind)
    healthy = command("run", "job.yaml").weights
    ruined = command("resume", RUN.path, changes=RUINOUS | {LIMIT: 50})
    assert project.are_equal(exported(), healthy[1])

    again = command("resume", RUN.path, changes={LIMIT: 48, LENGTH: 3, "learner.stopOnCollapse": "false"})
    for iteration, weights in {**healthy, 2: ruined.weights[2]}.items():
        assert project.are_equal(again.weights[iteration], weights), "the servers have got each model again"
    assert RunModels.read(RUN).good.collapse.last_good == 1
    assert project.are_equal(exported(), healthy[1])
    assert len(list(RUN.evaluations.glob("000001*.json"))) == 3


@pytest.mark.slow
def test_evaluating_again_leaves_the_kl_reference_of_sft_and_the_updates_as_they_were():
    sft = {"responseField": "answer", "steps": 2, "batchSize": 4, "learningRate": 0.05}
    settings = {"sft": sft, "algorithm.klCoefficient": 0.1, "learner.stopOnCollapse": False}
    project.write_project(Path(), settings | {"evaluation.datasets": [{"name": "test", "path": "test.jsonl"}]})
    project.append_rows(Path("test.jsonl"), range(30, 36))
    trained = command("run", "job.yaml")
    shutil.copytree(RUN.path, "runs/same")
    same = command("resume", "runs/same", changes={LENGTH: 3})
    project.append_rows(Path("test.jsonl"), range(40, 43))
    changed = command("resume", RUN.path, changes={LENGTH: 3})
    assert RUN.read_metrics().records[0].eval_replaced
    assert all(project.are_equal(changed.weights[at], each.weights[at]) for at, each in ((0, trained), (3, same)))


@pytest.mark.slow
def test_a_best_model_that_only_the_mirror_has_is_fetched_and_evaluated():
    """In a new interpreter, because obstore hangs in a fork of a process in which an earlier test has used it."""
    environment = os.environ | {"PYTHONPATH": os.pathsep.join([str(ROOT), str(ROOT / "tests/support")])}
    subprocess.run([sys.executable, __file__], env=environment, check=True, timeout=900)


def change_the_limit_on_another_machine():
    mirror = {"storage.mirror": {"url": f"file://{Path.cwd()}/mirror"}, "learner.stopOnCollapse": False}
    project.write_project(Path(), HEALTHY | mirror)
    healthy = command("run", "job.yaml").weights
    command("resume", RUN.path, changes=RUINOUS)
    shutil.rmtree(RUN.checkpoint(1))
    command("resume", RUN.path, changes={LIMIT: 50, LENGTH: 3})
    assert RUN.read_metrics().records[1].eval_replaced
    assert project.are_equal(exported(), healthy[1])
    for file in (RUN.metrics, *RUN.evaluations.iterdir()):
        assert Path("mirror", file.relative_to(RUN.path)).read_bytes() == file.read_bytes()


def test_samples_of_a_new_limit_count_for_it_after_a_second_resume():
    project.write_project(Path(), {"algorithm.maxStaleness": 1, EVERY: 1, "storage.keepLast": 9})
    command("run", "job.yaml")
    command("resume", RUN.path, "--iteration", 1, changes={LIMIT: 6, LENGTH: 4})
    undisturbed = [line.task for line in RUN.read_metrics().records]
    assert undisturbed[1] == undisturbed[2] != undisturbed[3]
    command("resume", RUN.path, "--iteration", 2)  # like a crash after this checkpoint
    assert [line.task for line in RUN.read_metrics().records] == undisturbed


def test_null_returns_a_run_to_its_own_times():
    stated = {EVERY: 50, "evaluation.everyIterations": 50, "rollout.concurrency": 7}

    def values():
        return [value_at(RUN.read_job().spec, field) for field in stated]

    project.write_project(Path(), stated | {LENGTH: 1})
    command("run", "job.yaml")
    command("resume", RUN.path, changes={EVERY: "null", LENGTH: 2})
    assert values() == [None, 50, 7]
    edited = Path("job.yaml").read_text().replace("Iterations: 50", "Iterations: null")
    Path("job.yaml").write_text(re.sub(r" *concurrency: 7\n", "", edited))
    command("run", "job.yaml", "--resume", changes={LENGTH: 3})
    assert values() == [None, None, 7], "a field that is left out keeps its value"
    command("run", "job.yaml", "--resume", changes={LENGTH: 4, "rollout.concurrency": "null"})
    assert values() == [None, None, None]


if __name__ == "__main__":
    project.warm_up()
    change_the_limit_on_another_machine()
