"""A study's results as Markdown."""

import re
from collections.abc import Sequence
from functools import partial
from statistics import fmean

import numpy as np
from benchmarks.studies.progress import Progress
from benchmarks.studies.records import MEASURES, PUBLISHED, Record, curves_of
from benchmarks.studies.speedup import Target, intervals, speedups
from benchmarks.studies.study import TARGET_SHARES

from gvm_cli.compare.seed_statistics import difference_interval

PAGES = (PUBLISHED.with_name("allocation.md"), PUBLISHED.with_name("studies.md"))


def table(progress: Progress) -> str:
    """A row for each design that has all its seeds. † marks costs as releases before 0.8.0 counted them."""
    rows = [_row(progress, name) for name in progress.runs]
    columns = list(dict.fromkeys(column for row in sorted(rows, key=len, reverse=True) for column in row))
    lines = [f"| {' | '.join(cells)} |" for cells in (columns, *([row.get(c, "") for c in columns] for row in rows))]
    text = "\n".join([lines[0], "|---" * len(columns) + "|", *lines[1:]])
    if progress.target is None:
        return text
    if progress.study.target == "best":
        start, half, later = map(progress.towards_best, (0, *TARGET_SHARES.values()))
        return (
            f"{text}\n\nAccuracy starts at {start:.3f}, and the targets are {half:.3f} and {later:.3f}. Speed-ups are "
            f"over {progress.reference}."
        )
    return f"{text}\n\nThe target accuracy is {progress.target:.2f}."


def towards_best(progress: Progress, name: str) -> dict[str, str]:
    """A design's speed-ups over the reference, in iterations and in cost, at each of `TARGET_SHARES`."""
    cells: dict[str, str] = {}
    for label, share in TARGET_SHARES.items():
        target = partial(progress.towards_best, share)
        by_measure = _speedups(progress.longest[progress.reference], progress.longest[name], target)
        cells |= {f"{measure} to {label}": by_measure[f"speed-up in {measure}"] for measure in ("iterations", "cost")}
    return cells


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
    if progress.study.target == "best":
        if progress.target is not None and name != progress.reference:
            row |= towards_best(progress, name)
    elif baseline is not None and name != baseline and baseline in progress.longest:
        compared = progress.longest[baseline][: len(runs)], progress.longest[name]
        row |= _speedups(*compared, progress.target)
        if (later := progress.study.later_target) is not None:
            cells = _speedups(*compared, later)
            row |= {f"{measure} to {later:.2f}": cells[f"speed-up in {measure}"] for measure in ("iterations", "cost")}
    return row


def _speedups(baseline: Sequence[Record], design: Sequence[Record], target: Target) -> dict[str, str]:
    curves, cells = (curves_of(baseline), curves_of(design)), {}
    is_recorded = np.asarray(np.isfinite(np.concatenate(curves, axis=1)).all(axis=(0, 1)))
    estimates = speedups(*curves, target(np.arange(len(design))) if callable(target) else target)
    for at, (speedup, (low, high)) in enumerate(zip(estimates, intervals(*curves, target), strict=True)):
        text = f"{speedup} ({low} to {high})" if speedup.ratio else str(speedup)
        if is_recorded[at]:
            is_cost = MEASURES[at] == "cost"
            cells[f"speed-up in {MEASURES[at]}"] = _with_accounting(text, [*baseline, *design]) if is_cost else text
    return cells


def _with_accounting(text: str, runs: Sequence[Record]) -> str:
    if len({run.accounting for run in runs}) > 1:
        return "not comparable"
    return text if runs[0].accounting else f"{text}†"
