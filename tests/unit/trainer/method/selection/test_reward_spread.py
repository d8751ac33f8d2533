"""Rewards of any kind as counts of better samples."""

from itertools import product

import numpy as np
import pytest

from gvm_trainer.allocation.saved_arrays import save_arrays
from gvm_trainer.method.selection.reward_spread import JudgedGroup, RewardSpread

ENDS = [[0.0] * 4, [1.0] * 4]


def count_better(spread, groups):
    judged = [JudgedGroup(group, [reward >= 1 for reward in group]) for group in groups]
    return [each.num_better for each in spread.measure(judged)]


def counts(*groups):
    return count_better(RewardSpread(), [*ENDS, *groups])[2:]


@pytest.mark.parametrize("size", [2, 3, 4, 7])
@pytest.mark.parametrize(("wrong", "right"), [(0, 1), (-1, 1), (-1, 0), (0, 100), (0.1, 1.1), (10, 11), (-5, 0.5)])
def test_two_rewards_count_the_higher_one(size, wrong, right):
    groups = list(product((wrong, right), repeat=size))
    assert count_better(RewardSpread(), groups) == [group.count(right) for group in groups]


@pytest.mark.parametrize("rate", [0.0, 0.002, 0.3, 0.998, 1.0])
def test_rewards_of_0_and_1_always_count_the_accepted_samples(rate):
    rng, spread = np.random.default_rng(0), RewardSpread()
    for iteration in range(120):
        rewards = (rng.random((64, 4)) < (0.5 if iteration == 10 else rate)).astype(float)
        assert count_better(spread, rewards.tolist()) == rewards.sum(axis=1).tolist()


@pytest.mark.parametrize("scale", [1, 0.01, 100])
def test_a_small_length_penalty_changes_nothing(scale):
    rng = np.random.default_rng(0)
    is_right = rng.random((64, 4)) < rng.choice([0, 0.5, 1], (64, 1))
    rewards = scale * (is_right - 0.04 * rng.random(is_right.shape))
    assert count_better(RewardSpread(), rewards.tolist()) == is_right.sum(axis=1).tolist()


def test_a_batch_without_a_correct_answer_is_measured_against_earlier_ones():
    spread = RewardSpread()
    count_better(spread, ENDS)
    assert count_better(spread, [[-0.01, -0.02, 0.0, -0.03]]) == [0]


def test_partial_credit_counts_by_its_spread_although_no_sample_is_perfect():
    alike, one_better, all_different, slightly = counts(
        [0.3] * 4, [0.1, 0.1, 0.1, 0.4], [0.0, 0.25, 0.5, 0.75], [0.1, 0.1, 0.1, 0.2]
    )
    assert (alike, one_better, all_different) == (0, 1, 2)
    assert slightly * (4 - slightly) == pytest.approx(3 * (0.1 - 0.05) / 0.15)


@pytest.mark.parametrize(("outlier", "num"), [(-100.0, 20), (100.0, 1)])
def test_outliers_do_not_hide_the_difference_between_right_and_wrong(outlier, num):
    groups = [[1.0, 0.0, 0.0, 0.0]] * 40 + [[outlier, 0.0, 0.0, 0.0]] * num
    assert count_better(RewardSpread(), groups)[:40] == [1] * 40


def test_groups_without_judged_samples_count_nothing():
    assert count_better(RewardSpread(), [[], []]) == [0, 0]
    assert counts([], [1.0], [0.0]) == [0, 1, 0]


def test_a_resumed_run_keeps_its_range(tmp_path):
    spread, resumed = RewardSpread(), RewardSpread()
    count_better(spread, ENDS)
    spread.save(tmp_path)
    resumed.load(tmp_path)
    groups = [[0.0, 0.01, 0.0, 0.1]]
    assert count_better(resumed, groups) == count_better(spread, groups) != count_better(RewardSpread(), groups)


def test_a_run_of_0_10_resumes_with_the_range_that_it_saved(tmp_path):
    save_arrays(tmp_path / "reward-range.safetensors", range=np.array([0.0, 1.0]))
    (resumed := RewardSpread()).load(tmp_path)
    assert count_better(resumed, [[0.0, 0.01, 0.0, 0.02]]) == [0]


def test_a_threshold_among_the_values_of_a_small_term_does_not_make_that_term_count():
    rng = np.random.default_rng(0)
    for _ in range(50):
        is_right = np.arange(256).reshape(64, 4) > 0
        rewards = is_right + 0.02 * (rng.random(is_right.shape) - 0.5)
        assert count_better(RewardSpread(), rewards.tolist()) == is_right.sum(axis=1).tolist()


PARTIAL_CREDIT = [[wrong, 1.0, 1.0, wrong] for wrong in (0.0, 0.2, 0.4, 0.6)] * 10


@pytest.mark.parametrize("penalty", [-10.0, -100.0])
def test_a_rare_penalty_does_not_hide_partial_credit(penalty):
    assert count_better(RewardSpread(), [*PARTIAL_CREDIT, [penalty, 0.0, 0.0, 0.0]])[:40] == pytest.approx([2] * 40)


def test_known_penalties_are_left_out_however_many_there_are_and_whatever_the_threshold_is():
    groups = [JudgedGroup(rewards, [False] * 4) for rewards in PARTIAL_CREDIT]
    groups += [JudgedGroup([-10.0] * 4, [False] * 4, is_penalised=[True] * 4)] * 200
    assert [each.is_useful for each in RewardSpread().measure(groups)] == [True] * 40 + [False] * 200


def test_a_penalty_counts_if_it_is_the_only_way_to_be_wrong():
    solved = JudgedGroup([1.0, 0.99], [True, True], is_penalised=[False, False])
    failed_once = JudgedGroup([1.0, 0.0], [True, False], is_penalised=[False, True])
    assert [each.is_useful for each in RewardSpread().measure([solved, failed_once])] == [False, True]


def test_a_source_has_its_own_range_once_it_has_had_both_verdicts():
    groups = [
        JudgedGroup([0.0, 1.0], [False, True], source="checked"),
        JudgedGroup([1.0, 1.0], [True, True], source="checked"),
        JudgedGroup([40.0, 90.0], [False, True], source="judged"),
        JudgedGroup([0.0, -0.1], [False, False], source="hopeless"),
    ]
    assert [each.num_better for each in RewardSpread().measure(groups)] == [1, 2, 1, 0]


def test_a_run_of_0_11_resumes_with_the_rewards_that_it_saved(tmp_path):
    saved = {"rewards": np.array([0.0, 1.0]), "is_accepted": np.array([False, True])}
    save_arrays(tmp_path / "recent-rewards.safetensors", **saved)
    (resumed := RewardSpread()).load(tmp_path)
    assert count_better(resumed, [[0.0, 0.01, 0.0, 0.02]]) == [0]
