"""The style of all plots, and their conversion to inline SVG or PNG.

Plots are SVG from Matplotlib. A report of a few hundred kilobytes opens from an e-mail or an archive without scripts,
whereas an embedded plotting library weighs several megabytes. Colours become CSS variables, so that plots follow the
reader's light or dark mode.
"""

import io
import re
import textwrap
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.figure import Figure

INK, MUTED, GRID = "#1d1d20", "#5d5d63", "#dcdce1"
_SERIES = {
    "#1f6fc4": "#6cb0f5",
    "#c8620a": "#f2a154",
    "#12805c": "#4cc79a",
    "#8346b8": "#c397ee",
    "#c2334d": "#f28a9a",
    "#0f7f8c": "#5ac8d6",
    "#7d6f0a": "#d0c04f",
    "#b0569a": "#e79ad2",
    "#4a5fd0": "#98a6ff",
    "#8a5a3c": "#cfa184",
    "#5b8c1a": "#a5d35f",
}
SERIES = tuple(_SERIES)
"""Colours of series, in order of use. They can be told apart with the common colour-vision deficiencies."""
_DARK = {INK: "#ececef", MUTED: "#a8a8b0", GRID: "#3b3b42"} | _SERIES
"""The colour that replaces each one in dark mode."""

Size = Literal["small", "normal", "wide"]
_INCHES: Mapping[Size, tuple[float, float]] = {"small": (3.5, 2.4), "normal": (4.7, 2.9), "wide": (5.8, 3.3)}
# Widths of a legend's entry, and of everything to the left of the plot.
_HANDLE_INCHES, _CHARACTER_INCHES, _MARGIN_INCHES = 0.4, 0.066, 0.3

# Any, because matplotlib's type for the keys is a literal of all parameters.
_STYLE: dict[Any, Any] = {
    "axes.edgecolor": MUTED,
    "axes.grid": True,
    "axes.labelcolor": MUTED,
    "axes.spines.right": False,
    "axes.spines.top": False,
    "figure.facecolor": "white",
    "font.size": 9,
    "grid.color": GRID,
    "grid.linewidth": 0.6,
    "legend.borderaxespad": 0.3,
    "legend.columnspacing": 1.2,
    "legend.frameon": False,
    "legend.fontsize": 8,
    "legend.handlelength": 1.4,
    "legend.labelcolor": INK,
    "lines.linewidth": 1.6,
    "svg.fonttype": "none",
    "svg.hashsalt": "gvm",
    "text.color": INK,
    "text.parse_math": False,  # names can contain a $
    "xtick.color": MUTED,
    "ytick.color": MUTED,
}


@dataclass(frozen=True, kw_only=True, slots=True)
class Plot:
    """A finished plot in both output formats."""

    name: str
    """Base name of its file, e.g. accuracy_by_iteration."""

    title: str
    caption: str
    svg: str
    """For pages: text stays text, and colours are CSS variables."""

    png: bytes
    """For papers, slides and tickets: white background, 200 dots per inch."""


def new_figure(*, x: str = "", y: str, columns: int = 1, size: Size = "normal") -> tuple[Figure, list[Axes]]:
    """An empty figure with `columns` plots. Unless it is wide, it is readable on a phone."""
    with mpl.rc_context(_STYLE):
        width, height = _INCHES[size]
        figure = Figure(figsize=(width * columns, height), layout="constrained")
        plots = [figure.add_subplot(1, columns, column + 1) for column in range(columns)]
        for axes in plots:
            axes.set(xlabel=x, ylabel=y)
            axes.set_axisbelow(True)
    return figure, plots


def add_legend(axes: Axes) -> None:
    """A legend above the plot, so that it never covers a curve."""
    with mpl.rc_context(_STYLE):
        handles, labels = axes.get_legend_handles_labels()
        figure = axes.get_figure(root=True)
        assert figure is not None
        inches = float(figure.get_size_inches()[0]) / len(figure.axes) - _MARGIN_INCHES
        widths = [_HANDLE_INCHES + _CHARACTER_INCHES * len(label) for label in labels]
        # One row if all entries fit, otherwise columns that are as wide as the longest entry.
        num_columns = len(labels) if sum(widths) <= inches else max(1, int(inches / max(widths)))
        room = int((inches - _HANDLE_INCHES) / _CHARACTER_INCHES)  # a wider legend would squeeze the plot
        labels = [textwrap.fill(label, room) for label in labels]
        axes.legend(handles, labels, loc="lower left", bbox_to_anchor=(-0.1, 1), ncols=num_columns)


def finish_plot(name: str, title: str, caption: str, figure: Figure) -> Plot:
    """Render a figure as SVG and PNG. It must not be changed afterwards."""
    svg = to_svg(figure)
    # Keep the layout, because calculating it again would take as long as drawing.
    figure.set_layout_engine(None)  # with "none", savefig would still draw twice
    return Plot(name=name, title=title, caption=caption, svg=svg, png=to_png(figure))


def to_svg(figure: Figure) -> str:
    """The figure as a scalable SVG element for HTML. Text stays text, and colours are CSS variables."""
    buffer = io.StringIO()
    with mpl.rc_context(_STYLE):
        figure.savefig(buffer, format="svg", transparent=True, metadata={"Date": None, "Creator": None})
    svg = buffer.getvalue()
    svg = svg[svg.index("<svg") :]
    svg = re.sub(r"<metadata>.*?</metadata>|<!--.*?-->", "", svg, flags=re.DOTALL)
    svg = re.sub(r'<g id="[^"]*"', "<g", svg)  # repeated in every figure of a page, and not needed
    svg = re.sub(r' (width|height)="[\d.]+pt"', "", svg, count=2)
    for colour in _DARK:
        svg = svg.replace(colour, f"var({_variable(colour)})")
    return svg


def to_png(figure: Figure) -> bytes:
    """The figure as PNG on a white background."""
    buffer = io.BytesIO()
    with mpl.rc_context(_STYLE):
        figure.savefig(buffer, format="png", dpi=200)
    return buffer.getvalue()


def css_variables(*, dark: bool) -> str:
    """The CSS declarations that `to_svg` requires."""
    return " ".join(f"{_variable(light)}: {dark_colour if dark else light};" for light, dark_colour in _DARK.items())


def _variable(colour: str) -> str:
    return f"--c{colour[1:]}"
