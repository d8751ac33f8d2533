"""A study's results as Markdown."""

import re
from collections.abc import Sequence
from statistics import fmean

import numpy as np
from benchmarks.studies.progress import Progress
from benchmarks.studies.records import MEASURES, PUBLISHED, Record, curves_of
from benchmarks.studies.speedup import intervals, speedups

from gvm_cli.compare.seed_statistics import difference_interval

PAGES = (PUBLISHED.with_name("allocation.md"), PUBLISHED.with_name("studies.md"))


def table(progress: Progress) -> str:
    """A row for each design that has all its seeds. † marks costs as releases before 0.8.0 counted them."""
    rows = [_row(progress, name) for name in progress.runs]
    columns = list(dict.fromkeys(column for row in sorted(rows, key=len, reverse=True) for column in row))
    lines = [f"| {' | '.join(cells)} |" for cells in (columns, *([row.get(c, "") for c in columns] for row in rows))]
    text = "\n".join([lines[0], "|---" * len(columns) + "|", *lines[1:]])
    return text if progress.target is None else f"{text}\n\nThe target accuracy is {progress.target:.2f}."


def with_table(page: str, progress: Progress) -> str:
    """The page with the study's table between `<!-- study: NAME -->` and `<!-- end -->`, if it has them."""
    place = rf"(?<=<!-- study: {progress.study.name} -->).*?(?=<!-- end -->)"
    return re.sub(place, lambda _: f"\n\n{table(progress)}\n\n", page, count=1, flags=re.DOTALL)


def _row(progress: Progress, name: str) -> dict[str, str]:
    runs, baseline = progress.runs[name], progress.study.baseline
    *_, costs, accuracies = curves_of(runs)[:, -1].T
    row = {
        "design": name,
        "rate": np.format_float_scientific(runs[0].trial.learning_rate, trim="-", exp_digits=1),
        "accuracy": f"{accuracies.mean():.3f}",
        "worst seed": f"{accuracies.min():.2f}",
    }
    for other in filter(None, (progress.reference, progress.study.designs[name].extends)):
        if name != other and (reference := progress.runs.get(other)):
            ours, theirs = np.array([(a.accuracy, b.accuracy) for a, b in zip(runs, reference, strict=False)]).T
            lead = difference_interval(100 * ours, 100 * theirs, is_paired=True)
            low, high = lead.mean - lead.half, lead.mean + lead.half
            row[f"lead over {other}"] = f"{lead.mean:+.1f} ({low:+.1f} to {high:+.1f})"
    for figure in runs[0].final:
        if all(figure in run.final for run in runs):
            row[figure] = f"{fmean(run.final[figure] for run in runs):.3f}"
    row["cost"] = _with_accounting(f"{costs.mean() / 1000:.0f}k", runs)
    if baseline is not None and name != baseline and baseline in progress.longest:
        row |= _speedups(progress.longest[baseline][: len(runs)], progress.longest[name], progress.target)
    return row


def _speedups(baseline: Sequence[Record], design: Sequence[Record], target: float | None) -> dict[str, str]:
    arguments, cells = (curves_of(baseline), curves_of(design), target), {}
    is_recorded = np.isfinite(np.concatenate(arguments[:2], axis=1)).all(axis=(0, 1))
    for at, (speedup, (low, high)) in enumerate(zip(speedups(*arguments), intervals(*arguments), strict=True)):
        text = f"{speedup} ({low} to {high})" if speedup.ratio else str(speedup)
        if is_recorded[at]:
            is_cost = MEASURES[at] == "cost"
            cells[f"speed-up in {MEASURES[at]}"] = _with_accounting(text, [*baseline, *design]) if is_cost else text
    return cells


def _with_accounting(text: str, runs: Sequence[Record]) -> str:
    if len({run.accounting for run in runs}) > 1:
        return "not comparable"
    return text if runs[0].accounting else f"{text}†"
