"""The best model survives changes of the settings, collapses, interruptions and going back."""

import asyncio
import random

import pytest
from health_records import iteration, job_spec
from simulated_histories import RUINED, SETTINGS, START, KilledError, SimulatedRun

from gvm_api.iteration import EvaluationScore
from gvm_runs.figures.evaluations import scores_of
from gvm_runs.models import NoSuchModelError
from gvm_runs.verdicts.early_stop import stop_reason
from gvm_runs.verdicts.judgement import findings


def default_of(run):
    models = run.models
    return models.good.default(models.iterations)


async def checked(run, step):
    """Take a step, after which some checkpoint is as good as the scored one that was handed out before it."""
    before, qualities = default_of(run), run.qualities()
    await step
    assert len(run.qualities()) < run.spec.max_checkpoints
    if before is not None and before.score is not None:
        assert max(map(run.truth, run.qualities().values())) >= run.truth(qualities[before.iteration])


async def resume(run, rng):
    before, qualities = default_of(run), run.qualities()
    settings_before, records = run.settings, run.files.metrics.read_text()
    if rng.random() < 0.7:
        run.settings = rng.choice(list(SETTINGS))
    if qualities and run.settings != settings_before and rng.random() < 0.4:
        with pytest.raises(KilledError):
            await run.start(killed_after=rng.randrange(2))
        assert (run.files.metrics.read_text(), run.qualities(), default_of(run)) == (records, qualities, before)
        run.settings = rng.choice([run.settings, settings_before])
    if qualities and rng.random() < 0.25:
        run.go_back(rng.choice(list(qualities)))
        await run.start()
        return
    await checked(run, run.start())
    after = default_of(run)
    if before is not None and before.score is not None and after is not None:
        assert run.truth(run.qualities()[after.iteration]) >= run.truth(qualities[before.iteration])


def check_verdict(run, *, has_been_ruined):
    lines, models, default = run.files.read_metrics().records, run.models, default_of(run)
    has_finding = "Collapsed" in [finding.reason for finding in findings(run.spec, run.reporter.relevant)]
    assert has_finding == (models.good.collapse is not None), "the learner and the commands agree"
    assert has_been_ruined or not has_finding
    if run.quality == RUINED and lines[-1].scores:
        assert has_finding
        assert default is None or run.qualities()[default.iteration] != RUINED
    if default is not None and default.score is not None:
        assert default.score.accuracy == run.truth(run.qualities()[default.iteration]), "under the current settings"
    assert not models.doubt


async def play(run, rng):
    await run.start()
    for _ in range(5):
        length, is_stopped = rng.randint(1, 6), rng.random() < 0.6
        for number in range(1, length + 1):
            is_ruined = run.quality == RUINED or rng.random() < 0.07
            quality = RUINED if is_ruined else min(run.quality + rng.uniform(-0.015, 0.03), 0.98)
            await checked(run, run.train(quality, is_stopped=is_stopped and number == length))
        check_verdict(run, has_been_ruined=run.quality == RUINED)
        await resume(run, rng)
        check_verdict(run, has_been_ruined=run.quality == RUINED)


@pytest.mark.parametrize("seed", [*range(12), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(12, 100))])
def test_no_history_loses_its_best_model_or_forgets_a_collapse(seed, tmp_path):
    rng = random.Random(seed)
    asyncio.run(play(SimulatedRun(tmp_path, keep_last=rng.choice([1, 2])), rng))


def trained(folder, qualities, **options):
    run = SimulatedRun(folder, **options)
    asyncio.run(run.start())
    train(run, qualities)
    return run


def train(run, qualities):
    for quality in qualities:
        asyncio.run(run.train(quality))


def change(run, settings, **faults):
    run.settings = settings
    asyncio.run(run.start(**faults))


def test_only_a_change_costs_evaluations_and_only_of_the_models_that_matter(tmp_path):
    run = trained(tmp_path, [0.7, 0.8, 0.9, *[0.85] * 11, 0.86], keep_last=9)
    change(run, "as at first")
    assert run.evaluated == []
    change(run, "a low limit")
    assert run.evaluated == [START, 0.9, 0.86]
    change(run, "a low limit")
    assert run.evaluated == []
    lines = run.files.read_metrics().records
    assert list(scores_of(lines, "heldout")) == [0, 3, 15]
    assert [scores["heldout"].fingerprint for scores in lines[3].eval_replaced] == ["80 tokens"]


@pytest.mark.parametrize("unjudged", [0.9, 0.8], ids=["the best", "the current"])
def test_a_best_model_that_cannot_be_compared_is_kept_through_every_change_until_it_is(unjudged, tmp_path):
    run = trained(tmp_path, [0.7, 0.8, 0.9, 0.8, 0.8, 0.8])
    for settings in ("a low limit", "an edited reward"):
        change(run, settings, unjudged=[0.9, unjudged])
        train(run, [0.81, 0.81, 0.81, 0.8, 0.8, 0.8])
        assert 3 in run.qualities()
    change(run, "an edited reward")
    assert 0.9 in run.evaluated
    train(run, [0.8, 0.8, 0.81])
    assert run.models.choose().iteration == 3


def test_a_far_worse_model_that_was_never_compared_with_the_earlier_best_is_only_handed_out_by_name(tmp_path):
    run = trained(tmp_path, [0.7, 0.8, 0.9])
    change(run, "an edited reward", unjudged=[START, 0.9])
    train(run, [RUINED] * 3)
    with pytest.raises(NoSuchModelError, match=r"iteration 3 scored 0\.\d+ .* --checkpoint 3"):
        run.models.choose()
    assert run.models.choose("3").iteration == 3
    change(run, "an edited reward")
    assert (run.models.choose().iteration, run.models.good.ends_run) == (3, True)


@pytest.mark.parametrize("recovers", [False, True])
def test_without_a_held_out_set_a_collapse_outlasts_a_change_until_the_reward_recovers(recovers, tmp_path):
    run = trained(tmp_path, [0.8] * 6 + [RUINED] * 9, has_set=False)
    assert run.models.good.collapse is not None
    change(run, "another set")
    train(run, [0.8 if recovers else RUINED] * 15)
    assert (run.models.good.collapse is None, run.models.choose().iteration) == (recovers, 30 if recovers else 6)


def test_the_patience_begins_again_after_a_change():
    def line(at, fingerprint, accuracy, **others):
        return iteration(at, eval={"test": EvaluationScore(accuracy=accuracy, fingerprint=fingerprint)}, **others)

    spec = job_spec(evaluation={"datasets": [{"name": "test", "path": "t"}], "stop": {"patience": 1}})
    again = {"eval_replaced": ({},)}
    lines = [line(5, "new", 0.9, **again), line(10, "old", 0.5), line(15, "new", 0.8, **again), line(20, "new", 0.8)]
    assert [bool(stop_reason(spec, lines[:end])) for end in (3, 4)] == [False, True]
