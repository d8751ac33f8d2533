"""Writes the manual's picture and table of gvm_auto's saving against waste, from the published records.

    python -m benchmarks.studies.saving

Each point is a study of GRPO: the speed-up over plain groups of 4, at the later target.
"""

import re
from collections.abc import Sequence
from functools import partial
from itertools import groupby
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

from benchmarks.plan.published_prices import HIGHEST, MEDIAN
from benchmarks.studies.progress import Progress
from benchmarks.studies.records import MEASURES, PUBLISHED, curves_of, read_records
from benchmarks.studies.speedup import Speedup, intervals, speedups
from benchmarks.studies.study import TARGET_SHARES
from benchmarks.studies.tasks import STUDIES
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import PercentFormatter

from gvm_api.cost import Prices

PAGE = Path(__file__).parents[2] / "docs/convergence.md"
_PICTURE = PAGE.parent / "images/saving.png"
_STUDIES = (*(f"choice-sums-{name}" for name in ("low", "middle", "high", "unseen")), "choice-first", "choice-wide")
_MODELS = {"waste": "0.8M parameters", "first": "SmolLM2-135M"}
"""By task."""
_COLUMNS = {
    "in iterations": ("iterations", MEDIAN),
    "in cost, at the median prices": ("cost", MEDIAN),
    "in cost, at the highest prices": ("cost", HIGHEST),
    "in the learner's time": ("cost", Prices(prefilled=0.0, trained=1e6)),  # so dear that sampling does not count
}
"""Each speed-up's measure, and the prices of its cost."""
_DRAWN = tuple(_COLUMNS)[:2]
_ON_MATH = {"Qwen2.5-Math-1.5B": 0.42, "Qwen2.5-1.5B-Instruct": 0.56, "Qwen2.5-7B-Instruct": 0.76}
"""The share of groups of 4 without a gradient, calculated from the acceptance rates of arXiv 2602.09924."""


class Saving(NamedTuple):
    """The result of one study."""

    model: str
    is_hidden: bool
    """Whether the prompts do not show which of them are wasted."""
    waste: float
    by_column: dict[str, tuple[Speedup, Speedup, Speedup]]
    """Each speed-up, and the ends of its interval."""


def published_savings() -> list[Saving]:
    """Those of the studies of GRPO, in the order of the table."""
    return sorted(_saving(Progress(STUDIES[name], read_records(PUBLISHED / f"{name}.jsonl"))) for name in _STUDIES)


def _saving(progress: Progress) -> Saving:
    target = partial(progress.towards_best, max(TARGET_SHARES.values()))
    by_prices = {}
    for prices in {prices for _, prices in _COLUMNS.values()}:
        baseline, ours = (curves_of(progress.longest[name], prices) for name in (progress.reference, "gvm_auto"))
        results = zip(MEASURES, speedups(baseline, ours, target()), intervals(baseline, ours, target), strict=True)
        by_prices[prices] = {measure: (speedup, *ends) for measure, speedup, ends in results}
    return Saving(
        model=_MODELS[progress.study.task],
        is_hidden=progress.study.name.endswith("unseen"),
        waste=fmean(run.final["waste at the start"] for run in progress.runs["gvm_auto"]),
        by_column={column: by_prices[prices][measure] for column, (measure, prices) in _COLUMNS.items()},
    )


def with_savings(page: str, savings: Sequence[Saving]) -> str:
    """The page with their table between `<!-- savings -->` and `<!-- end -->`."""
    rows = [["model", "groups of 4 without a gradient", *(f"speed-up {column}" for column in _COLUMNS)]]
    rows.append(["---"] * len(rows[0]))
    for saving in savings:
        share = f"{100 * saving.waste:.0f} %{', not predictable from the prompt' if saving.is_hidden else ''}"
        cells = [f"{speedup} ({low} to {high})" for speedup, low, high in saving.by_column.values()]
        rows.append([saving.model, share, *cells])
    table = "\n".join(f"| {' | '.join(row)} |" for row in rows)
    return re.sub(r"(?<=<!-- savings -->).*?(?=<!-- end -->)", f"\n\n{table}\n\n", page, count=1, flags=re.DOTALL)


def draw(savings: Sequence[Saving], file: Path) -> None:
    """Write a panel for iterations and one for cost."""
    figure = Figure(figsize=(10, 4.6), dpi=130, layout="constrained")
    figure.suptitle(
        "GRPO with gvm_auto against plain groups of 4, with 95 % intervals\n"
        "Dotted lines only mark the share that real models have on MATH; those models were not trained"
    )
    for axes, column in zip(figure.subplots(ncols=len(_DRAWN), sharey=True), _DRAWN, strict=True):
        by_series = groupby(savings, key=lambda saving: (saving.model, saving.is_hidden))
        for marker, (_, series) in zip("osD", by_series, strict=True):
            _draw_series(axes, list(series), column, marker)
        for model, share in _ON_MATH.items():
            axes.axvline(share, color="grey", linestyle=":", linewidth=1)
            place = {"transform": axes.get_xaxis_transform(), "ha": "right", "va": "bottom", "rotation": 90}
            axes.text(share, 0.01, f"{model}", place, color="dimgrey", fontsize=7)
        axes.axhline(1, color="black", linewidth=0.8)
        axes.set(title=f"Speed-up {column}", xlabel="plain groups of 4 without a gradient", xlim=(0.35, 0.9))
        axes.xaxis.set_major_formatter(PercentFormatter(1, decimals=0))
        axes.spines[["top", "right"]].set_visible(False)
    figure.axes[0].set_ylim(bottom=0)
    figure.legend(*figure.axes[0].get_legend_handles_labels(), frameon=False, loc="outside lower center", ncols=4)
    figure.savefig(file)


def _draw_series(axes: Axes, savings: Sequence[Saving], column: str, marker: str) -> None:
    """An arrowhead marks an interval without an upper end."""
    first, results = savings[0], [saving.by_column[column] for saving in savings]
    label = f"{first.model}, waste not predictable from the prompt" if first.is_hidden else first.model
    shift = 0.006 if first.is_hidden else 0.0  # or two intervals would hide each other
    shares, ratios = [saving.waste + shift for saving in savings], [speedup.ratio for speedup, _, _ in results]
    (line,) = axes.plot(shares, ratios, marker=marker, label=label)
    for share, (_, low, high) in zip(shares, results, strict=True):
        axes.plot([share, share], [low.ratio, high.ratio], marker="_", color=line.get_color(), linewidth=1)
        if high.is_lower_bound:
            axes.plot(share, high.ratio, "^", color=line.get_color())


def main() -> None:
    savings = published_savings()
    PAGE.write_text(with_savings(PAGE.read_text(), savings))
    draw(savings, _PICTURE)


if __name__ == "__main__":
    main()
