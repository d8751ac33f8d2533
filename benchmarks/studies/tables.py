"""A study's results as Markdown."""

import re
from collections.abc import Mapping, Sequence
from functools import partial
from statistics import fmean

import numpy as np
from benchmarks.studies.progress import Progress
from benchmarks.studies.records import MEASURES, PUBLISHED, Record, curves_of
from benchmarks.studies.speedup import Target, intervals, speedups
from benchmarks.studies.study import TARGET_SHARES

from gvm_cli.compare.seed_statistics import difference_interval

PAGES = tuple(PUBLISHED.with_name(f"{name}.md") for name in ("choice", "waste", "allocation"))


def table(progress: Progress) -> str:
    """A row for each design that has all its seeds.

    Costs that were recorded before release 0.8.0 are left out, because they overcharge groups for shared prefixes.
    """
    text = markdown([_row(progress, name) for name in progress.runs])
    if progress.target is None:
        return text
    if progress.study.target == "best":
        start, half, later = map(progress.towards_best, (0, *TARGET_SHARES.values()))
        return (
            f"{text}\n\nAccuracy starts at {start:.3f}, and the targets are {half:.3f} and {later:.3f}. Speed-ups are "
            f"over {progress.reference}."
        )
    return f"{text}\n\nThe target accuracy is {progress.target:.2f}."


def markdown(rows: Sequence[Mapping[str, str]]) -> str:
    """A table of these cells by column. A row may lack some."""
    columns = list(dict.fromkeys(column for row in sorted(rows, key=len, reverse=True) for column in row))
    lines = [f"| {' | '.join(cells)} |" for cells in (columns, *([row.get(c, "") for c in columns] for row in rows))]
    return "\n".join([lines[0], "|---" * len(columns) + "|", *lines[1:]])


def learning_rate(runs: Sequence[Record]) -> str:
    """That of a design's runs, as in 5e-5."""
    return np.format_float_scientific(runs[0].trial.learning_rate, trim="-", exp_digits=1)


def towards_best(progress: Progress, name: str) -> dict[str, str]:
    """A design's speed-ups over the reference, in iterations and in cost, at each of `TARGET_SHARES`."""
    cells: dict[str, str] = {}
    for label, share in TARGET_SHARES.items():
        target = partial(progress.towards_best, share)
        by_measure = _speedups(progress.longest[progress.reference], progress.longest[name], target)
        cells |= _at_target(by_measure, label)
    return cells


def with_table(page: str, progress: Progress) -> str:
    """The page with the study's table between `<!-- study: NAME -->` and `<!-- end -->`, if it has them."""
    place = rf"(?<=<!-- study: {progress.study.name} -->).*?(?=<!-- end -->)"
    return re.sub(place, lambda _: f"\n\n{table(progress)}\n\n", page, count=1, flags=re.DOTALL)


def _row(progress: Progress, name: str) -> dict[str, str]:
    runs, baseline = progress.runs[name], progress.study.baseline
    *_, costs, accuracies = curves_of(runs)[:, -1].T
    row = {
        "configuration": name,
        "learning rate": learning_rate(runs),
        "accuracy": f"{accuracies.mean():.3f}",
        "worst seed": f"{accuracies.min():.2f}",
    }
    for other in filter(None, (progress.reference, progress.study.designs[name].extends)):
        if name != other and (reference := progress.runs.get(other)):
            pairs = list(zip(runs, reference, strict=False))
            row[f"lead over {other}"] = lead([(ours.accuracy, theirs.accuracy) for ours, theirs in pairs])
            if progress.study.compares_curves and other == progress.reference:
                row["lead over the curve"] = lead(
                    [(ours.mean_accuracy, theirs.mean_accuracy) for ours, theirs in pairs]
                )
    for figure in runs[0].final:
        if all(figure in run.final for run in runs):
            row[figure] = f"{fmean(run.final[figure] for run in runs):.3f}"
    if cost := _cost_cell(f"{costs.mean() / 1000:.0f}k", runs):
        row["cost"] = cost
    if progress.study.target == "best":
        if progress.target is not None and name != progress.reference:
            row |= towards_best(progress, name)
    elif baseline is not None and name != baseline and baseline in progress.longest:
        compared = progress.longest[baseline][: len(runs)], progress.longest[name]
        row |= _speedups(*compared, progress.target)
        if (later := progress.study.later_target) is not None:
            row |= _at_target(_speedups(*compared, later), f"{later:.2f}")
    return row


def lead(pairs: Sequence[tuple[float, float]]) -> str:
    """The first accuracy of each seed minus the second, in points, with its interval."""
    ours, theirs = 100 * np.array(pairs).T
    points = difference_interval(ours, theirs, is_paired=True)
    return f"{points.mean:+.1f} ({points.mean - points.half:+.1f} to {points.mean + points.half:+.1f})"


def _speedups(baseline: Sequence[Record], design: Sequence[Record], target: Target) -> dict[str, str]:
    curves, cells = (curves_of(baseline), curves_of(design)), {}
    is_recorded = np.asarray(np.isfinite(np.concatenate(curves, axis=1)).all(axis=(0, 1)))
    estimates = speedups(*curves, target(np.arange(len(design))) if callable(target) else target)
    for at, (speedup, (low, high)) in enumerate(zip(estimates, intervals(*curves, target), strict=True)):
        text = f"{speedup} ({low} to {high})" if speedup.ratio else str(speedup)
        cell = _cost_cell(text, [*baseline, *design]) if MEASURES[at] == "cost" else text
        if is_recorded[at] and cell:
            cells[f"speed-up in {MEASURES[at]}"] = cell
    return cells


def _at_target(cells: Mapping[str, str], target: str) -> dict[str, str]:
    """The speed-ups in iterations and in cost, under headings that name their target."""
    columns = {f"speed-up in {measure}": f"{measure} to {target}" for measure in ("iterations", "cost")}
    return {heading: cells[column] for column, heading in columns.items() if column in cells}


def _cost_cell(text: str, runs: Sequence[Record]) -> str | None:
    """None if all the runs were recorded before release 0.8.0."""
    if len({run.accounting for run in runs}) > 1:
        return "not comparable"
    return text if runs[0].accounting else None
