"""A study's results as Markdown."""

import argparse
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from statistics import fmean

import numpy as np
from benchmarks.studies.progress import Progress
from benchmarks.studies.records import MEASURES, PUBLISHED, Record, curves_of, read_records
from benchmarks.studies.speedup import with_interval
from benchmarks.studies.study import Study, Trial

from gvm_cli.compare.seed_statistics import difference_interval

PAGE = PUBLISHED.with_name("policies.md")


def table(progress: Progress) -> str:
    """A row for each design that has all its seeds.

    Costs that were recorded before release 0.8.0 are left out, because they overcharge groups for shared prefixes.
    """
    text = markdown([_row(progress, name) for name in progress.runs])
    if progress.target is None:
        return text
    return f"{text}\n\nThe target accuracy is {progress.target:.2f}."


def markdown(rows: Sequence[Mapping[str, str]]) -> str:
    """A table of these cells by column. A row may lack some."""
    columns = list(dict.fromkeys(column for row in sorted(rows, key=len, reverse=True) for column in row))
    lines = [f"| {' | '.join(cells)} |" for cells in (columns, *([row.get(c, "") for c in columns] for row in rows))]
    return "\n".join([lines[0], "|---" * len(columns) + "|", *lines[1:]])


def learning_rate(runs: Sequence[Record]) -> str:
    """That of a design's runs, as in 5e-5."""
    return np.format_float_scientific(runs[0].trial.learning_rate, trim="-", exp_digits=1)


def with_table(page: str, progress: Progress) -> str:
    """The page with the study's table between `<!-- study: NAME -->` and `<!-- end -->`, if it has them."""
    place = rf"(?<=<!-- study: {progress.study.name} -->).*?(?=<!-- end -->)"
    return re.sub(place, lambda _: f"\n\n{table(progress)}\n\n", page, count=1, flags=re.DOTALL)


def _row(progress: Progress, name: str) -> dict[str, str]:
    runs, baseline = progress.runs[name], progress.study.baseline
    *_, costs, accuracies = curves_of(runs)[:, -1].T
    row = {"configuration": name, "learning rate": learning_rate(runs), "accuracy": f"{accuracies.mean():.3f}"}
    if name != progress.reference and progress.reference in progress.runs:
        pairs = zip(runs, progress.runs[progress.reference], strict=False)
        row[f"lead over {progress.reference}"] = lead([(ours.accuracy, theirs.accuracy) for ours, theirs in pairs])
    for figure in runs[0].final:
        if all(figure in run.final for run in runs):
            row[figure] = f"{fmean(run.final[figure] for run in runs):.3f}"
    if cost := _cost_cell(f"{costs.mean() / 1000:.0f}k", runs):
        row["cost"] = cost
    if baseline is not None and name != baseline and baseline in progress.longest:
        row |= _speedups(progress.longest[baseline][: len(runs)], progress.longest[name], progress.target)
    return row


def lead(pairs: Sequence[tuple[float, float]]) -> str:
    """The first accuracy of each seed minus the second, in points, with its interval."""
    ours, theirs = 100 * np.array(pairs).T
    points = difference_interval(ours, theirs, is_paired=True)
    return f"{points.mean:+.1f} ({points.mean - points.half:+.1f} to {points.mean + points.half:+.1f})"


def _speedups(baseline: Sequence[Record], design: Sequence[Record], target: float | None) -> dict[str, str]:
    cells = dict(zip(MEASURES, with_interval(curves_of(baseline), curves_of(design), target), strict=True))
    cells["cost"] = _cost_cell(cells["cost"], [*baseline, *design]) or ""
    return {f"speed-up in {measure}": cell for measure, cell in cells.items() if cell}


def _cost_cell(text: str, runs: Sequence[Record]) -> str | None:
    """None if all the runs were recorded before release 0.8.0."""
    if len({run.accounting for run in runs}) > 1:
        return "not comparable"
    return text if runs[0].accounting else None


def print_tables(
    description: str,
    studies: Sequence[Study],
    rows: Callable[[Study, Mapping[Trial, Record]], Iterator[dict[str, str]]],
) -> None:
    """The command that prints each study's `rows`, from its records so far."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--records", type=Path, default=PUBLISHED)
    folder = parser.parse_args().records
    for study in studies:
        if found := list(rows(study, read_records(folder / f"{study.name}.jsonl"))):
            print(f"{study.name}\n\n{markdown(found)}\n")
