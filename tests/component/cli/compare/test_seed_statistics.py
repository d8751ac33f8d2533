"""Statistics over a few seeds, checked by simulation: interval coverage and ratios of known curves."""

import math

import numpy as np
import pytest
from scipy.stats import ttest_ind

from gvm_cli.compare.seed_statistics import (
    Curves,
    Ratio,
    difference_interval,
    mean_half,
    mean_interval,
    reach_ratio,
)
from gvm_cli.records.curves import first_reach

X = np.linspace(0.0, 100.0, 401)


def learning(speed: np.ndarray, noise: np.ndarray | float = 0.0) -> np.ndarray:
    """Accuracy 0.2 + 0.6 (1 − e^(−speed·x/40)), a row per seed."""
    return 0.2 + 0.6 * (1 - np.exp(-np.multiply.outer(speed, X) / 40)) + noise


def ratio_of(curves: np.ndarray, baselines: np.ndarray, *, is_paired: bool) -> Ratio:
    candidate, theirs = (Curves(np.broadcast_to(X, each.shape), each) for each in (curves, baselines))
    return reach_ratio(candidate, theirs, is_paired=is_paired)


def ratio_by_row(curves: np.ndarray, baselines: np.ndarray) -> list[float]:
    return [ratio_of(a[None], b[None], is_paired=True).estimate for a, b in zip(curves, baselines, strict=True)]


def test_interval_matches_the_student_t_interval() -> None:
    interval = mean_interval(np.array([0.80, 0.84, 0.88]))
    assert interval.mean == pytest.approx(0.84)
    # t(.975; 2) = 4.3027, standard error .04/√3
    assert interval.half == pytest.approx(4.3027 * 0.04 / math.sqrt(3), rel=1e-4)
    assert interval.excludes_zero
    assert math.isnan(mean_interval(np.array([0.8])).half)
    assert not mean_interval(np.array([0.8])).excludes_zero


@pytest.mark.parametrize("num_seeds", [2, 3, 5, 10])
def test_95_of_100_intervals_hold_the_true_mean(num_seeds: int) -> None:
    draws = np.random.default_rng(1).normal(0.7, 0.03, (num_seeds, 20_000))
    mean, half = mean_half(draws)
    assert np.mean(abs(mean - 0.7) <= half) == pytest.approx(0.95, abs=0.006)


def test_paired_interval_detects_a_difference_hidden_by_seed_variance() -> None:
    hard_and_easy_seeds = np.array([0.50, 0.60, 0.70, 0.80])
    better = hard_and_easy_seeds + np.array([0.020, 0.018, 0.022, 0.020])
    assert difference_interval(better, hard_and_easy_seeds, is_paired=True).excludes_zero
    assert not difference_interval(better, hard_and_easy_seeds, is_paired=False).excludes_zero


def test_welch_s_interval_is_that_of_a_textbook() -> None:
    # Welch (1947)'s form on unequal variances; degrees of freedom and interval as scipy.stats.ttest_ind gives them.
    a, b = np.array([27.5, 21.0, 19.0, 23.6, 17.0]), np.array([27.1, 22.0, 20.8])
    interval = difference_interval(a, b, is_paired=False)
    low, high = ttest_ind(a, b, equal_var=False).confidence_interval(0.95)
    assert (interval.mean - interval.half, interval.mean + interval.half) == pytest.approx((low, high))


@pytest.mark.parametrize(("is_paired", "num_others"), [(True, 3), (False, 3), (False, 6)])
def test_false_positive_rate_is_at_most_5_percent(is_paired: bool, num_others: int) -> None:
    generator, num_cases = np.random.default_rng(2), 3000
    claims = 0
    for _ in range(num_cases):
        of_seed = generator.normal(0.7, 0.02, 3) if is_paired else np.full(3, 0.7)
        a = of_seed + generator.normal(0, 0.02, 3)
        b = (of_seed if is_paired else 0.7) + generator.normal(0, 0.02, 3 if is_paired else num_others)
        claims += difference_interval(a, b, is_paired=is_paired).excludes_zero
    assert claims / num_cases < 0.06


def test_runs_without_any_spread_differ_where_their_means_do() -> None:
    same = np.array([0.5, 0.5])
    assert not difference_interval(same, same, is_paired=False).excludes_zero
    assert difference_interval(same + 0.1, same, is_paired=False).excludes_zero
    assert math.isnan(difference_interval(same, np.array([0.4]), is_paired=False).half)


