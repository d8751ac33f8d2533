"""The comparison as plots and one HTML page. Pure."""

from collections.abc import Sequence

import numpy as np
from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter

from gvm_api.iteration import Metric
from gvm_cli.compare.comparison import ITERATIONS, WALL_TIME, Comparison, is_comparable_by, overlay
from gvm_cli.compare.costs import COSTS, Spent, from_totals
from gvm_cli.compare.groups import Group
from gvm_cli.compare.seed_statistics import FEWEST_SEEDS, mean_half
from gvm_cli.compare.tables import METHOD, caption, result_table, run_table
from gvm_cli.compare.verdicts import verdicts
from gvm_cli.drawing.charts import in_percent, in_short, whole_numbers
from gvm_cli.drawing.html import definitions, page, paragraph, plots, section, table
from gvm_cli.drawing.plots import MUTED, SERIES, Plot, add_legend, finish_plot, new_figure
from gvm_cli.records.figures import FORMATS, Table, total_samples

_JUST_BEYOND = 1.02
"""Tolerance for showing the last evaluations of runs that cost slightly more than the cheapest one."""

_TOKENS, _PRICE = COSTS["tokens"], COSTS["price"]
_ABOUT_TIME = "Evaluations count too. Only compare runs that had the same hardware and load."
_FURTHER = (
    ("by_tokens", _TOKENS.name, _TOKENS.name, _TOKENS.meaning, _TOKENS.spent),
    ("by_price", _PRICE.name, _PRICE.name, _PRICE.meaning, _PRICE.spent),
    ("by_samples", "samples", "samples drawn", "", from_totals(total_samples)),
    ("by_iteration", "iteration", "iteration", "", ITERATIONS),
    ("by_time", "wall time", "seconds", _ABOUT_TIME, WALL_TIME),
)
"""The smaller plots: name, title, label of the axis, remark and cost."""
_MAY_BE_UNKNOWN = ("by_price", "by_time")


def comparison_plots(groups: Sequence[Group], comparison: Comparison) -> list[Plot]:
    """The score by the compared cost, and then by whichever others were recorded."""
    about = (
        "Mean over seeds, with a 95% Student-t interval for three or more, interpolated between the runs' evaluations "
        "(dots)."
    )
    cost, metric, subject = comparison.cost, comparison.metric, comparison.form.name.capitalize()
    name = next(f"by_{name}" for name, kind in COSTS.items() if kind is cost)
    about_first = (
        f"{about} {cost.meaning} It ends at the smallest total of any run. The dashed line is "
        f"{comparison.baseline}'s best mean up to there. It can lie above the curve, because seeds reach it at "
        "different costs."
    )
    figure = _figure(groups, metric, cost.spent, cost.name, comparison.best)
    drawn = [finish_plot(name, f"{subject} by {cost.name}", about_first, figure)]
    for name, title, label, remark, spent in _FURTHER:
        if spent is not cost.spent and (name not in _MAY_BE_UNKNOWN or is_comparable_by(groups, spent)):
            figure = _figure(groups, metric, spent, label)
            drawn.append(finish_plot(name, f"{subject} by {title}", f"{about} {remark}".strip(), figure))
    return drawn


def render(
    groups: Sequence[Group], comparison: Comparison, drawn: Sequence[Plot], notes: Sequence[str], savings: Table
) -> str:
    """The comparison as HTML."""
    labels = " and ".join(group.label for group in groups) if len(groups) < 3 else f"{len(groups)} groups"
    specs = [group.runs[0].job.spec for group in groups]
    facts: dict[str, list[str]] = {
        f"{comparison.form.name} on": [comparison.evaluation_set],
        "model": [spec.model.path for spec in specs],
        "data": [spec.dataset.paths for spec in specs],
        "algorithm": [spec.algorithm.name for spec in specs],
    }
    about = " · ".join(f"{name} {', '.join(dict.fromkeys(values))}" for name, values in facts.items())
    return page(
        f"Comparison of {labels}",
        paragraph(about, kind="muted"),
        *(paragraph(text, kind="lead") for text in verdicts(comparison)),
        *(paragraph(note, kind="remark") for note in notes),
        section(
            f"At equal {comparison.cost.unit}",
            table(result_table(comparison), kind="numbers"),
            paragraph(caption(comparison), kind="note"),
            table(savings, kind="numbers"),
            plots(drawn[:1], size="wide"),
            plots(drawn[1:]),
        ),
        section("Runs", table(run_table(groups, comparison), kind="numbers")),
        section("How it was compared", definitions(METHOD)),
    )


def _figure(groups: Sequence[Group], metric: Metric, spent: Spent, x_label: str, best: float | None = None) -> Figure:
    """The main figure is wide, and marks the baseline's best score."""
    shown = overlay(groups, spent)
    figure, (axes,) = new_figure(x=x_label, y=FORMATS[metric].name, size="normal" if best is None else "wide")
    for place, (group, curves, (cost, score)) in enumerate(zip(groups, shown.curves, shown.points, strict=True)):
        colour = SERIES[place % len(SERIES)]
        mean, half = mean_half(curves)
        if len(curves) >= FEWEST_SEEDS:
            axes.fill_between(shown.x, mean - half, mean + half, color=colour, alpha=0.16, linewidth=0)
        axes.plot(shown.x, mean, color=colour, label=f"{group.label} ({len(group.runs)})")
        shared = cost <= shown.x[-1] * _JUST_BEYOND
        axes.plot(cost[shared], score[shared], color=colour, linestyle="", marker="o", markersize=3, alpha=0.6)
    if best is not None:
        axes.axhline(best, color=MUTED, linewidth=1, linestyle="--")
    scores = np.concatenate([score[cost <= shown.x[-1] * _JUST_BEYOND] for cost, score in shown.points])
    margin = 0.08 * max(float(np.ptp(scores)), 0.02)
    low, high = float(scores.min()) - margin, float(scores.max()) + margin
    if metric == "accuracy":
        low, high = max(0.0, low), min(1.0, high)
        axes.yaxis.set_major_formatter(in_percent())
    axes.set_ylim(low, high)
    axes.xaxis.set_major_locator(whole_numbers(6))
    axes.xaxis.set_major_formatter(in_short() if shown.x[-1] >= 10_000 else FuncFormatter(lambda x, _: f"{x:,.0f}"))
    add_legend(axes)
    return figure
