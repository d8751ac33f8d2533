"""Streams the rows of one file: Parquet, JSON Lines or CSV, also compressed with gzip. Its content says which."""

import codecs
import csv
import gzip
import io
import itertools
import json
import re
import reprlib
import zlib
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import IO, Any

import pyarrow as pa
import pyarrow.parquet as pq

from gvm_api.limits import numbered_lines, parse_json

Row = dict[str, Any]
Skipped = Callable[[Collection[str]], Collection[str]]
"""From the columns of a Parquet file to those that need not be read."""

FORMS = (
    "give verl's rollout_data_dir, TRL's completions folder, a gvm run directory, or a table with the columns prompt, "
    "visit, samples and accepted"
)

_BATCH_ROWS, _TITLE_LINES = 256, 20
_NOT_TEXT = {
    b"PK\x03\x04": "is a workbook or a zip archive; save it as CSV, or unpack it",
    b"version https://git-lfs": "is only a pointer of Git LFS; run git lfs pull",
}


class Records:
    """The rows of a file, in a `with` block. A ValueError that is raised in it gets the file's name and the line.

    Args:
        path: the file.
        on_bytes: gets how many of the file's bytes have been read, from time to time.
    """

    def __init__(self, path: Path, on_bytes: Callable[[int], None] = lambda _: None) -> None:
        self.path, self._on_bytes, self._stack = path, on_bytes, ExitStack()
        self.number = 0
        """Of the current line, or of the row in Parquet. From 1."""
        self._unit = "line"

    def __enter__(self) -> "Records":
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        self._stack.close()
        if isinstance(error, FileNotFoundError | PermissionError):
            raise ValueError(f"{self.path}: cannot be read ({error.strerror})") from error
        if isinstance(error, OSError | EOFError | zlib.error | pa.ArrowException | UnicodeError | csv.Error):
            after = f" after {self._unit} {self.number}" if self.number else ""
            reason = " ".join(str(error).split())[:200]
            raise ValueError(f"{self.path}: is damaged{after} ({reason}); restore or remove it") from error
        if isinstance(error, ValueError):
            has_place = str(error).startswith("line ") or not self.number
            raise ValueError(f"{self.path}: {'' if has_place else f'{self._unit} {self.number}: '}{error}") from error

    def rows(self, skipped: Skipped) -> Iterator[Row]:
        """Each row by its columns' names."""
        raw = self._stack.enter_context(self.path.open("rb"))
        is_compressed = raw.peek(2)[:2] == b"\x1f\x8b"
        file: Any = self._stack.enter_context(gzip.GzipFile(fileobj=raw)) if is_compressed else raw
        start = file.read(32)
        file.seek(0)
        for signature, problem in _NOT_TEXT.items():
            if start.startswith(signature):
                raise ValueError(problem)
        rows = self._of_parquet(file, skipped) if start.startswith(b"PAR1") else self._of_text(_as_text(file, start))
        for count, row in enumerate(rows):
            if count % 1024 == 0:
                self._on_bytes(raw.tell())
            yield row

    def _of_parquet(self, file: IO[bytes], skipped: Skipped) -> Iterator[Row]:
        self._unit = "row"
        parquet = pq.ParquetFile(file, buffer_size=2**20, pre_buffer=False)
        unused = skipped(parquet.schema_arrow.names)
        fields = [field for field in parquet.schema_arrow if field.name not in unused]
        with_json = [field for field in fields if "arrow.json" in str(field.type)]
        for batch in parquet.iter_batches(_BATCH_ROWS, columns=[field.name for field in fields], use_threads=False):
            for row in batch.to_pylist():
                self.number += 1
                yield row | {field.name: _decoded(row[field.name], field.type) for field in with_json}

    def _of_text(self, text: IO[str]) -> Iterator[Row]:
        self._stack.enter_context(text)
        lines = self._lines(text)
        first = next((line for line in lines if line.strip()), None)
        if first is not None:
            read = self._of_json if first.lstrip().startswith("{") else self._of_csv
            yield from read(itertools.chain([first], lines))

    def _lines(self, text: IO[str]) -> Iterator[str]:
        for self.number, line in numbered_lines(text):
            yield line.removeprefix("\ufeff")  # also where files were joined

    def _of_json(self, lines: Iterable[str]) -> Iterator[Row]:
        for line in lines:
            if line.isspace():
                continue
            try:
                row = parse_json(line, line=self.number)
            except json.JSONDecodeError as error:
                raise ValueError(f"is not valid JSON ({error.msg}); correct or remove the line") from error
            if not isinstance(row, dict):
                raise ValueError(f"{reprlib.repr(row)} is not a JSON object; correct or remove the line")
            yield row

    def _of_csv(self, lines: Iterator[str]) -> Iterator[Row]:
        names, separator = self._header(lines)
        if twice := [name for name in names if name and names.count(name) > 1]:
            raise ValueError(f"has two columns {twice[0]!r}; rename or remove one")
        for cells in csv.reader(lines, delimiter=separator, skipinitialspace=True, strict=True):
            if not "".join(cells).strip() or (_folded(cells[0]) == names[0] and list(map(_folded, cells)) == names):
                continue
            if "".join(cells[len(names) :]).strip():
                raise ValueError(f"has {len(cells)} cells, but the header has {len(names)}; correct the line")
            yield dict(itertools.zip_longest(names, cells[: len(names)]))

    def _header(self, lines: Iterator[str]) -> tuple[list[str], str]:
        """Spreadsheets choose the separator by the user's language, and people write titles above the header."""
        first: tuple[int, str] | None = None
        for line in itertools.islice(lines, _TITLE_LINES):
            first = first or (self.number, line.strip())
            for separator in ",;\t|":
                cells = next(csv.reader([line[:4096].replace("\0", "")], delimiter=separator, skipinitialspace=True))
                names = list(map(_folded, cells))
                if len({"prompt", "samples", "accepted"}.intersection(names)) > 1:
                    return names, separator
        assert first is not None
        self.number = first[0]
        raise ValueError(f"{first[1][:60]!r} is not the beginning of a log; {FORMS}")


