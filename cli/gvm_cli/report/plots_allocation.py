"""Plots of a run's plans: which prompts got how many samples."""

import math
from collections import Counter
from collections.abc import Sequence

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import FixedLocator, FuncFormatter, NullLocator

from gvm_cli.drawing.charts import draw_level, draw_stack, in_percent, scale_axes
from gvm_cli.drawing.plots import CLASSES, SERIES, Plot, add_legend, finish_plots, new_figure
from gvm_cli.records.allocation import class_name, shares_by_difficulty
from gvm_cli.records.run import RecordedPlan, Run
from gvm_runs.display.charts import SIZES
from gvm_runs.display.curves import Curve

_SMALLEST_BUBBLE, _SINGLE_BUBBLE, _LARGEST_BUBBLE = 4.0, 9.0, 400.0
"""Smallest and largest area of the bubble for one prompt, and area for the largest number of prompts, in points²."""


def plan_plots(run: Run) -> list[Plot]:
    """How samples were divided among prompts."""
    if not run.plans:
        return []
    last = run.plans[-1]
    return finish_plots(
        (
            "budget_by_difficulty",
            "Share of the budget by difficulty",
            "Share of an iteration's samples by the prompts' estimated share of high rewards.",
            _budget_by_difficulty(run.plans),
        ),
        (
            "sample_size_by_accept_rate",
            f"{SIZES.title}, iteration {last.iteration}",
            f"{SIZES.caption} The area of a bubble is its number of prompts.",
            _sizes_by_accept_rate(last),
        ),
    )


def _budget_by_difficulty(plans: Sequence[RecordedPlan]) -> Figure | None:
    by_class = np.array([shares_by_difficulty(plan).samples for plan in plans]).T
    if not by_class.any():
        return None
    figure, (axes,) = new_figure(x="iteration", y="share of the samples")
    iterations = [plan.iteration for plan in plans]
    parts = [Curve(label=class_name(index), x=iterations, y=shares) for index, shares in enumerate(by_class)]
    draw_stack(axes, parts, CLASSES)
    add_legend(axes)
    scale_axes(axes, "whole")
    return figure


def _sizes_by_accept_rate(plan: RecordedPlan) -> Figure | None:
    """The last plan: n_i by estimated accept rate, with n_i on a logarithmic scale."""
    counts = Counter(
        (round(rate, 3), size)
        for rate, size in zip(plan.accept_rates, plan.sample_sizes, strict=True)
        if not math.isnan(rate)
    )
    if not counts:
        return None
    figure, (axes,) = new_figure(x=SIZES.x, y=SIZES.y)
    rates, sizes = np.array(list(counts)).T
    area = max(_SMALLEST_BUBBLE, min(_SINGLE_BUBBLE, _LARGEST_BUBBLE / max(counts.values())))
    areas = area * np.array(list(counts.values()))
    axes.scatter(rates, sizes, s=areas, color=SERIES[0], alpha=0.55, linewidths=0)
    draw_level(axes, float(np.mean(plan.sample_sizes)), "mean")
    _double_up(axes, max(plan.sample_sizes))
    axes.set_xlim(-0.02, 1.02)
    axes.xaxis.set_major_formatter(in_percent())
    add_legend(axes)
    return figure


def _double_up(axes: Axes, largest: int) -> None:
    """0, 1, 2, 4, 8, … at equal distances on the y-axis."""
    axes.set_yscale("symlog", base=2, linthresh=1, linscale=0.5)
    ticks = [0, *(2**power for power in range(max(1, math.ceil(math.log2(max(largest, 2)))) + 1))]
    axes.yaxis.set_major_locator(FixedLocator(ticks))
    axes.yaxis.set_minor_locator(NullLocator())
    axes.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,.0f}"))
    axes.set_ylim(-0.3, ticks[-1] * 1.3)
