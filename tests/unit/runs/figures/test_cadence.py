"""When runs evaluate and save, on simulated runs whose iterations take from a second to hours."""

import math
import random
from itertools import pairwise

import pytest

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.job_file.resolution import resolve
from gvm_api.load import validate_job
from gvm_runs.figures.cadence import Cadence, pacing_records
from gvm_runs.figures.time_left import seconds_left
from gvm_runs.verdicts.early_stop import stop_reason

SCORES = {"test": EvaluationScore(accuracy=0.5, num_prompts=100, samples=1)}
MINUTE, HOUR = 60, 3600


def job_of(num_iterations, storage=(), **evaluation):
    spec = {
        "model": {"path": "m"},
        "dataset": {"path": "d.jsonl"},
        "algorithm": {"maxIterations": num_iterations},
        "evaluation": {"datasets": [{"name": "test", "path": "t.jsonl"}], **evaluation},
        "storage": dict(storage),
    }
    kind = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob"}
    return validate_job(kind | {"metadata": {"name": "job"}, "spec": spec})


def simulate(spec, work, evaluation, checkpoint, *, factor=lambda _: 1.0, asked=(), writing=0.0, outages=()):
    """The records of a run, decided as the loop does. `asked` are the iterations that the collapse guard evaluates."""
    lines, pacing, elapsed = [], [], 0.0

    def record(at, seconds):
        total = sum(seconds.values())
        scores = SCORES if seconds["evaluate"] else None
        return IterationRecord(
            iteration=at, eval=scores, seconds=seconds | {"total": total}, elapsed_seconds=elapsed + total, time=0
        )

    for at in range(spec.algorithm.max_iterations + 1):
        is_due = Cadence.measured(spec, pacing).evaluates_after(at) if at else spec.evaluation.before_training
        seconds = {"train": bool(at) * work * factor(at), "evaluate": (is_due or at in asked) * evaluation * factor(at)}
        seconds["evaluate"] += dict(outages).get(at, 0)
        cadence = Cadence.measured(spec, [*pacing, record(at, seconds)], writing_seconds=writing)
        if at and cadence.checkpoints_after(at):
            seconds["checkpoint"] = checkpoint
        lines.append(record(at, seconds))
        pacing, elapsed = pacing_records([*pacing, lines[-1]]), lines[-1].elapsed_seconds
    assert Cadence.measured(spec, pacing) == Cadence.measured(spec, lines)
    return lines


def having(stage, lines):
    return [line.iteration for line in lines if line.stage_seconds(stage)]


def spent(stage, lines):
    return sum(line.stage_seconds(stage) or 0 for line in lines)


def between(rng, low, high):
    return math.exp(rng.uniform(math.log(low), math.log(high)))