def _as_text(file: IO[bytes], start: bytes) -> IO[str]:
    """Bytes that are not UTF-8 are kept as they are: text only tells prompts apart."""
    if start.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return io.TextIOWrapper(file, encoding="utf-32" if start.startswith(codecs.BOM_UTF32_LE) else "utf-16")
    return io.TextIOWrapper(file, encoding="utf-8-sig", errors="surrogateescape")


def _folded(name: str) -> str:
    return re.sub(r"[\s-]+", "_", name.strip().casefold())


def _decoded(value: Any, kind: Any) -> Any:
    """TRL stores values of mixed types as JSON, at any depth."""
    if value is None:
        return None
    if isinstance(kind, pa.JsonType):
        return parse_json(value)
    if isinstance(value, list):
        return [_decoded(each, kind.value_type) for each in value]
    return {name: _decoded(each, kind[name].type) for name, each in value.items()} if type(value) is dict else value


def cell(row: Row, column: str) -> Any:
    """A value that the row must have."""
    if (value := row.get(column)) is None or (isinstance(value, str) and not value.strip()):
        raise ValueError(f"{column}: is missing; correct or remove the line")
    return value


def whole_number(row: Row, column: str, *, most: int = 2**62) -> int:
    """A cell as a count. Spreadsheets and pandas may write 8 as 8.0 or 8,00, and 1000 as 1e3."""
    value = cell(row, column)
    if type(value) is int and 0 <= value <= most:
        return value
    text = str(value).strip()
    if re.fullmatch(r"[0-9](\.[0-9]+)?[eE]\+?0?[0-9]", text):
        text = str(float(text))
    found = re.fullmatch(r"\+?([0-9]{1,18})(?:[.,]0{1,2})?", text)
    if found is None or int(found[1]) > most:
        bound = f" from 0 to {most}" if most < 2**62 else ", 0 or more"
        raise ValueError(f"{column}: {reprlib.repr(value)} is not valid; write a whole number{bound}")
    return int(found[1])
