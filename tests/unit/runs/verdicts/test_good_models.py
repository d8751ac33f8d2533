"""Held-out scores outrank the training reward, and the best good model is handed out and kept."""

from pathlib import Path

import numpy as np
import pytest
from health_records import PYTHON, iteration, job_spec, scores

from gvm_api.iteration import EvaluationScore, RewardPart
from gvm_cli.export import card
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.evaluations import change
from gvm_runs.models import ChosenModel
from gvm_runs.verdicts.early_stop import recorded_stop_message, stop_reason
from gvm_runs.verdicts.good_models import GoodModels
from gvm_runs.verdicts.judgement import findings
from gvm_runs.verdicts.relevant import relevant_records

HELD_OUT = {"datasets": [{"name": "heldout", "path": "e"}]}
NO_SET = {"datasets": []}
PARTS = {"acceptBy": "correct", "parts": [{"name": "correct", "type": "exact"}, {"name": "brevity", **PYTHON}]}
FALL = [0.8] * 12 + [0.1] * 4


def guarded(**sections):
    return job_spec(**{"learner": {"stopOnCollapse": True}, "evaluation": HELD_OUT} | sections)


def records(rewards, accuracies, num_prompts=256):
    """`accuracies` are by iteration."""
    held_out = {at: scores(value, num_prompts=num_prompts, expected=None) for at, value in accuracies.items()}
    start = [iteration(0, eval=held_out[0])] if 0 in held_out else []
    return start + [
        iteration(at, accepted=mean, prompts=64, eval=held_out.get(at)) for at, mean in enumerate(rewards, 1)
    ]


def trading(accuracies):
    """A run whose sum of rewards rises with every iteration, whatever its accuracy does."""
    lines = []
    for at, accuracy in enumerate(accuracies):
        brevity = min(0.1 + at / 20, 1.0)
        total = accuracy + 30 * brevity
        score = EvaluationScore(accuracy=accuracy, reward_mean=total, reward_interval=(total - 0.1, total + 0.1))
        figures = {
            "reward_mean": total,
            "reward_parts": {"correct": RewardPart(mean=accuracy), "brevity": RewardPart(mean=brevity)},
            "eval": None if at % 2 else {"heldout": score.model_copy(update={"num_prompts": 256})},
        }
        lines.append(iteration(at, accepted=accuracies[max(at - 1, 0)], prompts=64, **figures))
    return lines


def test_a_falling_reward_waits_for_an_evaluation_and_meanwhile_later_models_are_not_handed_out():
    models = GoodModels(guarded(), records(FALL, {0: 0.75}))
    assert (models.ends_run, models.awaits_evaluation, models.default([10, 16]).iteration) == (False, True, 10)


@pytest.mark.parametrize("shuffles", [True, False])
def test_a_score_that_holds_makes_the_fall_a_warning_and_is_not_asked_for_again(shuffles):
    spec, lines = guarded(dataset={"path": "d", "shuffle": shuffles}), records(FALL + [0.1] * 9, {0: 0.75, 15: 0.78})
    for end in range(16, len(lines)):
        models = GoodModels(spec, lines[:end])
        assert (models.ends_run, models.awaits_evaluation, models.last_good) == (False, False, 15)
    (finding,) = findings(spec, lines)
    assert finding.reason == "RewardFalling"
    assert "the order of the data" in finding.advice
    assert "a reward that changes" in finding.advice
    assert models.default([10, 15, 25])[:2] == (15, "best")


def test_the_card_of_the_best_good_model_neither_denies_the_collapse_nor_flatters(tmp_path):
    spec, lines = guarded(), records(FALL + [0.1] * 4, {0: 0.6, 10: 0.75, 15: 0.78, 20: 0.05})
    chosen = ChosenModel(iteration=15, role="best good", model=tmp_path, checkpoint=None)
    assert "no worse model" in card.health_warnings(spec, lines[:16], chosen)[0]
    assert card.health_warnings(spec, lines, chosen) == []
    assert "probably too high" in next(card.evaluation(RunDirectory(tmp_path), spec, lines, chosen))


def test_the_noise_of_many_evaluations_seldom_confirms_a_fall():
    rng, num_stopped = np.random.default_rng(0), 0
    for _ in range(50):
        lines = records(FALL + [0.1] * 24, {at: rng.binomial(128, 0.5) / 128 for at in range(0, 41, 5)}, 128)
        num_stopped += any(GoodModels(guarded(), lines[: end + 1]).ends_run for end in range(15, 41, 5))
    assert num_stopped <= 2


