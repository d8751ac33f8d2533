"""Reads the values that a chart's description asks for from a run's records. Pure."""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from gvm_api.iteration import IterationRecord
from gvm_runs.display.series import Chart, Series
from gvm_runs.figures.derived import derive
from gvm_runs.figures.evaluations import scores_of, since_code_change, superseded, values_of
from gvm_runs.figures.variance import RECENT_ITERATIONS

Names = tuple[str, ...]
"""What the stars of a path stand for."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Curve:
    """One line of a chart, or one part of a stack. NaN stands for what was not measured."""

    series: Series
    label: str
    x: Sequence[int]
    y: Sequence[float]
    intervals: Sequence[Sequence[float]] = ()
    """The two ends for each point, or none at all."""


class ChartData:
    """A run's records in the form in which the live page gets them: as JSON, with their derived figures."""

    def __init__(self, lines: Sequence[IterationRecord]) -> None:
        self._records: list[dict[str, Any]] = [
            line.figures() | {"derived": derive(lines[max(0, end - RECENT_ITERATIONS) : end]).model_dump()}
            for end, line in enumerate(lines, start=1)
        ]
        self._num_with_old_code = len(lines) - len(since_code_change(lines))
        by_iteration = {record["iteration"]: record for record in self._records}
        for name in {name for line in lines for name in line.scores}:
            for iteration in superseded(lines, name):
                del by_iteration[iteration]["eval"][name]
            for iteration in scores_of(lines, name).keys() - values_of(lines, name, "accuracy").keys():
                by_iteration[iteration]["eval"][name]["accuracy"] = None
        if any(line.has_only_rewards for line in lines):
            for record in self._records:
                record["accept_rate"] = None

    def curves(self, chart: Chart) -> list[Curve]:
        """The lines of a chart that have values. Empty if the chart is not shown."""
        records = self._records[self._num_with_old_code if chart.is_of_rewards else 0 :]
        records = [record for record in records if record.get("eval" if chart.is_of_evaluations else "iteration")]
        if chart.only_if and not any(_find(record, chart.only_if).get(()) for record in records):
            return []
        curves = [curve for series in chart.series for curve in _curves(chart, series, records)]
        return _as_shares(curves) if chart.is_stacked and chart.scale == "whole" else curves


def _curves(chart: Chart, series: Series, records: Sequence[Mapping[str, Any]]) -> Iterator[Curve]:
    rows = [(record, _find(record, series.key)) for record in records]
    x_key = "iteration" if chart.by == "iteration" else "tokens_total"
    # The latest evaluation has its sets in the job's order.
    ordered = reversed(rows) if chart.is_of_evaluations else rows
    for names in dict.fromkeys(names for _, values in ordered for names in values):
        if series.needs_nonzero and not any(values.get(names) for _, values in rows):
            continue
        # An evaluation that lacks a set leaves no gap in that set's line.
        shown = [row for row in rows if names in row[1]] if chart.is_of_evaluations else rows
        intervals = [_find(record, series.interval) for record, _ in shown] if series.interval else []
        yield Curve(
            series=series,
            label=series.label.format(*names),
            x=[record.get(x_key) or 0 for record, _ in shown],
            y=[values.get(names, math.nan) for _, values in shown],
            intervals=[ends.get(names, (math.nan, math.nan)) for ends in intervals],
        )


def _as_shares(parts: Sequence[Curve]) -> list[Curve]:
    sums = [sum(y for y in column if not math.isnan(y)) for column in zip(*(part.y for part in parts), strict=True)]
    return [replace(part, y=[y / (whole or math.nan) for y, whole in zip(part.y, sums, strict=True)]) for part in parts]


def _find(record: Mapping[str, Any], path: str) -> dict[Names, Any]:
    """The values at a path into a record, without those that are None."""
    values: dict[Names, Any] = {(): record}
    for step in path.split("."):
        values = {
            (*names, key) if step == "*" else names: value[key]
            for names, value in values.items()
            for key in (value if step == "*" else [step])
            if value.get(key) is not None
        }
    return values
