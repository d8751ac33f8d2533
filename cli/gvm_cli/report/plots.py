"""Plots of a run, by section of the report. There is no plot for what was not measured."""

from collections.abc import Mapping
from itertools import cycle

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from gvm_api.figures.derived import chart_values
from gvm_api.figures.evaluations import since_code_change
from gvm_api.figures.intervals import score_estimate
from gvm_api.figures.series import CHARTS, Chart, Section, values
from gvm_api.figures.traits import policy_traits
from gvm_api.iteration import Metric
from gvm_cli.drawing.charts import MOST_DOTS, in_percent, in_short, line_chart, stacked_chart, whole_numbers
from gvm_cli.drawing.plots import SERIES, Plot, Size, add_legend, finished, new_figure
from gvm_cli.records.figures import FORMATS, has_pilot, total_tokens
from gvm_cli.records.run import Read, Run, or_nan
from gvm_cli.report.cost import stage_seconds


def learning_plots(run: Run) -> list[Plot]:
    """Accuracy, then reward, length, entropy, KL and the like, and accuracy again by generated tokens."""
    about = "Share of correct responses on held-out prompts. Lines join the evaluations; the band is the 95 % interval."
    by_tokens = "The tokens generated for training are only a part of the cost."
    reward = _evaluations(run, "reward", by_tokens=False) if run.is_graded else None
    return [
        *finished(
            ("accuracy_by_iteration", "Accuracy by iteration", about, _evaluations(run, "accuracy", by_tokens=False))
        ),
        *finished(("held_out_reward", "Mean reward on held-out prompts", "The band is the 95 % interval.", reward)),
        *series_plots(run, "convergence"),
        *finished(
            (
                "accuracy_by_tokens",
                "Accuracy by generated tokens",
                by_tokens,
                _evaluations(run, "accuracy", by_tokens=True),
            )
        ),
    ]


def convergence(run: Run) -> Figure | None:
    """The job's metric by iteration and by generated tokens, next to each other."""
    if not run.evaluation_sets:
        return None
    metric = run.job.spec.evaluation.metric
    figure, axes = new_figure(y=FORMATS[metric].name, columns=2)
    _draw_evaluations(run, metric, axes[0], by_tokens=False)
    _draw_evaluations(run, metric, axes[1], by_tokens=True)
    return figure


def cost_plots(run: Run) -> list[Plot]:
    """Cost, generated tokens, throughput and idle shares, by iteration."""
    tokens = _series(run, {"pilot": lambda line: line.tokens_generated_pilot}) if has_pilot(run.trained) else {}
    tokens |= _series(run, {"main": lambda line: line.tokens_generated_main})
    figure = stacked_chart(_iterations(run), tokens, y="tokens")
    generated = finished(("generated_tokens", "Generated tokens", "Response tokens per iteration, by stage.", figure))
    return series_plots(run, "cost") + generated + series_plots(run, "time")


def series_plots(run: Run, section: Section, size: Size = "normal") -> list[Plot]:
    """The charts of a section of `gvm_api.figures.series` that suit the run's policy."""
    records = {line.iteration: line.figures() | {"derived": {"values": chart_values(line)}} for line in run.lines}
    traits, plots = policy_traits(run.job.spec.allocation), []
    for chart in CHARTS:
        if chart.section != section or not chart.in_report or chart.needs not in (None, *traits):
            continue
        shown = since_code_change(run.lines) if chart.is_of_rewards else run.lines
        lines = [line for line in shown if (line.eval if chart.is_of_evaluations else line.iteration > 0)]
        curves = {series: values(series, [records[line.iteration] for line in lines]) for series in chart.series}
        series = {label: list(map(or_nan, ys)) for by_label in curves.values() for label, ys in by_label.items()}
        caption = " ".join([chart.caption, *(drawn.remark for drawn in curves if drawn.remark and curves[drawn])])
        figure = _chart(chart, [line.iteration for line in lines], series, size)
        plots += finished((chart.in_report, chart.title, caption, figure))
    return plots


def _chart(chart: Chart, iterations: list[int], series: dict[str, list[float]], size: Size) -> Figure | None:
    if not chart.is_stacked:
        is_named = any("*" in definition.key for definition in chart.series)
        return line_chart(iterations, series, y=chart.unit, scale=chart.scale, size=size, has_legend=is_named)
    if series and chart.scale == "whole":
        sums = np.nansum(list(series.values()), axis=0)
        series = {label: list(ys / np.where(sums > 0, sums, np.nan)) for label, ys in series.items()}
    return stacked_chart(iterations, series, y=chart.unit, scale=chart.scale)


def time_plots(run: Run) -> list[Plot]:
    """Seconds by stage of the loop, by iteration."""
    figure = stacked_chart(_iterations(run), stage_seconds(run.trained), y="seconds")
    return finished(("stage_times", "Time of each stage", "Duration of each iteration, by stage.", figure))


def failure_plots(run: Run) -> list[Plot]:
    """Samples that could not be judged and repeated requests by iteration, if there were any."""
    counts: dict[str, Read] = {
        "verifier timeouts": lambda line: line.num_timeouts,
        "verifier errors": lambda line: line.num_errors,
        "requests repeated, servers": lambda line: line.num_retries_rollout,
        "requests repeated, allocator": lambda line: line.num_retries_allocator,
    }
    series = {label: values for label, values in _series(run, counts).items() if np.nansum(values) > 0}
    figure = line_chart(_iterations(run), series, y="count", scale="from zero")
    caption = "Samples that could not be judged, and repeated requests, per iteration."
    return finished(("failures", "Failures and retries", caption, figure))


def _evaluations(run: Run, metric: Metric, *, by_tokens: bool) -> Figure | None:
    if not run.evaluation_sets:
        return None
    figure, (axes,) = new_figure(y=FORMATS[metric].name)
    _draw_evaluations(run, metric, axes, by_tokens=by_tokens)
    return figure


def _draw_evaluations(run: Run, metric: Metric, axes: Axes, *, by_tokens: bool) -> None:
    for name, colour in zip(run.evaluation_sets, cycle(SERIES), strict=False):
        if not (scored := run.curve(name, metric)):
            continue
        x = [total_tokens(line) if by_tokens else line.iteration for line, _, _ in scored]
        y = np.array([value for _, _, value in scored])
        estimates = [score_estimate(score, metric) for _, score, _ in scored]
        low, high = np.array(
            [(estimate.low, estimate.high) if estimate else (np.nan, np.nan) for estimate in estimates]
        ).T
        axes.fill_between(x, low, high, color=colour, alpha=0.18, linewidth=0)
        axes.plot(x, y, color=colour, marker="o" if len(scored) <= MOST_DOTS else None, markersize=3, label=name)
    axes.set_xlabel("generated tokens" if by_tokens else "iteration")
    axes.xaxis.set_major_locator(whole_numbers(6))
    if by_tokens:
        axes.xaxis.set_major_formatter(in_short())
    if metric == "accuracy":
        axes.yaxis.set_major_formatter(in_percent())
    add_legend(axes)


def _iterations(run: Run) -> list[int]:
    return [line.iteration for line in run.trained]


def _series(run: Run, reads: Mapping[str, Read]) -> dict[str, list[float]]:
    return {label: [or_nan(read(line)) for line in run.trained] for label, read in reads.items()}
