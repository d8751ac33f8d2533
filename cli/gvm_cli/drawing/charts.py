"""Charts by iteration: lines and stacks.

There is one value per iteration, NaN if not measured. A series without a value is omitted, and a chart without a series
is None.
"""

from collections.abc import Mapping, Sequence
from itertools import cycle, product

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter, MaxNLocator
from numpy.typing import NDArray

from gvm_api.figures.series import Scale
from gvm_cli.drawing.plots import MUTED, SERIES, Size, add_legend, new_figure
from gvm_cli.records.figures import compact
from gvm_cli.terminal import printable

FloatArray = NDArray[np.float64]
Series = Mapping[str, Sequence[float]]

MOST_DOTS = 40
"""Number of iterations up to which each one has a dot."""
_LONGEST_LABEL = 48


def line_chart(
    iterations: Sequence[int],
    series: Series,
    *,
    y: str,
    scale: Scale = "free",
    size: Size = "normal",
    has_legend: bool = False,
) -> Figure | None:
    """One line per series, with a legend if there are several, or if `has_legend`."""
    measured = {label: np.array(values) for label, values in series.items() if not np.isnan(values).all()}
    if not iterations or not measured:
        return None
    figure, (axes,) = new_figure(x="iteration", y=y, size=size)
    marker = "o" if len(iterations) <= MOST_DOTS else None
    styles = cycle(product(("-", "--", ":"), SERIES))
    for (label, values), (line, colour) in zip(measured.items(), styles, strict=False):
        axes.plot(iterations, values, color=colour, linestyle=line, marker=marker, markersize=3, label=_shown(label))
    if has_legend or len(measured) > 1:
        add_legend(axes)
    scale_axes(axes, scale)
    return figure


def stacked_chart(
    iterations: Sequence[int],
    series: Series,
    *,
    y: str,
    scale: Scale = "from zero",
    colours: Sequence[str] = SERIES,
) -> Figure | None:
    """A bar per iteration with its parts stacked in the given order. The series called "other" is grey."""
    measured = {label: np.nan_to_num(values) for label, values in series.items() if np.nansum(values) > 0}
    if not iterations or not measured:
        return None
    figure, (axes,) = new_figure(x="iteration", y=y)
    edges, below = bar_edges(iterations), np.zeros(len(iterations))
    colour_of = {label: colours[place % len(colours)] for place, label in enumerate(series)} | {"other": MUTED}
    for label, values in measured.items():
        top = below + values
        axes.stairs(top, edges, baseline=below, fill=True, color=colour_of[label], label=_shown(label))
        below = top
    add_legend(axes)
    scale_axes(axes, scale)
    return figure


def _shown(label: str) -> str:
    """Users choose some labels. Matplotlib leaves those that start with an underscore out of the legend."""
    label = printable(label if len(label) <= _LONGEST_LABEL else f"…{label[1 - _LONGEST_LABEL :]}")
    return f" {label}" if label.startswith("_") else label


def scale_axes(axes: Axes, scale: Scale) -> None:
    """Whole iterations on the x-axis, and margins that fit the scale."""
    axes.xaxis.set_major_locator(whole_numbers())
    if scale != "free":
        axes.set_ylim(0, 1 if scale == "whole" else None)
    if scale in ("share", "whole"):
        axes.yaxis.set_major_formatter(in_percent())
    elif axes.get_ylim()[1] >= 10_000:
        axes.yaxis.set_major_formatter(in_short())


def whole_numbers(num_ticks: int = 8) -> MaxNLocator:
    """Ticks at whole numbers, up to a limited number."""
    return MaxNLocator(nbins=num_ticks, steps=[1, 2, 4, 5, 10], integer=True, min_n_ticks=1)


def in_percent() -> FuncFormatter:
    """Writes 12% for 0.12."""
    return FuncFormatter(lambda value, _: f"{100 * value:.3g}%")


def in_short() -> FuncFormatter:
    """Writes 20k for 20000."""
    return FuncFormatter(lambda value, _: compact(value))


def bar_edges(iterations: Sequence[int]) -> FloatArray:
    """Edges of the bars of iterations: halfway between neighbours."""
    centres = np.array(iterations, dtype=float)
    between = (centres[1:] + centres[:-1]) / 2
    return np.concatenate([[centres[0] - 0.5], between, [centres[-1] + 0.5]])
