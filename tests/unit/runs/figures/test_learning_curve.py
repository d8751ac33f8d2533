"""What a learning curve keeps of long runs, and of runs with gaps in their records."""

import math

from gvm_api.iteration import IterationRecord
from gvm_runs.figures.learning_curve import MAX_POINTS, LearningCurve


def curve_of(accuracies):
    curve = LearningCurve("accuracy")
    for iteration, accuracy in accuracies:
        scores = None if accuracy is None else {"heldout": {"accuracy": accuracy}}
        curve.add(IterationRecord(iteration=iteration, eval=scores, seconds={"total": 10}), num_gpus=2)
    return curve.points()


def test_a_long_curve_is_thinned_but_keeps_its_ends_and_its_best():
    points = curve_of((iteration, 0.9 if iteration == 333 else 0.5) for iteration in range(1000))
    assert MAX_POINTS / 2 < len(points) <= MAX_POINTS + 2
    assert {0, 333, 999} <= {point.iteration for point in points}
    assert [point.gpu_seconds for point in points] == [20 * point.iteration for point in points]


def test_an_evaluation_that_is_made_up_for_counts_its_iteration_once():
    points = curve_of([(0, 0.1), (1, None), (1, 0.2), (2, 0.3), (2, 0.4)])
    assert [(point.accuracy, point.gpu_seconds) for point in points] == [(0.1, 0), (0.2, 20), (0.4, 40)]


def test_what_the_records_lack_is_unknown_rather_than_too_low():
    *_, last = curve_of([(0, 0.1), (1, None), (3, None), (4, 0.2)])
    assert all(map(math.isnan, (last.gpu_seconds, last.samples, last.cost)))


def test_a_job_that_is_ranked_by_its_reward_has_an_accuracy_only_while_the_two_are_equal():
    curve = LearningCurve("reward")
    for iteration, (accuracy, reward, metric) in enumerate([(0.25, 0.25, "accuracy"), (None, 0.6, "reward")]):
        scores = {"heldout": {"accuracy": accuracy, "reward_mean": reward}}
        curve.add(IterationRecord(iteration=iteration, eval=scores), num_gpus=0)
        assert curve.metric == metric
    assert [point.score for point in curve.points()] == [0.25, 0.6]


def test_a_curve_begins_again_when_its_set_changes():
    curve = LearningCurve("accuracy")
    for iteration, rows in enumerate("aabb"):
        score = {"accuracy": 0.5, "fingerprint": rows}
        curve.add(IterationRecord(iteration=iteration, eval={"heldout": score}), num_gpus=0)
    assert [point.iteration for point in curve.points()] == [2, 3]
