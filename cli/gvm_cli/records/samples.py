"""Finds samples in a run's Parquet files, reading only the columns, rows and files that are needed.

Columns that a file lacks are taken from the plans instead.
"""

import contextlib
import json
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from operator import and_, or_
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.dataset as ds

from gvm_api.finite_json import with_nulls
from gvm_cli.records.run import RecordedPlan, read_plan
from gvm_cli.records.sample_query import COLUMNS, Query, Row, SortKey
from gvm_runs.directory import RunDirectory
from gvm_runs.display.transcript import transcript

SORT_COLUMNS: Mapping[SortKey, str] = {
    "n_i": "sample_size",
    "tokens": "num_tokens",
    "p": "accept_rate",
    "G": "grad_norm",
    "reward": "reward",
}
_PLAN_COLUMNS = ("accept_rate", "grad_norm", "sample_size")
_TEXTS = ("prompt", "answer", "completion")
_OPTIONAL: Mapping[str, Callable[[Any], Any]] = {
    "error": str,
    "source": str,
    "reward_parts": dict,
    "reward_metrics": dict,
    "messages": json.loads,
    "images": list,
}
"""Columns that are left out of a row without a value, and how a value is read."""


def find(run_dir: Path, files: Mapping[int, Path], query: Query, columns: Sequence[str] = COLUMNS) -> Iterator[Row]:
    """The matching samples as {column: value}, with null for unknown values. Sorted ones are held in memory.

    Raises:
        ValueError: a file cannot be read.
    """
    if query.sort is not None:
        yield from _sorted_rows(run_dir, files, query, columns)
        return
    left = query.limit or math.inf
    for iteration, path in files.items():
        if left <= 0:
            return
        file = _File.open(run_dir, iteration, path, columns)
        for batch in file.batches(query, None if math.isinf(left) else int(left)):
            left -= batch.num_rows
            yield from _rows(batch)


def count(run_dir: Path, files: Mapping[int, Path], query: Query) -> int:
    """Number of matching samples, ignoring the limit.

    Raises:
        ValueError: a file cannot be read.
    """
    return sum(_File.open(run_dir, iteration, path, ()).count(query) for iteration, path in files.items())


def _sorted_rows(run_dir: Path, files: Mapping[int, Path], query: Query, columns: Sequence[str]) -> Iterator[Row]:
    """The first rows in the requested order. Only the rows of one file are in memory in addition."""
    assert query.sort is not None
    by = [(SORT_COLUMNS[query.sort], "ascending" if query.is_ascending else "descending")]
    best: list[pa.Table] = []
    for iteration, path in files.items():
        batches = _File.open(run_dir, iteration, path, columns).batches(query, None)
        tables = [*best, *batches]
        if tables:
            best = [pa.concat_tables(tables, promote_options="permissive").sort_by(by).slice(0, query.limit or None)]
    for table in best:
        yield from _rows(table)


def _rows(table: pa.Table) -> Iterator[Row]:
    for row in table.to_pylist():
        optional = {key: read(value) for key, read in _OPTIONAL.items() if (value := row.pop(key, None)) is not None}
        yield with_nulls(row | optional)


def texts_of(row: Row) -> list[tuple[str, str]]:
    """Label and text of a sample's prompt, answer, completion or else each part of its episode, and error."""
    episode = row.get("transcript") or transcript(row.get("messages") or ())
    task = [(label, row.get(label) or "") for label in ("prompt", "answer")]
    response = [(label, text) for label, text in episode] or [("completion", row.get("completion") or "")]
    return task + response + ([("error", row["error"])] if row.get("error") else [])


def scores_of(row: Row) -> list[str]:
    """A sample's reward parts and metrics, each with its name."""
    scores = [score for key in ("reward_parts", "reward_metrics") for score in (row.get(key) or {}).items()]
    return [f"{name} {'–' if value is None else format(value, '.3g')}" for name, value in scores]