def test_a_confirmed_fall_hands_out_the_best_good_model_and_goes_back_to_the_newest():
    lines = records(FALL, {0: 0.6, 5: 0.883, 10: 0.842, 16: 0.55})
    lines[-1] = lines[-1].model_copy(update={"last_good_checkpoint": 10})
    models = GoodModels(guarded(), lines)
    assert (models.default([5, 10, 16])[:2], models.newest_good([5, 10, 16])) == ((5, "best good"), 10)
    assert recorded_stop_message(guarded(), lines).endswith("iteration-000005/model, with accuracy 0.883")
    assert "--iteration 10 " in findings(guarded(), lines)[0].resume_command


def test_a_model_that_evaluated_well_is_good_whatever_the_reward_says():
    lines = records([0.8] * 3 + [0.1] * 5, {0: 0.75, 5: 0.98, 8: 0.0})
    lines[-1] = lines[-1].model_copy(update={"last_good_checkpoint": None})  # as release 0.11.0 recorded it
    assert GoodModels(guarded(), lines).default([5, 8]).iteration == 5
    assert "--iteration 5 " in findings(guarded(), lines)[0].resume_command


@pytest.mark.parametrize(
    ("before", "after", "has_collapsed"), [(0.05, 0.04, True), (None, 0.04, True), (0.05, 0.3, False)]
)
def test_a_peak_between_two_evaluations_can_be_lost_too(before, after, has_collapsed):
    rewards = [*np.linspace(0.05, 0.8, 12), *[0.8] * 8, 0.05, 0.05, 0.05, 0.05]
    models = GoodModels(guarded(), records(rewards, {24: after} | ({} if before is None else {0: before})))
    assert (models.ends_run, models.default([15, 24]).iteration) == (has_collapsed, 15 if has_collapsed else 24)


@pytest.mark.parametrize("has_held_out_set", [True, False])
def test_a_collapse_of_accuracy_counts_although_the_sum_rises_and_names_the_part_that_rose(has_held_out_set):
    lines, spec = trading([0.7] * 5 + [0.1] * 4), guarded(reward=PARTS, evaluation=HELD_OUT | {"metric": "reward"})
    if not has_held_out_set:
        lines = [line.model_copy(update={"eval": None}) for line in lines]
        spec = guarded(reward=PARTS, evaluation=NO_SET)
    finding = findings(spec, lines)[0]
    assert (finding.reason, GoodModels(spec, lines).default([2, 4, 8]).iteration) == ("Collapsed", 4)
    assert "while the reward's part brevity rose from 0.35 to 0.5" in finding.evidence


@pytest.mark.parametrize(("accuracy", "has_collapsed"), [(0.7, False), (0.0, True), (1.0, True)])
def test_a_held_out_reward_that_fades_is_no_collapse_if_the_accuracy_shows_that(accuracy, has_collapsed):
    def evaluated(at, mean):
        figures = {"accuracy": accuracy, "reward_mean": mean, "reward_interval": (mean - 0.05, mean + 0.05)}
        return iteration(at, eval={"heldout": EvaluationScore(num_prompts=256, **figures)})

    spec = guarded(evaluation=HELD_OUT | {"metric": "reward"})
    assert GoodModels(spec, [evaluated(5, 2.0), evaluated(10, 0.7)]).ends_run == has_collapsed


def test_the_best_good_model_is_kept_when_a_worse_one_has_the_higher_reward():
    spec = guarded(reward=PARTS, evaluation=HELD_OUT | {"metric": "reward"}, storage={"keepLast": 1})
    lines, kept = trading([0.7] * 5 + [0.55] * 80 + [0.1] * 4), set()
    for end in range(2, len(lines), 2):
        models = GoodModels(spec, relevant_records(lines[: end + 1]), lines[: end + 1])
        kept = {end} | models.to_keep({*kept, end}, {end})
        assert len(kept) < spec.max_checkpoints
    assert (models.ends_run, models.default(kept)[:2]) == (True, (4, "best good"))


def test_the_best_model_and_the_result_of_sft_are_kept_even_without_keep_best():
    lines = records([0.8] * 12, {0: 0.7, 4: 0.9, 8: 0.88, 12: 0.87})
    spec = guarded(storage={"keepLast": 1, "keepBest": False})
    assert GoodModels(spec, lines).to_keep([0, 4, 8, 12], {12}) == {0, 4}


@pytest.mark.parametrize("accuracies", [{}, {0: 0.6, 10: 0.8, 20: 0.05, 100: 0.04}])
def test_a_run_that_goes_on_after_a_collapse_keeps_and_hands_out_its_good_model(accuracies):
    spec = guarded(learner={"stopOnCollapse": False}, evaluation=HELD_OUT if accuracies else NO_SET)
    lines, kept = records(FALL + [0.1] * 84, accuracies), []
    for end in range(5, 101, 5):
        models = GoodModels(spec, [line for line in lines if line.iteration <= end])
        kept = sorted({end - 5, end} - {0} | models.to_keep([*kept, end], {end - 5, end} - {0}))
    assert (models.ends_run, kept, models.default(kept).iteration) == (False, [10, 95, 100], 10)


