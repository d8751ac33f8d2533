"""Accuracy by tokens and by time. A line is the mean over seeds, and its band is their standard deviation."""

from collections.abc import Sequence
from pathlib import Path

from benchmarks.convergence.results import Cost, Results
from matplotlib import rcParams
from matplotlib.figure import Figure
from matplotlib.rcsetup import cycler
from matplotlib.ticker import EngFormatter

_LABELS = {
    "tokens": "generated tokens",
    "price": "tokens at GPU-like prices",
    "seconds": "seconds of sampling and training",
}


def draw(results: Results, costs: Sequence[Cost], file: Path) -> None:
    """Write a picture with one panel for each kind of cost."""
    figure = Figure(figsize=(4 + 3.5 * len(costs), 4 + 0.12 * len(results)), dpi=130, layout="constrained")
    for axes, cost in zip(figure.subplots(ncols=len(costs), sharey=True, squeeze=False)[0], costs, strict=True):
        axes.set_prop_cycle(cycler(linestyle=["-", "--", ":"]) * rcParams["axes.prop_cycle"])  # there are ten colours
        for design, result in results.items():
            x, accuracy = getattr(result.mean, cost), result.mean.accuracy
            (line,) = axes.plot(x, accuracy, marker="o", markersize=3.5, label=design)
            band = accuracy - result.spread, accuracy + result.spread
            axes.fill_between(x, *band, color=line.get_color(), alpha=0.15, linewidth=0)
        axes.set(xlabel=_LABELS[cost], xlim=(0, None))
        axes.xaxis.set_major_formatter(EngFormatter(sep=""))
        axes.grid(alpha=0.25)
        axes.spines[["top", "right"]].set_visible(False)
    figure.axes[0].set_ylabel("held-out accuracy")
    figure.legend(*figure.axes[0].get_legend_handles_labels(), frameon=False, loc="outside lower center", ncols=2)
    figure.savefig(file)
