"""Draws the curves of a chart as lines or as a stack."""

from collections.abc import Sequence
from itertools import pairwise

import numpy as np
from matplotlib.axes import Axes
from matplotlib.ticker import FuncFormatter, MaxNLocator, NullLocator

from gvm_api.wording import compact
from gvm_cli.drawing.plots import INK, MUTED, SERIES, add_legend
from gvm_cli.terminal import printable
from gvm_runs.display.curves import Curve
from gvm_runs.display.series import Chart, Scale

_DASHES = ("-", "--", ":")
_MOST_DOTS = 40
"""Number of iterations up to which each one has a dot."""
_LONGEST_LABEL = 48


def draw_chart(axes: Axes, chart: Chart, curves: Sequence[Curve]) -> None:
    """The curves of a chart, with its legend and axes."""
    if chart.is_stacked:
        _draw_stack(axes, curves)
    else:
        _draw_lines(axes, curves)
    if chart.reference:
        axes.axhline(1, color=INK, linewidth=1, linestyle="--", label=chart.reference)
    is_named = any("*" in series.key for series in chart.series)
    if len(curves) > 1 or is_named or chart.is_stacked or chart.reference:
        add_legend(axes)
    _scale_axes(axes, chart.scale)
    axes.set_xlabel(chart.by)
    if chart.by == "generated tokens":
        axes.xaxis.set_major_locator(whole_numbers(6))
        axes.xaxis.set_major_formatter(in_short())


def _draw_lines(axes: Axes, curves: Sequence[Curve]) -> None:
    """A line for each curve. When the colours run out, they are used again with other dashes."""
    for index, curve in enumerate(curves):
        colour, label = _colour(curve, index), _legend_label(curve.label)
        if curve.intervals:
            low, high = np.array(curve.intervals, dtype=float).T
            axes.fill_between(curve.x, low, high, color=colour, alpha=0.18, linewidth=0)
        dashes = ":" if curve.series.style == "dotted" else _DASHES[index // len(SERIES) % len(_DASHES)]
        marker = "o" if len(curve.x) <= _MOST_DOTS else None
        axes.plot(curve.x, curve.y, color=colour, linestyle=dashes, marker=marker, markersize=3, label=label)


def _draw_stack(axes: Axes, parts: Sequence[Curve]) -> None:
    """A bar per iteration with its parts stacked in the given order. Parts that are always 0 are left out."""
    x, below = parts[0].x, np.zeros(len(parts[0].x))
    edges = [x[0] - 0.5, *((left + right) / 2 for left, right in pairwise(x)), x[-1] + 0.5]
    for index, part in enumerate(parts):
        if np.nansum(part.y) > 0:
            top, colour = below + np.nan_to_num(part.y), _colour(part, index)
            axes.stairs(top, edges, baseline=below, fill=True, color=colour, label=_legend_label(part.label))
            below = top


def _colour(curve: Curve, index: int) -> str:
    return SERIES[index % len(SERIES)] if curve.series.colour is None else (*SERIES, MUTED)[curve.series.colour]


def _legend_label(label: str) -> str:
    """A user's label, shortened, and indented if it starts with an underscore, which Matplotlib would hide."""
    label = printable(label if len(label) <= _LONGEST_LABEL else f"…{label[1 - _LONGEST_LABEL :]}")
    return f" {label}" if label.startswith("_") else label


def _scale_axes(axes: Axes, scale: Scale) -> None:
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
