"""Draws the charts of `gvm_runs.display.charts` for the report. There is no plot for what was not measured."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np
from matplotlib.figure import Figure

from gvm_cli.drawing.charts import draw_chart, whole_numbers
from gvm_cli.drawing.plots import SERIES, Plot, finish_plot, new_figure
from gvm_cli.records.run import Run
from gvm_runs.display.charts import ACCURACY, CHARTS, HELD_OUT_REWARD, REWARDS
from gvm_runs.display.curves import ChartData
from gvm_runs.display.series import Section, policy_traits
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
        draw_chart(axes, chart, curves)
        caption = " ".join([chart.caption, *(curve.series.remark for curve in curves if curve.series.remark)])
        plots.append(finish_plot(chart.in_report, chart.title, caption, figure))
    return plots


def reward_plot(histogram: Sequence[tuple[str, int]], iteration: int) -> Plot:
    """The `reward_histogram` of an iteration."""
    figure, (axes,) = new_figure(x=REWARDS.x, y=REWARDS.y, size="small")
    labels, counts = zip(*histogram, strict=True)
    bars = Bars.of(labels)
    axes.bar(bars.centres, counts, width=0.9 * bars.width, color=SERIES[0])
    axes.yaxis.set_major_locator(whole_numbers())
    return finish_plot("reward_histogram", f"{REWARDS.title}, iteration {iteration:,}", REWARDS.caption, figure)


def convergence(run: Run, data: ChartData) -> Figure | None:
    """The job's metric by iteration and by generated tokens, next to each other."""
    chart = ACCURACY if run.metric == "accuracy" else replace(HELD_OUT_REWARD, only_if="")
    if not data.curves(chart):
        return None
    figure, both_axes = new_figure(y=chart.unit, columns=2)
    for axes, shown in zip(both_axes, (chart, replace(chart, by="generated tokens")), strict=True):
        draw_chart(axes, shown, data.curves(shown))
    return figure
