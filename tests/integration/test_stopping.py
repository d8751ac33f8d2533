"""A run that is asked to stop at any stage saves its last finished iteration, and resumes as if it had not stopped.

The learner is the real one, in the lab. Its allocator is lost at the moment of the request, as in a suspension.
"""

import asyncio
import itertools
import json
import sqlite3
from contextlib import chdir, closing
from functools import cache
from pathlib import Path

import pytest
import torch
from tests.support.sequences import project
from tests.support.sequences.commands import gvm

from gvm_api.progress import Waiting
from gvm_runs.directory import RunDirectory
from gvm_trainer.allocation import client
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.method.schedules.base import Schedule
from gvm_trainer.process import stopping
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.steps.checkpointing import Checkpointer
from gvm_trainer.steps.evaluation import Evaluator
from gvm_trainer.steps.update import Updater

RUN = RunDirectory(Path("runs/sums"))
LOST = Waiting(who="the learner", target="the server", cause="it is gone", since=0.0)
COMMON = {
    "algorithm.maxIterations": 6,
    "algorithm.updatesPerIteration": 2,
    "evaluation.everyIterations": 4,
    "storage": {"checkpointEveryIterations": 4, "keepLast": 1, "saveSamples": False},
    "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 2},
}
JOBS = {
    "grpo": {},
    "overlap": {"algorithm.maxStaleness": 1},
    "long updates": {"learner.microBatchTokens": 20},
    "long updates with overlap": {"learner.microBatchTokens": 20, "algorithm.maxStaleness": 1},
    "predictor and replay": {
        "algorithm.name": "raftpp",
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 1},
    },
}
STAGES = {
    "sampling": (Schedule, "sample"),
    "training": (Updater, "run"),
    "update": (Updater, "_prepared"),
    "sync": (TrainingLoop, "sync"),
    "evaluation": (Evaluator, "run"),
    "checkpoint": (Checkpointer, "_start_save"),
}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope="module")
def uninterrupted(tmp_path_factory):
    @cache
    def result(job):
        with chdir(tmp_path_factory.mktemp("uninterrupted")):
            project.write_project(Path(), COMMON | JOBS[job])
            return finish()

    return result


def finish():
    """The weights, the figures of each iteration and the ledger's totals at the end of the run."""
    outcome = gvm("run", "job.yaml")
    assert outcome.code == 0, outcome.stderr
    records = RUN.read_metrics().records
    with closing(sqlite3.connect(RUN.path / "allocator.sqlite")) as database:
        ledger = json.loads(database.execute("SELECT totals FROM jobs").fetchone()[0])
    figures = [(line.iteration, line.tokens_total, line.scores) for line in records]
    return project.read_weights(RUN.final_model), figures, ledger, RUN.best_model.readlink()


def stop_at(stage, call, *, loses_allocator=True, loses_servers=False, kill_at=None):
    """Run until the stage begins for the `call`-th time, and ask the learner to stop then."""
    (owner, name), calls = STAGES[stage], itertools.count(1)
    method, send = getattr(owner, name), client.AllocatorClient._send_once

    async def interrupted(*arguments, **options):
        if next(calls) == call:
            stopping.request()
            await (asyncio.Event().wait() if loses_servers else asyncio.sleep(0.3))
        return await method(*arguments, **options)

    async def unless_stopped(*arguments):
        if loses_allocator and stopping.is_requested():
            await asyncio.Event().wait()
        return await send(*arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, name, interrupted)
        patch.setattr(client, "_REPORT_SECONDS", 0.0 if loses_allocator else 60.0)
        patch.setattr(client.AllocatorClient, "_send_once", unless_stopped)
        if loses_servers:
            patch.setattr(RolloutClient, "waiting", property(lambda _: LOST if stopping.is_requested() else None))
        outcome = gvm("run", "job.yaml", kill_at=kill_at)
    assert outcome.code == 130, outcome.stderr
    return outcome


