"""pass@k, and when evaluations end a run."""

import itertools
import math

import pytest
from drawn_samples import named, rollout_of

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.spec import JobSpec
from gvm_runs.verdicts.early_stop import recorded_stop_message
from gvm_tasks.datatypes.samples import Group
from gvm_trainer.steps.evaluation import score


def group_of(outcomes, name="a"):
    return Group(prompt=named(name), rollouts=tuple(map(rollout_of, outcomes)))


@pytest.mark.parametrize("k", [1, 2, 5])
def test_the_expectation_of_pass_at_k_is_the_chance_of_a_success_in_k_samples(k):
    chances = {"accepted": 0.3, "rejected": 0.6, "timeout": 0.1}
    expected = sum(
        math.prod(map(chances.get, outcomes)) * score([group_of(outcomes)], samples=5, pass_at=[k]).pass_at[str(k)]
        for outcomes in itertools.product(chances, repeat=5)
    )
    assert expected == pytest.approx(1 - 0.7**k, abs=1e-12)


def test_pass_at_k_is_a_mean_over_prompts_and_only_there_on_request():
    groups = [group_of(["accepted", "rejected"]), group_of(["rejected"] * 2, "b")]
    assert score(groups, samples=2, pass_at=[2, 1]).pass_at == {"1": 0.25, "2": 0.5}
    assert score(groups, samples=2).pass_at is None


def first_stop(accuracies, sft=None, **stop):
    """The message of a run with an evaluation before it and after every second iteration."""
    spec = JobSpec.model_validate(
        {
            "model": {"path": "m"},
            "dataset": {"path": "d"},
            "sft": sft,
            "algorithm": {"maxIterations": 2 * len(accuracies) - 2},
            "evaluation": {"everyIterations": 2, "datasets": [{"name": "test", "path": "t"}], "stop": stop},
        }
    )
    lines = []
    for iteration in range(spec.algorithm.max_iterations + 1):
        scores = None if iteration % 2 else {"test": EvaluationScore(accuracy=accuracies[iteration // 2])}
        lines.append(IterationRecord(iteration=iteration, step=iteration, eval=scores))
        if message := recorded_stop_message(spec, lines):
            return message
    return ""


def test_a_stop_says_what_the_supervised_steps_had_reached():
    assert first_stop([0.6, 0.51, 0.7], {"steps": 1}, atAccuracy=0.5).endswith("0.510 on test (SFT alone: 0.600)")


def test_a_run_stops_at_the_first_evaluation_that_reaches_the_accuracy():
    assert first_stop([0.9, 0.4, 0.5, 0.6, 0.7], atAccuracy=0.5) == (
        "stopped early after iteration 4, because accuracy has reached 0.5; the best model is "
        "checkpoints/iteration-000004/model, with 0.500 on test"
    )


def test_a_new_best_renews_the_patience_and_an_equal_accuracy_does_not():
    assert first_stop([0.9, 0.4, 0.3, 0.5, 0.5, 0.2, 0.8], patience=2, atAccuracy=0.7) == (
        "stopped early after iteration 10, because accuracy has not improved in 2 evaluations; the best model is "
        "checkpoints/iteration-000006/model, with 0.500 on test"
    )


def test_a_run_that_reaches_its_last_iteration_has_not_stopped_early():
    assert first_stop([0.1, 0.2, 0.9], atAccuracy=0.5) == ""
