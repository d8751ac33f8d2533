"""The paper's measure: how much sooner than the baseline a design reaches a target accuracy.

Curves have the shape (seeds, evaluations, measures + 1), with the accuracy last. Their means are made monotone, so that
a lucky evaluation does not count as arrival, and the baseline is not charged for a plateau.
"""

from typing import NamedTuple

import numpy as np
from scipy.optimize import isotonic_regression  # type: ignore[import-untyped]  # has no type hints

from gvm_cli.records.curves import FloatArray


class Speedup(NamedTuple):
    """What the baseline spends, divided by what the design spends. 0 if the design never reaches the target."""

    ratio: float
    is_lower_bound: bool = False
    """Whether the baseline ended short of the target, so that it would need more."""

    def __str__(self) -> str:
        return f"over {np.floor(10 * self.ratio) / 10:.1f}" if self.is_lower_bound else f"{self.ratio:.1f}"


def accuracy_reached(curves: FloatArray) -> float:
    """The end of the monotone mean curve."""
    return float(isotonic_regression(curves.mean(0)[:, -1]).x[-1])


def speedups(baseline: FloatArray, design: FloatArray, target: float | None = None) -> list[Speedup]:
    """The speed-up in each measure. Without a target, it is the accuracy that the baseline reaches.

    A target that is met before training cannot tell designs apart, and counts as not reached.
    """
    target = accuracy_reached(baseline) if target is None else target
    needed, spent = (_spent(curves.mean(0), target) for curves in (baseline, design))
    if spent is None or not spent[0]:
        return [Speedup(0.0)] * (design.shape[-1] - 1)
    ratios = (baseline.mean(0)[-1, :-1] if needed is None else needed) / spent
    return [Speedup(ratio, needed is None) for ratio in ratios.tolist()]


def intervals(
    baseline: FloatArray, design: FloatArray, target: float | None = None, num_draws: int = 2000
) -> list[tuple[Speedup, Speedup]]:
    """The 95 % bootstrap intervals of `speedups` over paired seeds."""
    draws = np.random.default_rng(0).integers(len(baseline), size=(num_draws, len(baseline)))
    tail, ends = round(0.025 * (num_draws - 1)), []
    results = (speedups(baseline[draw], design[draw], target) for draw in draws)
    for drawn in map(sorted, zip(*results, strict=True)):
        is_open = any(speedup.is_lower_bound for speedup in drawn[: num_draws - tail])  # it might really lie above
        ends.append((drawn[tail], Speedup(drawn[-1 - tail].ratio, is_open)))
    return ends


def with_interval(baseline: FloatArray, design: FloatArray, target: float | None = None) -> list[str]:
    """`speedups` and their `intervals`, as cells of a table."""
    cells = []
    for speedup, (low, high) in zip(
        speedups(baseline, design, target), intervals(baseline, design, target), strict=True
    ):
        if not speedup.ratio:
            cells.append("none")
        elif high.is_lower_bound:  # the interval has no upper end
            cells.append(str(Speedup(low.ratio, is_lower_bound=True)) if low.ratio else "uncertain")
        else:
            cells.append(f"{speedup} ({low} to {high})" if low.ratio else f"{speedup} (at most {high})")
    return cells


def _spent(curve: FloatArray, target: float) -> FloatArray | None:
    accuracy = isotonic_regression(curve[:, -1]).x
    if (end := int(np.searchsorted(accuracy, target))) == len(curve):
        return None
    around = slice(max(end - 1, 0), end + 1)
    return np.array([np.interp(target, accuracy[around], measure) for measure in curve[around, :-1].T])