def assert_same(resumed, expected, *, atol=0.0):
    torch.testing.assert_close(resumed[0], expected[0], rtol=0, atol=atol)
    assert resumed[1:] == expected[1:]


@pytest.mark.parametrize(
    ("job", "stops"),
    [
        ("grpo", [("sampling", 3, 2), ("update", 1, 3), ("evaluation", 1, 4), ("sync", 3, 6)]),
        ("overlap", [("update", 2, 1), ("checkpoint", 1, 4), ("sync", 2, 5)]),
        # Only an iteration's first update is abandoned.
        pytest.param("long updates", [("update", 3, 1), ("update", 2, 2)], marks=pytest.mark.slow),
        pytest.param("long updates with overlap", [("update", 3, 1)], marks=pytest.mark.slow),
        pytest.param("predictor and replay", [("sampling", 4, 3), ("sampling", 3, 5)], marks=pytest.mark.slow),
    ],
)
def test_a_stopped_run_keeps_its_iterations_and_ends_like_an_uninterrupted_one(job, stops, uninterrupted):
    project.write_project(Path(), COMMON | JOBS[job])
    for stage, call, kept in stops:
        outcome = stop_at(stage, call)
        assert f"stopped; the run will resume after iteration {kept}" in outcome.log, stage
        assert outcome.stderr.endswith(f"run the same command to resume after iteration {kept}\n")
    # With replay, any resumed run rounds differently. One update moves a weight by about 0.03.
    assert_same(finish(), uninterrupted(job), atol=1e-4 if "replay" in job else 0.0)


def test_with_a_lead_a_stop_abandons_the_open_iterations_and_each_sample_counts_once():
    project.write_project(Path(), COMMON | JOBS["long updates"] | {"algorithm.maxStaleness": 2})
    assert "stopped; the run will resume after iteration 2" in stop_at("sync", 3).log
    # The allocator already has the results of iteration 4 and the rules of 6, which the checkpoint must not have.
    stop_at("training", 2, loses_allocator=False)
    assert max(RUN.find_checkpoints()) == 3
    _, figures, ledger, _ = finish()
    assert [iteration for iteration, *_ in figures] == list(range(7))
    assert ledger["numTokens"] == figures[-1][1]


def test_a_kill_during_the_checkpoint_of_a_stop_leaves_the_previous_one(uninterrupted):
    project.write_project(Path(), COMMON)
    stop_at("sampling", 2)
    outcome = stop_at("sampling", 2, kill_at=2)  # after pruning and the record of iteration 2
    assert "if it is killed first, the run will resume after iteration 1" in outcome.log
    assert (RUN.checkpoints / ".writing-iteration-000002").exists()
    assert_same(finish(), uninterrupted("grpo"))


def test_with_overlap_a_run_on_cpus_saves_nothing_that_would_change_its_samples(uninterrupted):
    project.write_project(Path(), COMMON | JOBS["overlap"])
    assert "stopped; the run will start from the beginning" in stop_at("sampling", 3, loses_servers=True).log
    assert_same(finish(), uninterrupted("overlap"))


@pytest.mark.slow
def test_with_overlap_a_run_on_gpus_saves_its_iteration_and_draws_the_same_prompts_again(monkeypatch):
    def prompts():
        return [json.loads(RUN.plan_file(iteration).read_text())["prompt_ids"] for iteration in range(1, 7)]

    project.write_project(Path(), COMMON | JOBS["overlap"])
    monkeypatch.setattr(TrainingLoop, "_may_draw_again", True)
    assert "stopped; the run will resume after iteration 2" in stop_at("sampling", 3, loses_servers=True).log
    _, figures, ledger, _ = finish()
    assert ledger["numTokens"] == figures[-1][1], "each sample counts once"
    assert [line.staleness for line in RUN.read_metrics().records[1:]] == [0, 1, 0, 1, 1, 1]
    resumed = prompts()
    with chdir(RUN.path.parent):
        project.write_project(Path(), COMMON | JOBS["overlap"])
        finish()
        assert resumed == prompts()
