"""Decides whether a noisy curve of mean rewards has fallen far below its best. Their scale and sign do not matter.

The newest points are compared with the best stretch before them, for several lengths: short stretches show a steep fall
early, and long ones show it in spite of small batches. See benchmarks/results/collapse.md for real runs.
"""

import math
from collections.abc import Sequence
from itertools import accumulate, pairwise
from statistics import fmean, median_high, median_low
from typing import NamedTuple

_LENGTHS = ((1, 2), (2, 3), (5, 2), (5, 3), (1, 5), (10, 5), (1, 10), (2, 10), (10, 10), (5, 20), (20, 20))
"""Numbers of points in the best stretch and in the newest one."""
_FEWEST_PROMPTS = 16
"""In the newest stretch. The best one needs half as many, because the first iteration may be all that is left of it."""
_FEWEST_POINTS = 10
"""Needed to measure the noise, unless the samples' standard deviation is known."""
_STANDARD_ERRORS = 6.0
"""High, because the best of many stretches is tested after every iteration."""
LOST = 0.4
"""The share of the reward that a decline loses at least."""


class Point(NamedTuple):
    """The mean reward of an iteration."""

    iteration: int
    reward: float
    num_prompts: int
    deviation: float | None = None
    """The standard deviation of the samples' rewards, if it is known."""


class Decline(NamedTuple):
    """Two stretches of a curve."""

    best: Sequence[Point]
    newest: Sequence[Point]

    @property
    def size(self) -> float:
        """The difference between their means."""
        return mean_reward(self.best) - mean_reward(self.newest)


def mean_reward(points: Sequence[Point]) -> float:
    """The mean over a stretch."""
    return fmean([point.reward for point in points])


def find_decline(curve: Sequence[Point]) -> Decline | None:
    """The decline that holds at the end of the curve, if there is one.

    For example, with 64 prompts per iteration and rewards of 0 or 1, the means 0.8, 0.8, 0.8, 0.1, 0.1 are a decline.
    0.8, 0.8, 0.8, 0.6, 0.6 lose too little, and 0.8, 0.8, 0.8, 0.8, 0.1 may be one bad batch.
    """
    if len(curve) < _FEWEST_POINTS and any(point.deviation is None for point in curve):
        return None
    for num_best, num_newest in _LENGTHS:
        if len(curve) < num_best + num_newest:
            continue
        decline = Decline(_best_stretch(curve[:-num_newest], num_best), curve[-num_newest:])
        if not _is_consistent(curve, decline):
            continue
        noise = _noise(curve, decline)
        is_clear = decline.size > _STANDARD_ERRORS * noise * math.sqrt(1 / num_best + 1 / num_newest)
        if is_clear and _is_large(curve, decline, noise):
            return decline
    return None


def last_good_point(curve: Sequence[Point], tolerance: float) -> Point:
    """The point after which the curve has on the whole lost more than this share of its range, or the last one.

    It needs no decline, so a run knows before a collapse which checkpoint it would go back to.
    """
    best = _best_stretch(curve, min(3, len(curve)))
    if best[0] == curve[0] and curve[0].reward > mean_reward(best):  # it may have fallen from the very start
        best = best[:1]
    highest, lowest = mean_reward(best), min(point.reward for point in curve)
    level = highest - tolerance * (highest - lowest)
    later = curve[curve.index(best[0]) :]
    # Noise lifts the best stretch above the level at which the run really was.
    upper_half = [point.reward for point in later if point.reward >= (highest + lowest) / 2]
    steps = [abs(after - before) for before, after in pairwise(upper_half)]
    level = max(level - fmean(steps or [0.0]), (highest + lowest) / 2)
    surpluses = accumulate(point.reward - level for point in later)
    return max(zip(surpluses, later, strict=True))[1]


def _best_stretch(curve: Sequence[Point], length: int) -> Sequence[Point]:
    sums = [0.0, *accumulate(point.reward for point in curve)]
    start = max(range(len(curve) - length + 1), key=lambda at: sums[at + length] - sums[at])
    return curve[start : start + length]


def _is_consistent(curve: Sequence[Point], decline: Decline) -> bool:
    """Whether it rests on enough prompts, and on more than an extreme point, and has not ended."""
    num_best, num_newest = (sum(point.num_prompts for point in stretch) for stretch in decline)
    if min(2 * num_best, num_newest) < _FEWEST_PROMPTS:
        return False
    is_short = len(decline.best) == 1 or num_best <= _FEWEST_PROMPTS
    if is_short and decline.best[0] != curve[0]:  # only the first was not picked for its luck
        return False
    best, newest = ([point.reward for point in stretch] for stretch in decline)
    return median_low(best) - max(median_high(newest), fmean(newest[-2:])) > abs(decline.size) / 2


def _noise(curve: Sequence[Point], decline: Decline) -> float:
    """The standard deviation of a point, from the steps between neighbours. The largest step may be the fall itself."""
    squares = sorted((after.reward - before.reward) ** 2 / 2 for before, after in pairwise(curve))[:-1]
    measured = math.sqrt(fmean(squares))
    if all(point.deviation is not None for point in decline.best):
        expected = math.sqrt(fmean((p.deviation or 0) ** 2 / p.num_prompts for p in (*decline.best, *decline.newest)))
        return max(measured, expected)
    return measured * (1 + (5 / len(squares)) ** 2)  # a few steps can be small by chance


def _is_large(curve: Sequence[Point], decline: Decline, noise: float) -> bool:
    """Whether much of the reward is lost. 0 need not be the worst one, so the spread among prompts is a measure too."""
    best, lowest = mean_reward(decline.best), min(point.reward for point in curve)
    if decline.size < LOST * (best - lowest):
        return False
    among_prompts = noise * math.sqrt(fmean(point.num_prompts for point in decline.newest))
    if lowest < 0:
        return decline.size >= among_prompts / 2
    return decline.size >= min(among_prompts, LOST * best)
