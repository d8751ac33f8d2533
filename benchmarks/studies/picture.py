"""Accuracy by what was spent. A line is the mean over seeds, and its band is their standard deviation."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from matplotlib.figure import Figure
from matplotlib.ticker import EngFormatter

from gvm_cli.records.curves import FloatArray


def draw(
    designs: Mapping[str, FloatArray],
    measures: Sequence[str],
    file: Path,
    *,
    title: str = "",
    target: float | None = None,
) -> None:
    """Write a panel for each measure. Curves have the shape (seeds, evaluations, measures + 1), the accuracy last."""
    figure = Figure(figsize=(3 + 3.5 * len(measures), 4.5), dpi=130, layout="constrained")
    for at, axes in enumerate(figure.subplots(ncols=len(measures), sharey=True, squeeze=False)[0]):
        for name, curves in designs.items():
            x, accuracy = curves.mean(0)[:, [at, -1]].T
            (line,) = axes.plot(x, accuracy, marker="o", markersize=3.5, label=name)
            if len(curves) > 1:
                spread = curves[..., -1].std(0, ddof=1)
                axes.fill_between(x, accuracy - spread, accuracy + spread, color=line.get_color(), alpha=0.15, lw=0)
        if target is not None:
            axes.axhline(target, color="grey", linestyle=":", label="target")
        axes.set(xlabel=measures[at], xlim=(0, None))
        axes.xaxis.set_major_formatter(EngFormatter(sep=""))
        axes.grid(alpha=0.25)
        axes.spines[["top", "right"]].set_visible(False)
    figure.suptitle(title)
    figure.axes[0].set_ylabel("held-out accuracy")
    figure.legend(*figure.axes[0].get_legend_handles_labels(), frameon=False, loc="outside lower center", ncols=4)
    figure.savefig(file)
