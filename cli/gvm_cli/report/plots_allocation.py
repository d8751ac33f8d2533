"""Plots of a run's plans: which prompts got how many samples."""

import math
from collections import Counter
from collections.abc import Sequence

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import FixedLocator, FuncFormatter, NullLocator

from gvm_api.figures.charts import HISTOGRAM, RELIABILITY, SIZES
from gvm_api.figures.curves import Curve
from gvm_api.figures.histogram import histogram
from gvm_api.figures.series import PlanChart
from gvm_api.figures.traits import policy_traits
from gvm_api.figures.variance import RECENT_ITERATIONS
from gvm_cli.drawing.charts import bar_edges, draw_level, draw_lines, draw_stack, in_percent, scale_axes, whole_numbers
from gvm_cli.drawing.plots import CLASSES, INK, SERIES, Draft, Plot, add_legend, finish_plots, new_figure
from gvm_cli.records.allocation import class_name, reliability, share_at, shares_by_difficulty
from gvm_cli.records.run import RecordedPlan, Run

_LARGEST_DOT = 90.0
"""Area of the dot for the largest number of samples, in points²."""
_SMALLEST_BUBBLE, _SINGLE_BUBBLE, _LARGEST_BUBBLE = 4.0, 9.0, 400.0
"""Smallest and largest area of the bubble for one prompt, and area for the largest number of prompts, in points²."""


def plan_plots(run: Run) -> list[Plot]:
    """How samples were divided among prompts, and how accurate the estimates behind that were."""
    if not run.plans:
        return []
    spec, last, recent = run.job.spec.allocation, run.plans[-1:], run.plans[-RECENT_ITERATIONS:]
    traits = policy_traits(spec)
    return finish_plots(
        (
            "sample_sizes",
            "Samples per prompt",
            "Including prompts without a sample. The bands contain the middle 50 % and 80 % of the prompts.",
            _sample_sizes(run.plans) if "varies_sizes" in traits else None,
        ),
        (
            "budget_by_difficulty",
            "Share of the budget by difficulty",
            "Share of an iteration's samples by the prompts' estimated share of high rewards.",
            _budget_by_difficulty(run.plans),
        ),
        _draft(SIZES, last, _sizes_by_accept_rate(*last), "The area of a bubble is its number of prompts."),
        _draft(HISTOGRAM, last, _histogram(*last)),
        (
            "floor_and_cap",
            "Prompts at the limits",
            f"Share of prompts that got minSamples ({spec.min_samples}) or maxSamples ({spec.max_samples}).",
            _at_limits(run) if "has_pilot" in traits and "varies_sizes" in traits else None,
        ),
        _draft(
            RELIABILITY,
            recent,
            None if run.lines[-1].has_only_rewards else _reliability(recent),
            "The bars are 95 % intervals over prompts, and the area of a dot is the number of samples.",
        ),
    )


def _draft(chart: PlanChart, plans: Sequence[RecordedPlan], figure: Figure | None, remark: str = "") -> Draft:
    first, last = plans[0].iteration, plans[-1].iteration
    when = f"iterations {first}–{last}" if first < last else f"iteration {last}"
    return chart.in_report, f"{chart.title}, {when}", f"{chart.caption} {remark}".strip(), figure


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


def _at_limits(run: Run) -> Figure:
    """Prompts at the size limits of two-stage plans."""
    spec, iterations = run.job.spec.allocation, [plan.iteration for plan in run.plans]
    limits = {"at minSamples": spec.min_samples, "at maxSamples": spec.max_samples}
    figure, (axes,) = new_figure(x="iteration", y="share of the prompts")
    draw_lines(axes, [Curve(label=label, x=iterations, y=share_at(run.plans, size)) for label, size in limits.items()])
    add_legend(axes)
    scale_axes(axes, "share")
    return figure


def _reliability(plans: Sequence[RecordedPlan]) -> Figure | None:
    """How accurate the estimates were. None with gvm_paper, where plans already know the pilot."""
    tenths = reliability(plans)
    if not tenths:
        return None
    estimated, accepted, error, num_judged = np.array(
        [(t.estimated, t.accepted, t.error, t.num_judged) for t in tenths]
    ).T
    figure, (axes,) = new_figure(x=RELIABILITY.x, y=RELIABILITY.y)
    axes.plot([0, 1], [0, 1], color=INK, linewidth=1, linestyle="--")
    interval = np.nan_to_num(1.96 * error)
    low, high = np.minimum(interval, accepted), np.minimum(interval, 1.0 - accepted)
    axes.errorbar(estimated, accepted, yerr=[low, high], fmt="none", ecolor=SERIES[0], elinewidth=1.2)
    areas = np.maximum(_SMALLEST_BUBBLE, _LARGEST_DOT * num_judged / num_judged.max())
    axes.scatter(estimated, accepted, s=areas, color=SERIES[0], linewidths=0)
    for set_limits, axis in ((axes.set_xlim, axes.xaxis), (axes.set_ylim, axes.yaxis)):
        set_limits(-0.02, 1.02)
        axis.set_major_formatter(in_percent())
    return figure


def _sample_sizes(plans: Sequence[RecordedPlan]) -> Figure:
    """Distribution of n_i over prompts by iteration: median, quartiles, and 10th to 90th percentile."""
    figure, (axes,) = new_figure(x="iteration", y="samples per prompt")
    levels = np.array([np.percentile(plan.sample_sizes, [10, 25, 50, 75, 90]) for plan in plans])
    edges = bar_edges([plan.iteration for plan in plans])
    for low, high, alpha, label in ((0, 4, 0.2, "10–90%"), (1, 3, 0.4, "25–75%")):
        values = levels[:, high], levels[:, low]
        axes.stairs(values[0], edges, baseline=values[1], fill=True, color=SERIES[0], alpha=alpha, label=label)
    axes.stairs(levels[:, 2], edges, baseline=None, color=SERIES[0], label="median")
    means = [float(np.mean(plan.sample_sizes)) for plan in plans]
    axes.stairs(means, edges, baseline=None, color=INK, linestyle="--", linewidth=1, label="mean")
    add_legend(axes)
    scale_axes(axes, "from zero")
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


def _histogram(plan: RecordedPlan) -> Figure:
    bins, mean = histogram(plan.sample_sizes), float(np.mean(plan.sample_sizes))
    figure, (axes,) = new_figure(x=HISTOGRAM.x, y=HISTOGRAM.y)
    centres, counts = [(bar.low + bar.high) / 2 for bar in bins], [bar.num_prompts for bar in bins]
    axes.bar(centres, counts, color=SERIES[0], width=0.9 * (bins[0].high - bins[0].low + 1))
    axes.axvline(mean, color=INK, linewidth=1, linestyle="--", label=f"mean {mean:.1f}")
    axes.xaxis.set_major_locator(whole_numbers(10))
    axes.yaxis.set_major_locator(whole_numbers(6))
    add_legend(axes)
    return figure
