"""The comparison as plots and one HTML page. Pure."""

from collections.abc import Sequence

import numpy as np
from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter

from gvm_cli.compare.comparison import Comparison, Overlay, iterations, overlay, overlay_by_time
from gvm_cli.compare.groups import Group
from gvm_cli.compare.seed_statistics import mean_half
from gvm_cli.compare.tables import METHOD, caption, result_table, run_table
from gvm_cli.compare.verdicts import verdicts
from gvm_cli.drawing.charts import in_percent, in_short, whole_numbers
from gvm_cli.drawing.html import definitions, page, paragraph, plots, section, table
from gvm_cli.drawing.plots import MUTED, SERIES, Plot, add_legend, finished, new_figure
from gvm_cli.records.figures import total_samples

_JUST_BEYOND = 1.02
"""Tolerance for showing the last evaluations of runs that cost slightly more than the cheapest one."""


def comparison_plots(groups: Sequence[Group], comparison: Comparison) -> list[Plot]:
    """Accuracy by tokens, samples, iterations and wall time."""
    about = "Mean over seeds with a 95% Student-t interval, interpolated between the runs' evaluations (dots)."
    by_time = overlay_by_time(groups)
    return finished(
        (
            "by_tokens",
            "Accuracy by generated tokens",
            f"{about} Tokens of all stages, up to the smallest total of any run. The dashed line is "
            f"{comparison.baseline}'s best mean at one evaluation. It can lie above the curve, because seeds get "
            "there with different numbers of tokens.",
            _figure(groups, comparison.by_tokens, "generated tokens", comparison.best),
        ),
        (
            "by_samples",
            "Accuracy by samples",
            about,
            _figure(groups, overlay(groups, total_samples), "samples drawn"),
        ),
        (
            "by_iteration",
            "Accuracy by iteration",
            about,
            _figure(groups, overlay(groups, iterations), "iteration"),
        ),
        (
            "by_time",
            "Accuracy by wall time",
            f"{about} Evaluations count too. Only compare runs that had the same hardware and load.",
            _figure(groups, by_time, "seconds") if by_time else None,
        ),
    )


def render(groups: Sequence[Group], comparison: Comparison, drawn: Sequence[Plot], notes: Sequence[str]) -> str:
    """The comparison as HTML."""
    labels = " and ".join(group.label for group in groups) if len(groups) < 3 else f"{len(groups)} groups"
    spec = groups[0].runs[0].job.spec
    about = f"accuracy on {comparison.evaluation_set} · model {spec.model.path} · data {spec.dataset.path}"
    return page(
        f"Comparison of {labels}",
        paragraph(f"{about} · algorithm {spec.algorithm.name}", kind="muted"),
        *(paragraph(text, kind="lead") for text in verdicts(comparison)),
        *(paragraph(note, kind="remark") for note in notes),
        section(
            "At equal tokens",
            table(result_table(comparison), kind="numbers"),
            paragraph(caption(comparison), kind="note"),
            plots(drawn[:1], size="wide"),
            plots(drawn[1:]),
        ),
        section("Runs", table(run_table(groups, comparison), kind="numbers")),
        section("How it was compared", definitions(METHOD)),
    )


def _figure(groups: Sequence[Group], shown: Overlay, x_label: str, best: float | None = None) -> Figure:
    """The main figure is wide, and marks the baseline's best accuracy."""
    figure, (axes,) = new_figure(x=x_label, y="accuracy", size="normal" if best is None else "wide")
    for place, (group, curves, (cost, accuracy)) in enumerate(zip(groups, shown.curves, shown.points, strict=True)):
        colour = SERIES[place % len(SERIES)]
        mean, half = mean_half(curves)
        if not np.isnan(half).any():
            axes.fill_between(shown.x, mean - half, mean + half, color=colour, alpha=0.16, linewidth=0)
        axes.plot(shown.x, mean, color=colour, label=f"{group.label} ({len(group.runs)})")
        shared = cost <= shown.x[-1] * _JUST_BEYOND
        axes.plot(cost[shared], accuracy[shared], color=colour, linestyle="", marker="o", markersize=3, alpha=0.6)
    if best is not None:
        axes.axhline(best, color=MUTED, linewidth=1, linestyle="--")
    accuracies = np.concatenate([accuracy[cost <= shown.x[-1] * _JUST_BEYOND] for cost, accuracy in shown.points])
    # One line per run, because bands over two seeds would hide everything.
    margin = 0.08 * max(float(np.ptp(accuracies)), 0.02)
    axes.set_ylim(max(0.0, float(accuracies.min()) - margin), min(1.0, float(accuracies.max()) + margin))
    axes.xaxis.set_major_locator(whole_numbers(6))
    axes.xaxis.set_major_formatter(in_short() if shown.x[-1] >= 10_000 else FuncFormatter(lambda x, _: f"{x:,.0f}"))
    axes.yaxis.set_major_formatter(in_percent())
    add_legend(axes)
    return figure
