"""Draws curves as lines or as a stack."""

from collections.abc import Sequence

import numpy as np
from matplotlib.axes import Axes
from matplotlib.ticker import FuncFormatter, MaxNLocator, NullLocator

from gvm_api.wording import compact
from gvm_cli.drawing.plots import MUTED, SERIES
from gvm_cli.records.curves import FloatArray
from gvm_cli.terminal import printable
from gvm_runs.display.curves import Curve
from gvm_runs.display.series import Scale

_DASHES = ("-", "--", ":")
_MOST_DOTS = 40
"""Number of iterations up to which each one has a dot."""
_LONGEST_LABEL = 48


def draw_lines(axes: Axes, curves: Sequence[Curve]) -> None:
    """A line for each curve. When the colours run out, they are used again with other dashes."""
    for index, curve in enumerate(curves):
        colour, label = _colour(curve, index), _legend_label(curve.label)
        if curve.intervals:
            low, high = np.array(curve.intervals, dtype=float).T
            axes.fill_between(curve.x, low, high, color=colour, alpha=0.18, linewidth=0)
        dashes = ":" if curve.style == "dotted" else _DASHES[index // len(SERIES) % len(_DASHES)]
        marker = "o" if len(curve.x) <= _MOST_DOTS else None
        axes.plot(curve.x, curve.y, color=colour, linestyle=dashes, marker=marker, markersize=3, label=label)


def draw_stack(axes: Axes, parts: Sequence[Curve]) -> None:
    """A bar per iteration with its parts stacked in the given order. Parts that are always 0 are left out."""
    edges, below = _bar_edges(parts[0].x), np.zeros(len(parts[0].x))
    for index, part in enumerate(parts):
        if np.nansum(part.y) > 0:
            top, colour = below + np.nan_to_num(part.y), _colour(part, index)
            axes.stairs(top, edges, baseline=below, fill=True, color=colour, label=_legend_label(part.label))
            below = top


def _colour(curve: Curve, index: int) -> str:
    return SERIES[index % len(SERIES)] if curve.colour is None else (*SERIES, MUTED)[curve.colour]


def _legend_label(label: str) -> str:
    """A user's label, shortened, and indented if it starts with an underscore, which Matplotlib would hide."""
    label = printable(label if len(label) <= _LONGEST_LABEL else f"…{label[1 - _LONGEST_LABEL :]}")
    return f" {label}" if label.startswith("_") else label


def scale_axes(axes: Axes, scale: Scale) -> None:
    """Whole iterations on the x-axis, and margins that fit the scale."""
    axes.xaxis.set_major_locator(whole_numbers())
    if scale not in ("free", "percent", "ratio"):
        axes.set_ylim(0, 1 if scale == "whole" else None)
    if scale == "ratio":
        _make_logarithmic(axes)
    elif scale in ("percent", "share", "whole"):
        axes.yaxis.set_major_formatter(in_percent())
    elif axes.get_ylim()[1] >= 10_000:
        axes.yaxis.set_major_formatter(in_short())


def _make_logarithmic(axes: Axes) -> None:
    axes.set_yscale("log", base=2, nonpositive="mask")
    low, high = axes.get_ylim()
    if high < 4 * low:  # powers of 2 would leave hardly any ticks
        axes.yaxis.set_major_locator(MaxNLocator(6, steps=[1, 2, 5, 10]))
    axes.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g}"))
    axes.yaxis.set_minor_locator(NullLocator())


def whole_numbers(num_ticks: int = 8) -> MaxNLocator:
    """Ticks at whole numbers, up to a limited number."""
    return MaxNLocator(nbins=num_ticks, steps=[1, 2, 4, 5, 10], integer=True, min_n_ticks=1)


def in_percent() -> FuncFormatter:
    """Writes 12% for 0.12."""
    return FuncFormatter(lambda value, _: f"{100 * value:.3g}%")


def in_short() -> FuncFormatter:
    """Writes 20.0k for 20000."""
    return FuncFormatter(lambda value, _: compact(value))


def _bar_edges(iterations: Sequence[int]) -> FloatArray:
    """Edges of the bars of iterations: halfway between neighbours."""
    centres = np.array(iterations, dtype=float)
    between = (centres[1:] + centres[:-1]) / 2
    return np.concatenate([[centres[0] - 0.5], between, [centres[-1] + 0.5]])
