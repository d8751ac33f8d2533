"""Draws the charts of `gvm_runs.display.charts` for the report. There is no plot for what was not measured."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from gvm_cli.drawing.charts import draw_lines, draw_stack, in_short, scale_axes, whole_numbers
from gvm_cli.drawing.plots import INK, SERIES, Plot, add_legend, finish_plots, new_figure
from gvm_cli.records.run import Run
from gvm_runs.display.charts import ACCURACY, CHARTS, HELD_OUT_REWARD, REWARDS
from gvm_runs.display.curves import ChartData, Curve
from gvm_runs.display.series import Chart, Section
from gvm_runs.display.traits import policy_traits
from gvm_runs.figures.histogram import Bars


def section_plots(run: Run, data: ChartData, section: Section) -> list[Plot]:
    """The charts of a section that suit the run's policy."""
    traits, plots = policy_traits(run.job.spec.allocation), []
    for chart in CHARTS:
        if chart.section != section or chart.needs not in (None, *traits):
            continue
        curves = data.curves(chart)
        if not curves or (chart.is_stacked and not np.nansum([part.y for part in curves])):
            continue
        figure, (axes,) = new_figure(y=chart.unit, size="small" if section in ("convergence", "health") else "normal")
        _draw(axes, chart, curves)
        caption = " ".join([chart.caption, *(curve.remark for curve in curves if curve.remark)])
        plots += finish_plots((chart.in_report, chart.title, caption, figure))
    return plots


def reward_plot(histogram: Sequence[tuple[str, int]], iteration: int) -> list[Plot]:
    """The `reward_histogram` of an iteration."""
    figure, (axes,) = new_figure(x=REWARDS.x, y=REWARDS.y, size="small")
    labels, counts = zip(*histogram, strict=True)
    bars = Bars.of(labels)
    axes.bar(bars.centres, counts, width=0.9 * bars.width, color=SERIES[0])
    axes.yaxis.set_major_locator(whole_numbers())
    return finish_plots(("reward_histogram", f"{REWARDS.title}, iteration {iteration:,}", REWARDS.caption, figure))


def convergence(run: Run, data: ChartData) -> Figure | None:
    """The job's metric by iteration and by generated tokens, next to each other."""
    chart = ACCURACY if run.metric == "accuracy" else replace(HELD_OUT_REWARD, only_if="")
    if not data.curves(chart):
        return None
    figure, both_axes = new_figure(y=chart.unit, columns=2)
    for axes, shown in zip(both_axes, (chart, replace(chart, by="generated tokens")), strict=True):
        _draw(axes, shown, data.curves(shown))
    return figure


def _draw(axes: Axes, chart: Chart, curves: Sequence[Curve]) -> None:
    if chart.is_stacked:
        draw_stack(axes, curves)
    else:
        draw_lines(axes, curves)
    if chart.reference:
        axes.axhline(1, color=INK, linewidth=1, linestyle="--", label=chart.reference)
    is_named = any("*" in series.key for series in chart.series)
    if len(curves) > 1 or is_named or chart.is_stacked or chart.reference:
        add_legend(axes)
    scale_axes(axes, chart.scale)
    axes.set_xlabel(chart.by)
    if chart.by == "generated tokens":
        axes.xaxis.set_major_locator(whole_numbers(6))
        axes.xaxis.set_major_formatter(in_short())
