"""The intervals of a mean reward and of its change, against simulated rewards whose mean is known."""

import math

import numpy as np
import pytest

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_runs.figures.evaluations import scores_of
from gvm_runs.figures.intervals import reward_difference, reward_estimate

REWARDS = {
    "normal": (lambda rng, n: rng.normal(-5, 3, n), -5.0),
    "length penalty": (lambda rng, n: -rng.exponential(7, n), -7.0),
    "long tail": (lambda rng, n: rng.lognormal(0, 1, n), math.exp(0.5)),
    "format and answer": (lambda rng, n: rng.choice([0, 0.1, 1.1], n, p=[0.2, 0.6, 0.2]), 0.28),
}
TRIALS = 1000
LEAST_COVERAGE = 0.95 - 2 * math.sqrt(0.95 * 0.05 / TRIALS)


@pytest.mark.parametrize("num_prompts", [20, 100])
@pytest.mark.parametrize("kind", REWARDS)
def test_the_interval_covers_the_true_mean(kind, num_prompts):
    (draw, mean), rng = REWARDS[kind], np.random.default_rng(0)
    estimates = [reward_estimate(draw(rng, num_prompts).tolist()) for _ in range(TRIALS)]
    assert all(each.low < each.value < each.high for each in estimates)
    assert np.mean([each.low <= mean <= each.high for each in estimates]) >= LEAST_COVERAGE


def test_on_a_large_set_it_is_hardly_wider_than_the_normal_interval():
    rewards = np.random.default_rng(0).normal(size=500)
    estimate = reward_estimate(rewards.tolist())
    assert estimate.high - estimate.low == pytest.approx(2 * 1.96 * rewards.std() / math.sqrt(500), rel=0.06)


@pytest.mark.parametrize("changed_share", [0.05, 1.0])
def test_the_interval_of_a_change_covers_it_even_if_few_responses_change(changed_share):
    rng, covered = np.random.default_rng(0), []
    for _ in range(TRIALS):
        before = -rng.exponential(7, 20)
        after = np.where(rng.random(20) < changed_share, -rng.exponential(2, 20), before)
        change = reward_difference(dict(enumerate(before)), dict(enumerate(after)))
        covered.append(change.low <= 5 * changed_share <= change.high)
    assert np.mean(covered) >= LEAST_COVERAGE


def test_equal_rewards_have_no_interval_rather_than_one_of_no_width():
    assert reward_estimate([-3.0] * 20) is None
    assert reward_difference({"a": -3.0, "b": -3.0}, {"a": -3.0, "b": -3.0}) is None


@pytest.mark.parametrize(
    ("fingerprints", "compared"), [([None, None], [0, 1]), ([None, "a"], [0, 1]), ([None, "a", "b", "b"], [2, 3])]
)
def test_scores_of_a_set_that_was_replaced_are_not_compared(fingerprints, compared):
    lines = [
        IterationRecord(iteration=at, eval={"test": EvaluationScore(accuracy=0.5, fingerprint=each)})
        for at, each in enumerate(fingerprints)
    ]
    assert list(scores_of(lines, "test")) == compared
