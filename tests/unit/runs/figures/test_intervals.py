"""Intervals of accuracies and of their changes, against simulated truths."""

from pathlib import Path

import numpy as np
import pytest

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.evaluations import EvaluationResults, SetResults, change
from gvm_runs.figures.intervals import Estimate, accuracy_estimate, paired_difference, unpaired_difference

REPEATS = 1000
LEAST_COVERAGE = 0.93
"""Three standard errors of the simulation below 0.95."""


def by_id(values: np.ndarray) -> dict[str, float]:
    return {str(at): value for at, value in enumerate(values.tolist())}


def coverage(estimates: list[Estimate], truth: float) -> float:
    return float(np.mean([each.low <= truth <= each.high for each in estimates]))


@pytest.mark.parametrize(("num", "truth", "samples"), [(18, 0.44, 1), (18, 0.95, 1), (100, 0.01, 1), (30, 0.3, 16)])
def test_an_accuracy_s_interval_covers_the_truth(num: int, truth: float, samples: int) -> None:
    random = np.random.default_rng(0)
    drawn = random.binomial(samples, random.beta(truth, 1 - truth, (REPEATS, num))) / samples
    assert coverage([accuracy_estimate(each.tolist()) for each in drawn], truth) >= LEAST_COVERAGE


@pytest.mark.parametrize(
    ("num", "gained", "lost", "samples"),
    [(18, 0.1, 0.15, 1), (18, 0.05, 0.0, 1), (30, 0.05, 0.0, 8), (30, 0.4, 0.0, 1), (200, 0.1, 0.1, 1)],
)
def test_a_difference_s_interval_covers_the_truth(num: int, gained: float, lost: float, samples: int) -> None:
    random, same = np.random.default_rng(1), (1 - gained - lost) / 3
    rates = random.choice([(0, 1), (1, 0), (0, 0), (1, 1), (0.5, 0.5)], (REPEATS, num), p=[gained, lost, *[same] * 3])
    drawn = (random.binomial(samples, rates) / samples).transpose(0, 2, 1)
    paired = [paired_difference(by_id(before), by_id(after)) for before, after in drawn]
    unpaired = [unpaired_difference(before.mean(), after.mean(), num_prompts=num) for before, after in drawn]
    assert coverage(paired, gained - lost) >= LEAST_COVERAGE
    assert coverage(unpaired, gained - lost) >= LEAST_COVERAGE
    if num == 200:
        assert coverage(paired, gained - lost) <= 0.97, "and is no wider than it has to be"


def test_pairing_finds_a_change_that_two_accuracies_alone_do_not_show() -> None:
    before, after = by_id(np.arange(200) < 100), by_id(np.arange(200) < 112)
    assert paired_difference(before, after).excludes_zero
    assert not unpaired_difference(0.5, 0.56, num_prompts=200).excludes_zero


def test_the_best_of_equally_good_evaluations_rarely_counts_as_better() -> None:
    drawn = np.random.default_rng(2).random((400, 21, 50)) < 0.5
    pairs = [(by_id(first), by_id(max(others, key=np.sum))) for first, *others in drawn]
    assert np.mean([paired_difference(*pair).low > 0 for pair in pairs]) > 0.15
    assert np.mean([paired_difference(*pair, best_of=20).low > 0 for pair in pairs]) <= 0.04


def test_only_common_prompts_are_paired() -> None:
    difference = paired_difference({"a": 0, "b": 1, "c": 1}, {"b": 1, "a": 1, "d": 0})
    assert (difference.value, difference.num_prompts) == (0.5, 2)
    assert paired_difference({"a": 0}, {"b": 1}) is None


def recorded(run: RunDirectory, num_right: dict[int, int], *, by_prompt: bool = True) -> list[IterationRecord]:
    run.evaluations.mkdir()
    for iteration, num in num_right.items() if by_prompt else ():
        sets = {"test": SetResults(accuracies=by_id(np.arange(18) < num))}
        run.evaluation_results(iteration).write_text(
            EvaluationResults(iteration=iteration, sets=sets).model_dump_json()
        )
    return [
        IterationRecord(iteration=iteration, eval={"test": EvaluationScore(accuracy=num / 18, num_prompts=18)})
        for iteration, num in num_right.items()
    ]


@pytest.mark.parametrize("by_prompt", [True, False])
@pytest.mark.parametrize(
    ("num", "verdict"), [(7, "no measurable change"), (18, "an improvement, measured"), (0, "a decline, measured")]
)
def test_a_run_s_change_has_a_verdict_also_without_results_by_prompt(
    tmp_path: Path, num: int, verdict: str, by_prompt: bool
) -> None:
    run = RunDirectory(tmp_path)
    run_change = change(run, recorded(run, {0: 8, 2: num}, by_prompt=by_prompt), "test")
    is_paired = run_change.difference != unpaired_difference(8 / 18, num / 18, num_prompts=18)
    assert (run_change.verdict, is_paired, run_change.caveat) == (f"{verdict} on 18 prompts", by_prompt, "")
    assert run_change.difference.value == pytest.approx((num - 8) / 18)


def test_the_best_iteration_has_a_wider_interval(tmp_path: Path) -> None:
    run = RunDirectory(tmp_path)
    lines = recorded(run, {0: 8, 1: 9, 2: 13, 3: 13})
    assert change(run, lines, "test").verdict == "an improvement, measured on 18 prompts"
    best = change(run, lines, "test", 2, is_best=True)
    assert best.verdict == "no measurable change on 18 prompts"
    assert best.caveat.startswith("the highest of 3 evaluations is probably too high")
    assert change(run, lines[:1], "test") is None
