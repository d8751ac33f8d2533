"""Finds samples in a run's Parquet files, reading only the columns, rows and files that are needed."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import reduce
from itertools import chain, islice
from operator import and_, ge, le, or_
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.dataset as ds

from gvm_api.finite_json import with_nulls
from gvm_cli.records.sample_query import COLUMNS, Query, Row, SortKey
from gvm_runs.disk.conversations import unpacked
from gvm_runs.display.transcript import Part, sections

SORT_COLUMNS: Mapping[SortKey, str] = {
    "n_i": "sample_size",
    "tokens": "num_tokens",
    "p": "accept_rate",
    "G": "grad_norm",
    "reward": "reward",
}
_TEXTS = ("prompt", "answer", "completion", "error")
_SEARCHED = ("prompt_id", *_TEXTS, "messages", "conversations", "traceback")
_OPTIONAL: Mapping[str, Callable[[Any], Any]] = {
    "error": str,
    "source": str,
    "reward_parts": dict,
    "reward_metrics": dict,
    "messages": json.loads,
    "conversations": list,
    "traceback": str,
    "images": list,
}
"""Columns that are left out of a row without a value, and how a value is read."""


def find(files: Iterable[Path], query: Query, columns: Sequence[str] = COLUMNS) -> Iterator[Row]:
    """The matching samples as {column: value}, with null for unknown values. Sorted ones are held in memory.

    Raises:
        ValueError: a file cannot be read.
    """
    tables = _tables(files, query, columns)
    if query.sort is not None:
        by = [(SORT_COLUMNS[query.sort], "ascending" if query.is_ascending else "descending")]
        best: list[pa.Table] = []
        for table in tables:
            joined = pa.concat_tables([*best, table], promote_options="permissive")
            best = [joined.sort_by(by).slice(0, query.limit) if query.limit else joined]
        tables = (table.sort_by(by) for table in best)
    yield from islice(chain.from_iterable(map(_rows, tables)), query.limit or None)


def count(files: Iterable[Path], query: Query) -> int:
    """Number of matching samples, ignoring the limit. Raises like `find`."""
    return sum(table.num_rows for table in _tables(files, query, ()))


def _tables(files: Iterable[Path], query: Query, columns: Sequence[str]) -> Iterator[pa.Table]:
    """The matching samples in batches, with those of the `columns` that their file has."""
    for path in files:
        try:
            source = ds.dataset(path, format="parquet")
            present = [name for name in columns if name in source.schema.names]
            searched = [name for name in _SEARCHED if query.search and name in source.schema.names]
            read = list(dict.fromkeys([*present, *searched]))
            for batch in source.to_batches(columns=read, filter=_filter(query, source.schema)):
                table = pa.Table.from_batches([batch])
                if "messages" in searched:
                    table = table.filter(_is_found(table.select(searched), query.search))
                yield table.select(present)
        except (pa.ArrowException, OSError) as error:
            raise ValueError(f"{path}: cannot be read as samples ({error}); remove or restore the file") from error


def _rows(table: pa.Table) -> Iterator[Row]:
    for row in table.to_pylist():
        optional = {key: read(value) for key, read in _OPTIONAL.items() if (value := row.pop(key, None)) is not None}
        if "conversations" in optional:
            optional["conversations"] = unpacked(optional["conversations"], optional["messages"])
        yield with_nulls(row | optional)


def _is_found(table: pa.Table, search: str) -> pa.Array:
    """For each row that `_filter` has kept, whether it matches. An episode is not stored in the form that is shown."""
    wanted = search.lower()

    def has_text(row: Row) -> bool:
        texts = [row["completion"], *(text for part in texts_of(row) for text in part)]
        return row["prompt_id"].lower() == wanted or any(wanted in text.lower() for text in texts if text)

    return pa.array(["messages" not in row or has_text(row) for row in _rows(table)], pa.bool_())


def texts_of(row: Row) -> list[Part]:
    """Label and text of a sample's prompt, answer, completion or else each part of its episode, error and traceback."""
    task: list[Part] = [(label, row.get(label) or "") for label in ("prompt", "answer")]
    conversations = [row.get("transcript") or ()]  # a preview has them ready
    if "messages" in row:
        conversations = list(sections(row["messages"], row.get("conversations") or ()))
    episode = [(label, text) for parts in conversations for label, text in parts]
    failure = [(label, row[label]) for label in ("error", "traceback") if row.get(label)]
    return [*task, *(episode or [("completion", row.get("completion") or "")]), *failure]


def scores_of(row: Row) -> list[str]:
    """A sample's reward parts and metrics, each with its name."""
    scores = [score for key in ("reward_parts", "reward_metrics") for score in (row.get(key) or {}).items()]
    return [f"{name} {'–' if value is None else format(value, '.3g')}" for name, value in scores]


def _filter(query: Query, schema: pa.Schema) -> Any:
    """The query as a single expression. None if everything matches."""
    equal = {"prompt_id": query.prompt_id, "stage": query.stage}
    parts = [pc.field(name) == value for name, value in equal.items() if value is not None]
    if query.outcome is not None:
        has_outcome = pc.field("outcome") == query.outcome
        if query.outcome == "error" and "error" in schema.names:
            has_outcome |= pc.field("error").is_valid() & pc.field("reward").is_valid()
        parts.append(has_outcome)
    if query.source is not None:
        parts.append(pc.field("source") == query.source if "source" in schema.names else pc.scalar(False))
    if query.search:
        texts = [pc.field(name) for name in _TEXTS if name in schema.names]
        matches = [pc.match_substring(text, query.search, ignore_case=True) for text in texts]
        matches.append(pc.utf8_lower(pc.field("prompt_id")) == query.search.lower())
        if "messages" in schema.names:
            matches.append(pc.field("messages").is_valid())  # `_is_found` decides
        parts.append(reduce(or_, matches))
    for compare, bound in ((ge, query.min_accept_rate), (le, query.max_accept_rate)):
        if bound is not None:  # in the file's precision, because 0.1 as a float32 differs from 0.1 as a float64
            parts.append(compare(pc.field("accept_rate"), pa.scalar(bound, schema.field("accept_rate").type)))
    return reduce(and_, parts) if parts else None