def test_the_training_reward_cannot_vouch_for_a_model_that_has_evaluated_badly():
    lines = records([0.8] * 17 + [0.1] * 4, {0: 0.75, 5: 0.8, 10: 0.3, 15: 0.3, 20: 0.05})
    assert GoodModels(guarded(), lines).collapse.last_good == 5


def test_the_last_model_that_evaluated_well_is_kept_although_training_calls_a_better_one_good():
    spec = guarded(reward=PARTS, evaluation=HELD_OUT | {"metric": "reward"}, storage={"keepLast": 1})
    lines = trading([0.7] * 8 + [0.1])
    lines[4] = trading([0.7] * 4 + [0.59])[4]
    lines[6] = lines[6].model_copy(update={"eval": None})
    kept = GoodModels(spec, lines[:8]).to_keep([2, 4, 6, 7], {7})
    assert GoodModels(spec, lines).default(kept).iteration == 2


def unjudged(lines, share, *iterations):
    """The records, with this share of the responses of these evaluations not judged."""
    for at in iterations:
        score = lines[at].scores["heldout"].model_copy(update={"num_unjudged": round(share * 256)})
        lines[at] = lines[at].model_copy(update={"eval": {"heldout": score}})
    return lines


@pytest.mark.parametrize(("share", "has_collapsed"), [(0.79, False), (0.02, True)])
def test_a_score_with_many_unjudged_responses_confirms_no_collapse(share, has_collapsed):
    lines = unjudged(records([0.9] * 4, {0: 0.96, 2: 0.96, 4: 0.21}), share, 4)
    assert GoodModels(guarded(), lines).ends_run == has_collapsed
    assert bool(findings(guarded(), lines)) == has_collapsed
    assert ("judged" in change(RunDirectory(Path("none")), lines, "heldout").verdict) != has_collapsed


def test_such_a_score_neither_chooses_a_model_nor_disowns_it_nor_uses_up_the_patience():
    spec = guarded(evaluation=HELD_OUT | {"everyIterations": 1, "stop": {"patience": 2}})
    lines = unjudged(records([0.5] * 4, {0: 0.5, 1: 0.55, 2: 0.7, 3: 0.1, 4: 0.55}), 0.2, 2, 3)
    assert (GoodModels(spec, lines[:4]).default([1, 2, 3])[:2], stop_reason(spec, lines)) == ((1, "best"), "")
    lines = unjudged(records([0.5] * 2, {0: 0.5, 2: 0.1}), 0.8, 2)
    assert GoodModels(spec, lines).default([2])[:2] == (2, "latest")


def test_a_fall_in_training_waits_for_a_score_that_tells():
    models = GoodModels(guarded(), unjudged(records(FALL, {0: 0.75, 16: 0.1}), 0.8, 16))
    assert (models.ends_run, models.awaits_evaluation, models.default([10, 16]).iteration) == (False, True, 10)


def test_an_unchanged_model_is_seldom_called_worse_than_the_start():
    rng = np.random.default_rng(0)
    runs = (records([0.5] * 2, dict(zip((0, 2), rng.binomial(256, 0.5, 2) / 256, strict=True))) for _ in range(200))
    assert sum(GoodModels(guarded(), lines).default([2]) is None for lines in runs) <= 8


def test_the_kept_checkpoints_of_any_run_fit_the_volume_and_include_the_default():
    rng = np.random.default_rng(0)
    for _ in range(20):
        evaluation = HELD_OUT | {"metric": str(rng.choice(["accuracy", "reward"]))}
        spec = guarded(reward=PARTS, evaluation=evaluation, storage={"keepLast": 1})
        lines, kept = trading(np.clip(0.7 + rng.normal(0, 0.1, 17).cumsum(), 0.01, 0.99)), set()
        for end in range(1, 17):
            models, checkpoints = GoodModels(spec, lines[: end + 1]), {*kept, end}
            kept = {end} | models.to_keep(checkpoints, {end})
            assert len(kept) < spec.max_checkpoints
            assert models.default(kept) == models.default(checkpoints)


def test_a_checkpoint_that_may_yet_be_the_last_good_one_is_kept_if_the_volume_has_room():
    spec = guarded(evaluation=NO_SET, storage={"keepLast": 1})
    models = GoodModels(spec, records([0.8] * 4 + [0.6] * 8, {}))
    assert (models.last_good, models.to_keep([2, 5, 8, 12], {12})) == (3, {2, 5})
