"""Reads Parquet and Arrow. At any depth, a float keeps its shortest digits, and a class label becomes its name."""

import json
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from gvm_api.limits import parse_json
from gvm_tasks.prompts.cells import Padded, Row
from gvm_tasks.prompts.files import Opener

Convert = Callable[[Any], Any]
_BATCH_ROWS = 1024
_FOR_TEMPLATES = ("tool_calls", "tools")
"""Lists of objects that a chat template writes out whole."""


def read_parquet(opener: Opener, *, skipped: Callable[[list[str]], Collection[str]] = lambda _: ()) -> Iterator[Row]:
    """The rows of a Parquet file. `skipped` gets the names of its columns, and returns those to leave out."""
    with opener() as file:
        table = pq.ParquetFile(file, buffer_size=2**20, pre_buffer=False)
        unused = skipped(table.schema_arrow.names)
        schema = pa.schema(
            [column for column in table.schema_arrow if column.name not in unused], table.schema_arrow.metadata
        )
        columns = schema.names if unused else None
        yield from batch_rows(table.iter_batches(_BATCH_ROWS, columns=columns, use_threads=False), schema)


def read_arrow(opener: Opener) -> Iterator[Row]:
    """The rows of an Arrow stream, which is what `datasets` saves, or of an Arrow file."""
    with opener() as file:
        is_stream = file.read(6) != b"ARROW1"
    with opener() as file:
        reader = pa.ipc.open_stream(file) if is_stream else pa.ipc.open_file(file)
        batches = reader if is_stream else map(reader.get_batch, range(reader.num_record_batches))
        yield from batch_rows(batches, reader.schema)


def batch_rows(batches: Iterable[pa.RecordBatch], schema: pa.Schema) -> Iterator[Row]:
    """The rows of record batches. Class labels are found in the features that `datasets` stores in the schema."""
    features = json.loads((schema.metadata or {}).get(b"huggingface", "{}")).get("info", {}).get("features")
    convert = _converter(pa.struct(schema), features)
    for batch in batches:
        for start in range(0, batch.num_rows, _BATCH_ROWS):
            rows = batch.slice(start, _BATCH_ROWS).to_pylist(maps_as_pydicts="lossy")
            yield from map(convert, rows) if convert else rows


def label_name(names: Sequence[str], label: int) -> str | None:
    """The name of a class label. `datasets` writes -1 for a row without one."""
    return names[label] if 0 <= label < len(names) else None


def with_label_names(row: Row, labels: Mapping[str, Sequence[str]]) -> Row:
    """A row of a text file with the names of the class labels that a card declares, by column."""
    named = dict(row)
    for column, names in labels.items():
        value = row.get(column)
        is_name = type(value) is str and value in names  # as in a file with a schema of its own
        if not is_name and re.fullmatch(r"-?\d{1,9}", str(value)):
            named[column] = label_name(names, int(str(value)))
    return named


def _converter(kind: pa.DataType, feature: Any) -> Convert | None:
    """A function that corrects non-null values of this type. None if they need no correction."""
    declared = feature if isinstance(feature, dict) else {}
    if pa.types.is_dictionary(kind):
        return _converter(kind.value_type, feature)
    if declared.get("_type") == "ClassLabel" and pa.types.is_integer(kind):
        return partial(label_name, declared["names"])
    if declared.get("_type") == "Json":
        return parse_json
    if pa.types.is_float32(kind) or pa.types.is_float16(kind):
        # Through text, so that the 32-bit number 0.1 does not become 0.10000000149011612.
        narrow = np.float32 if pa.types.is_float32(kind) else np.float16
        return lambda value: float(str(narrow(value)))
    if pa.types.is_struct(kind):
        if declared.get("_type") == "Sequence":  # before version 4, `datasets` stored it as an object of lists
            declared = {name: [inner] for name, inner in declared["feature"].items()}
        entries = {field.name: _converter(field.type, declared.get(field.name)) for field in kind}
        for name in entries.keys() & _FOR_TEMPLATES:
            if pa.types.is_struct(getattr(kind[name].type, "value_type", pa.null())):
                entries[name] = partial(_convert_list, entries[name])
        needed = {name: convert for name, convert in entries.items() if convert}
        return partial(_convert_entries, needed) if needed else None
    if pa.types.is_map(kind):
        convert_value = _converter(kind.item_type, None)
        return (lambda value: _convert_entries(dict.fromkeys(value, convert_value), value)) if convert_value else None
    if hasattr(kind, "value_type"):  # every kind of list
        inner = feature[0] if isinstance(feature, list) else declared.get("feature")
        if convert := _converter(kind.value_type, inner):
            return lambda values: [None if value is None else convert(value) for value in values]
    return None


def _convert_list(convert: Convert | None, values: list[Any]) -> Padded:
    return Padded(convert(values) if convert else values)


def _convert_entries(converters: Mapping[str, Convert], entries: dict[str, Any]) -> dict[str, Any]:
    for name, convert in converters.items():
        if entries[name] is not None:
            entries[name] = convert(entries[name])
    return entries
