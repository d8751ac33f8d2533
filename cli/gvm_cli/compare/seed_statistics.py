"""Statistics over a few seeds: means, differences, and how much earlier a curve reaches another's best. Pure.

Each seed is one independent observation.
"""

from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import ArrayLike
from scipy import stats  # type: ignore[import-untyped]  # has no type hints

from gvm_cli.records.curves import FloatArray, first_reach
from gvm_runs.figures.intervals import LEVEL

FEWEST_SEEDS = 3
"""With two seeds, a t interval is 13 times as wide as they are apart, and a bootstrap interval only repeats them."""
ENOUGH_SEEDS = 5
"""With fewer seeds a bootstrap interval is much too narrow."""
_NUM_RESAMPLES = 4000
_DIGITS = 13
"""Mean accuracies that agree to this many digits are equal."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Interval:
    """A mean, and half the width of its 95 % interval. The latter is NaN if there are too few seeds."""

    mean: float
    half: float
    values: tuple[float, ...] = ()
    """The numbers whose mean it is. Empty for a difference of unpaired seeds."""

    def if_meaningful(self, *, num_seeds: int, scale: float) -> Interval:
        """The same, but without the interval if it has too few seeds, no width, or more than the scale's."""
        is_meaningful = num_seeds >= FEWEST_SEEDS and 10.0**-_DIGITS < 2 * self.half <= scale
        return self if is_meaningful else replace(self, half=np.nan)

    @property
    def excludes_zero(self) -> bool:
        """Whether the whole interval is on one side of 0."""
        return bool(abs(self.mean) > self.half)


@dataclass(frozen=True, kw_only=True, slots=True)
class Ratio:
    """How many times more the baseline needed to reach its best score. Above 1 the other group was faster.

    `estimate` and the bounds are 0 if the other group did not reach it, and infinite if it was there from
    the start. They are NaN if the baseline's best is at the first evaluation (for the bounds, also in a resample),
    or if there are too few seeds.
    """

    estimate: float
    low: float
    high: float
    """Bounds of the 95 % percentile bootstrap over seeds."""

    smallest: float
    largest: float
    """Ratios of single pairs of runs with the same seed, each with the best score of its own baseline."""

    num_seeds: int
    """Number of pairs, or of seeds in the smaller group."""

    @property
    def has_interval(self) -> bool:
        """Whether the bounds say anything."""
        return self.num_seeds >= FEWEST_SEEDS and self.low < self.high and not np.isclose(self.low, self.high)


@dataclass(frozen=True, slots=True)
class Curves:
    """The runs of a group at the same iterations. Both arrays have shape (seeds, evaluations).

    The mean curve averages cost and score at each evaluation. Averaging at equal costs would flatten a peak that the
    runs reach at different costs, and so charge a baseline that has stopped improving for its whole run.
    """

    cost: FloatArray
    score: FloatArray
    limit: float = np.inf
    """The cost at which `best` and `cost_of` stop looking."""

    def __len__(self) -> int:
        return len(self.cost)

    def means(self, rows: ArrayLike) -> Curves:
        """One mean curve for each list of runs in `rows`, shape (means, runs). A list may repeat a run."""
        weights = np.eye(len(self))[np.asarray(rows)].mean(axis=1)
        return Curves(weights @ self.cost, weights @ self.score, self.limit)

    @property
    def mean(self) -> Curves:
        """The mean curve of all runs."""
        return self.means([range(len(self))])

    @property
    def best(self) -> FloatArray:
        """The highest score of each curve."""
        return np.asarray(self._within_limit()[1].max(axis=1))

    def cost_of(self, targets: FloatArray) -> FloatArray:
        """Where each curve first reaches its target score, linear between evaluations. NaN if it never does."""
        cost, score = self._within_limit()
        return first_reach(cost, score.round(_DIGITS), targets.round(_DIGITS))

    def _within_limit(self) -> tuple[FloatArray, FloatArray]:
        if not (is_beyond := self.cost > self.limit).any():
            return self.cost, self.score
        at_limit = first_reach(self.score, self.cost, np.full(len(self), self.limit))  # with the axes swapped
        return np.minimum(self.cost, self.limit), np.where(is_beyond, at_limit[:, None], self.score)


def mean_half(values: FloatArray) -> tuple[FloatArray, FloatArray]:
    """Mean over the first axis, and half the width of its Student-t interval (NaN for one seed)."""
    num_seeds = values.shape[0]
    mean = values.mean(axis=0)
    if num_seeds < 2:
        return mean, np.full_like(mean, np.nan)
    error = values.std(axis=0, ddof=1) / np.sqrt(num_seeds)
    return mean, stats.t.ppf(0.5 + LEVEL / 2, num_seeds - 1) * error


def mean_interval(values: FloatArray) -> Interval:
    """Mean and interval of one number per seed."""
    mean, half = mean_half(values)
    return Interval(mean=float(mean), half=float(half), values=tuple(values.tolist()))


def difference_interval(values: FloatArray, baseline: FloatArray, *, is_paired: bool) -> Interval:
    """The difference of two means, with a paired t interval, or Welch's if the seeds differ.

    Example:
        [0.82, 0.85, 0.84] − [0.80, 0.82, 0.83] paired → 0.020 ± 0.025: it includes 0
    """
    if is_paired:
        return mean_interval(values - baseline)
    mean = float(values.mean() - baseline.mean())
    if min(values.size, baseline.size) < 2:
        return Interval(mean=mean, half=float("nan"))
    if not (np.ptp(values) or np.ptp(baseline)):
        return Interval(mean=mean, half=0.0)
    # Shifted, because SciPy warns of lost precision if a sample repeats one value other than 0.
    welch = stats.ttest_ind(values - values[0], baseline - baseline[0], equal_var=False).confidence_interval(LEVEL)
    return Interval(mean=mean, half=float(welch.high - welch.low) / 2)


def reach_ratio(curves: Curves, baselines: Curves, *, is_paired: bool) -> Ratio:
    """What the baseline spends to reach its best mean score, divided by what the other group spends for it.

    Paired curves (same seed in the same row) are resampled together. With few seeds the bootstrap interval is too
    narrow (with three seeds it covers about 75 % instead of 95 %), so do not draw conclusions from it alone.
    """
    generator = np.random.default_rng(0)
    chosen = generator.integers(len(curves), size=(_NUM_RESAMPLES, len(curves)))
    others = chosen if is_paired else generator.integers(len(baselines), size=(_NUM_RESAMPLES, len(baselines)))
    resampled = _ratios(curves.means(chosen), baselines.means(others))
    single = _ratios(curves, baselines) if is_paired else np.array([np.nan])
    num_seeds = min(len(curves), len(baselines))
    low = high = np.nan
    if num_seeds > 1 and not np.isnan(resampled).any():
        low, high = np.quantile(resampled, [0.5 - LEVEL / 2, 0.5 + LEVEL / 2], method="lower")
    return Ratio(
        estimate=_ratios(curves.mean, baselines.mean).item(),
        low=float(low),
        high=float(high),
        smallest=float(single.min()),
        largest=float(single.max()),
        num_seeds=num_seeds,
    )


def _ratios(curves: Curves, baselines: Curves) -> FloatArray:
    """The ratio for each pair of rows; see `Ratio` for the special values."""
    best = baselines.best
    needed, spent = baselines.cost_of(best), curves.cost_of(best)
    ratio = np.divide(needed, spent, out=np.full(len(best), np.inf), where=spent > 0)
    return np.where(needed > baselines.cost[:, 0], np.where(np.isnan(spent), 0.0, ratio), np.nan)