@pytest.mark.parametrize("seed", range(120))
def test_a_crash_loses_little_and_neither_step_exceeds_its_share(seed):
    rng = random.Random(seed)
    work, last = between(rng, 1, 4 * HOUR), round(between(rng, 10, 400))
    evaluation, checkpoint = work * between(rng, 0.02, 30), between(rng, 0.1, 5 * MINUTE)
    spec, growth = job_of(last, beforeTraining=seed % 4 > 0).spec, rng.choice([0, 0, 1])
    lines = simulate(
        spec, work, evaluation, checkpoint, factor=lambda at: (1 + growth * at / last) * rng.uniform(0.9, 1.1)
    )
    evaluated, saved, total = having("evaluate", lines), having("checkpoint", lines), spent("total", lines)
    assert evaluated[-1] == saved[-1] == last

    for before, after in zip([0, *saved], saved, strict=False):
        unsaved = spent("total", lines[before + 1 : after + 1]) - checkpoint
        has_unmeasured_evaluation = before < evaluated[0] <= after
        assert unsaved < 40 * MINUTE or after == before + 1 or has_unmeasured_evaluation

    if len(evaluated) > 3:  # two measure the time, and one is the last
        # An evaluation is planned with the time of the one before, which falls short if responses double in length.
        allowed = (1.5 if growth else 1.05) * max(0.1 * total, 5 * MINUTE)
        assert spent("evaluate", lines) < allowed
    if checkpoint < 45:  # 5 % of 15 minutes, which are the least that iterations of 15 minutes leave between two
        assert spent("checkpoint", lines) < max(0.05 * total, 5 * MINUTE + checkpoint * (total // (15 * MINUTE)))

    # Neither is rarer than it has to be.
    usual = [*range(5, last, 5), last]
    if evaluation < 0.25 * work and last >= 20:
        assert set(usual) <= set(evaluated)
    elif not set(usual) <= set(evaluated):
        assert spent("evaluate", lines) + 2 * evaluation > 0.04 * total
    if checkpoint < 0.1 * work and work < 2 * MINUTE and evaluation < MINUTE:
        assert saved == usual


@pytest.mark.parametrize("seed", range(20))
def test_a_short_run_does_not_depend_on_its_times(seed):
    rng = random.Random(seed)
    times = between(rng, 0.01, 10), between(rng, 0.1, 12), between(rng, 0.1, 20)
    lines = simulate(job_of(42).spec, *times, factor=lambda _: rng.uniform(0.2, 3), asked={7})
    usual = [*range(5, 42, 5), 42]
    assert (having("evaluate", lines), having("checkpoint", lines)) == (sorted([0, 7, *usual]), usual)


def test_a_run_of_days_saves_every_iteration_and_evaluates_as_planned():
    spec = job_of(90).spec
    lines = simulate(spec, HOUR, 2 * HOUR - 1, MINUTE)
    assert (having("evaluate", lines), having("checkpoint", lines)) == ([0, 25, 50, 75, 90], list(range(1, 91)))
    assert Cadence(spec=spec, iteration_seconds=HOUR, evaluation_seconds=2 * HOUR - 1).num_evaluations(after=0) == 4
    for done in (1, 24, 25, 89):
        assert seconds_left(spec, lines[: done + 1], now=0) == pytest.approx(spent("total", lines[done + 1 :]))


def test_half_an_hour_counts_for_more_than_the_share_of_a_slow_checkpoint():
    assert having("checkpoint", simulate(job_of(100).spec, MINUTE, 1, 10 * MINUTE)) == [5, 24, 43, 62, 81, 100]


@pytest.mark.parametrize(("writing", "interval"), [(0, 6), (10 * MINUTE, 4), (25 * MINUTE, 6), (9 * HOUR, 7)])
def test_the_half_hour_includes_the_writing_but_training_does_not_wait_for_one_checkpoint_after_another(
    writing, interval
):
    lines = simulate(job_of(100).spec, 4 * MINUTE, 1, 3 * MINUTE, writing=writing)
    saved = having("checkpoint", lines)
    assert max(after - before for before, after in pairwise(saved)) == interval


@pytest.mark.parametrize("minutes", [2, 5, 10])
@pytest.mark.parametrize("at", [0, 5, 10, 50])
def test_one_outage_does_not_space_the_later_evaluations(at, minutes):
    lines = simulate(job_of(100).spec, MINUTE, 20, 1, outages={at: minutes * MINUTE})
    assert having("evaluate", lines) == list(range(0, 101, 5))


def test_evaluations_that_stay_slow_are_spaced_from_the_second_on():
    lines = simulate(job_of(100).spec, MINUTE, 20, 1, outages=dict.fromkeys([10, 15, 100], 10 * MINUTE))
    assert having("evaluate", lines) == [0, 5, 10, 15, 100]


def test_a_stated_interval_holds_whatever_it_costs_and_so_does_a_recorded_one():
    stated = job_of(20, {"checkpointEveryIterations": 7}, everyIterations=5)
    for spec in (stated.spec, resolve(job_of(20), stated).spec):
        lines = simulate(spec, HOUR, 9 * HOUR, HOUR)
        assert (having("evaluate", lines), having("checkpoint", lines)) == ([0, 5, 10, 15, 20], [7, 14, 20])


def test_patience_counts_the_evaluations_that_were_made():
    spec = job_of(90, stop={"patience": 2}).spec
    lines = simulate(spec, HOUR, 2 * HOUR - 1, MINUTE)
    assert next(at for at in range(1, 90) if stop_reason(spec, lines[: at + 1])) == 75  # the best is that of 25