@dataclass(frozen=True, kw_only=True, slots=True)
class _File:
    """One iteration's samples."""

    iteration: int
    path: Path
    source: ds.Dataset
    plan: RecordedPlan | None
    """The iteration's plan, read only if columns are missing."""

    columns: Sequence[str]

    @classmethod
    def open(cls, run_dir: Path, iteration: int, path: Path, columns: Sequence[str]) -> _File:
        with _explain_read_errors(path):
            source = ds.dataset(path, format="parquet")
        is_whole = set(_PLAN_COLUMNS) <= set(source.schema.names)
        plan = None if is_whole else read_plan(RunDirectory(run_dir).plan_file(iteration))
        return cls(iteration=iteration, path=path, source=source, plan=plan, columns=columns)

    def count(self, query: Query) -> int:
        with _explain_read_errors(self.path):
            return int(self.source.count_rows(filter=self._filter(query)))

    def batches(self, query: Query, limit: int | None) -> Iterator[pa.Table]:
        """Tables with `columns`: a single one if there is a limit, otherwise one per batch of the file."""
        scanner = self.source.scanner(columns=self._projection(), filter=self._filter(query))
        with _explain_read_errors(self.path):
            if limit is not None:
                yield self._add_missing_columns(scanner.head(limit))
                return
            for batch in scanner.to_batches():
                yield self._add_missing_columns(pa.Table.from_batches([batch]))

    def _projection(self) -> dict[str, Any]:
        projection = {name: pc.field(name) for name in self.columns if name in self.source.schema.names}
        if "num_tokens" in self.columns and "num_tokens" not in projection:
            projection["num_tokens"] = pc.list_value_length(pc.field("token_ids"))
        return projection | ({"prompt_id": pc.field("prompt_id")} if self.columns else {})

    def _add_missing_columns(self, table: pa.Table) -> pa.Table:
        """The table with missing columns added, in the requested order."""
        arrays: dict[str, Any] = {"iteration": pa.array([self.iteration] * table.num_rows, pa.int32())}
        for name in self.columns:
            if name in table.column_names:
                arrays[name] = table[name]
            elif name in _PLAN_COLUMNS:
                of_prompt = self._plan_column(name)
                place = pc.index_in(table["prompt_id"], value_set=pa.array(of_prompt.keys(), pa.string()))
                kind = pa.int32() if name == "sample_size" else pa.float64()
                arrays[name] = pa.array(of_prompt.values(), kind).take(place)
        return pa.table({name: arrays[name] for name in self.columns if name in arrays})

    def _plan_column(self, column: str) -> dict[str, float]:
        if self.plan is None:
            return {}
        values = {
            "accept_rate": self.plan.accept_rates,
            "grad_norm": self.plan.grad_norms,
            "sample_size": self.plan.sample_sizes,
        }[column]
        return dict(zip(self.plan.prompt_ids, values, strict=True))

    def _filter(self, query: Query) -> Any:
        """The query as a single expression. None if everything matches."""
        equal = {"prompt_id": query.prompt_id, "stage": query.stage}
        parts = [pc.field(name) == value for name, value in equal.items() if value is not None]
        names = self.source.schema.names
        if query.outcome is not None:
            has_outcome = pc.field("outcome") == query.outcome
            if query.outcome == "error" and "error" in names:
                has_outcome |= pc.field("error").is_valid() & pc.field("reward").is_valid()
            parts.append(has_outcome)
        if query.source is not None:
            parts.append(pc.field("source") == query.source if "source" in names else pc.scalar(False))
        if query.search:
            texts = dict.fromkeys(_TEXTS, query.search)
            if "messages" in names:
                texts["messages"] = json.dumps(query.search, ensure_ascii=False)[1:-1]
            matches = [pc.match_substring(pc.field(name), text, ignore_case=True) for name, text in texts.items()]
            parts.append(reduce(or_, matches))
        low, high = query.min_accept_rate, query.max_accept_rate
        if low is not None or high is not None:
            parts.append(self._has_accept_rate(-math.inf if low is None else low, math.inf if high is None else high))
        return reduce(and_, parts) if parts else None

    def _has_accept_rate(self, low: float, high: float) -> Any:
        if "accept_rate" in self.source.schema.names:
            # In the file's precision, because 0.1 as a float32 differs from 0.1 as a float64.
            bounds = [pa.scalar(bound, self.source.schema.field("accept_rate").type) for bound in (low, high)]
            return (pc.field("accept_rate") >= bounds[0]) & (pc.field("accept_rate") <= bounds[1])
        between = [prompt for prompt, rate in self._plan_column("accept_rate").items() if low <= rate <= high]
        return pc.field("prompt_id").isin(pa.array(between, pa.string()))


@contextlib.contextmanager
def _explain_read_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except (pa.ArrowException, OSError) as error:
        raise ValueError(f"{path}: cannot be read as samples ({error}); remove or restore the file") from error