def test_a_level_is_reached_between_grid_points_or_never() -> None:
    x = np.array([0.0, 10.0, 20.0])
    curves = np.array([[0.1, 0.3, 0.5], [0.1, 0.3, 0.2], [0.1, 0.1, 0.1], [0.6, 0.1, 0.1]])
    np.testing.assert_allclose(first_reach(x, curves, np.full(4, 0.4)), [15.0, np.nan, np.nan, 0.0])
    np.testing.assert_allclose(first_reach(x, curves, np.array([0.2, 0.3, 0.1, 0.6])), [5.0, 10.0, 0.0, 0.0])


@pytest.mark.parametrize("factor", [0.8, 1.0, 2.0, 3.7])
def test_token_ratio_equals_the_speedup_of_the_curve(factor: float) -> None:
    baseline, other = learning(np.array([1.0, 1.2])), learning(factor * np.array([1.0, 1.2]))
    ratios = ratio_by_row(other, baseline)
    # The baseline is best at the end, at which a slower one cannot have been.
    assert ratios == pytest.approx([factor, factor] if factor >= 1 else [0.0, 0.0], rel=0.01)


def test_ratio_uses_the_first_time_the_best_accuracy_was_reached() -> None:
    rises_and_falls = np.interp(X, [0, 40, 100], [0.2, 0.6, 0.5])[None]
    slower = np.interp(X, [0, 80, 100], [0.2, 0.6, 0.6])[None]
    assert ratio_by_row(slower, rises_and_falls) == pytest.approx([0.5])
    assert ratio_by_row(slower[:, ::-1], slower[:, ::-1])[0] != 0  # best at the very start …
    assert np.isnan(ratio_by_row(slower, slower[:, ::-1])[0])  # … compares nothing


def test_ratio_range_spans_all_pairs_and_its_interval_covers_the_truth() -> None:
    speeds = np.array([0.9, 1.0, 1.1, 1.3])
    gains = np.array([1.6, 2.4, 2.0, 1.9])
    ratio = ratio_of(learning(speeds * gains), learning(speeds), is_paired=True)
    assert (ratio.smallest, ratio.largest) == pytest.approx((1.6, 2.4), rel=0.01)
    assert ratio.smallest <= ratio.low < 2 < ratio.high <= ratio.largest
    assert ratio.low < ratio.estimate < ratio.high
    assert ratio.num_seeds == 4
    again = ratio_of(learning(speeds * gains), learning(speeds), is_paired=True)
    assert again == ratio, "the same runs give the same interval"


def test_bootstrap_interval_has_roughly_its_nominal_coverage() -> None:
    """The true factor is 2. Nominal coverage is 95 %; ten seeds reach about 90 %, and three about 75 %."""
    generator, held = np.random.default_rng(3), {3: 0, 10: 0}
    for num_seeds in held:
        for _ in range(150):
            speeds = np.exp(generator.normal(0, 0.15, num_seeds))
            gains = 2 * np.exp(generator.normal(0, 0.15, num_seeds))
            candidate, theirs = (learning(each)[:, ::10] for each in (speeds * gains, speeds))  # 41 evaluations
            cost = np.broadcast_to(X[::10], candidate.shape)
            ratio = reach_ratio(Curves(cost, candidate), Curves(cost, theirs), is_paired=True)
            held[num_seeds] += ratio.low <= 2 <= ratio.high
    assert 0.86 <= held[10] / 150 <= 1
    assert 0.6 <= held[3] / 150 <= 0.9


def test_ratio_lower_bound_is_0_if_some_seeds_never_reach_the_target() -> None:
    speeds = np.array([1.0, 1.0, 1.0])
    ratio = ratio_of(learning(np.array([2.0, 2.0, 0.2])), learning(speeds), is_paired=True)
    assert (ratio.smallest, ratio.low) == (0.0, 0.0)
    assert ratio.largest == pytest.approx(2.0, rel=0.01)


def test_one_seed_has_a_ratio_and_no_spread() -> None:
    ratio = ratio_of(learning(np.array([2.0])), learning(np.array([1.0])), is_paired=False)
    assert ratio.estimate == pytest.approx(2.0, rel=0.01)
    assert math.isnan(ratio.low)
    assert math.isnan(ratio.smallest)
