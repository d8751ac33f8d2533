"""Streams the rows of a log's file with the readers of data sets. Its content decides the format, not its name."""

import gzip
import io
import json
import re
import reprlib
import zlib
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack
from functools import lru_cache
from pathlib import Path
from typing import Any

import pyarrow as pa

from gvm_api.text import look_ahead, read_pieces
from gvm_tasks.prompts.cells import Row
from gvm_tasks.prompts.files.arrow import read_parquet
from gvm_tasks.prompts.files.json_text import read_json
from gvm_tasks.prompts.files.tables import read_table

Skipped = Callable[[Collection[str]], Collection[str]]
"""Given the columns of a Parquet file, returns those that need not be read."""

FORMS = (
    "give verl's rollout_data_dir, TRL's completions folder, a gvm run directory, or a table with the columns prompt, "
    "samples and accepted"
)

TABLE_COLUMNS = frozenset({"prompt", "samples", "accepted"})


class Records:
    """The rows of a file, in a `with` block. A ValueError that is raised in it gets the file's name and the line.

    `on_bytes` gets how many of the file's bytes have been read, from time to time.
    """

    def __init__(self, path: Path, on_bytes: Callable[[int], None]) -> None:
        self.path, self._on_bytes, self._stack = path, on_bytes, ExitStack()
        self._line = self._row = 0
        self._is_row_in_use = False
        self._raw: io.BufferedReader
        self.doubts: list[str] = []
        """Signs that the file is damaged."""

    def __enter__(self) -> Records:
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        self._stack.close()
        place = f"line {self._line}" if self._line else f"row {self._row}" if self._row else ""
        if isinstance(error, FileNotFoundError | PermissionError):
            raise ValueError(f"{self.path}: cannot be read ({error.strerror})") from error
        if isinstance(error, OSError | EOFError | zlib.error | pa.ArrowException):
            after = f" after {place}" if place else ""
            reason = " ".join(str(error).split())[:200]
            raise ValueError(f"{self.path}: is damaged{after} ({reason}); restore or remove it") from error
        if isinstance(error, ValueError):
            at = f"{place}: " if self._is_row_in_use else ""  # the readers name the place of their own errors
            raise ValueError(f"{self.path}: {at}{error}") from error

    def rows(self, skipped: Skipped) -> Iterator[Row]:
        """Yield each row as a mapping from column name to value."""
        for row in self._read(skipped):
            self._row += 1
            if self._row % 1024 == 1 and not self._raw.closed:  # a short file has been read whole
                self._on_bytes(self._raw.tell())
            self._is_row_in_use = True
            yield row
            self._is_row_in_use = False

    def _read(self, skipped: Skipped) -> Iterator[Row]:
        if self.path.is_fifo():
            raise ValueError("is a pipe, but has to be read more than once; save it as a file")
        if self._open().read(4) == b"PAR1":
            return read_parquet(self._open, skipped=skipped)
        start = look_ahead(read_pieces(self._open()), 2**16)[0][: 2**16].lstrip("\ufeff \t\n")
        if re.match(r"\{|\[\s*[{\]]|$", start):
            return read_json(self._open(), decoder=json.JSONDecoder(), on_line=self._set_line)
        if sum(name in start.casefold() for name in TABLE_COLUMNS) < 2:
            has_rates = re.search("(?i)rate", start.splitlines()[0])
            rates = "; rates alone belong in the data set, for allocation.knownRates.column" if has_rates else ""
            raise ValueError(f"line 1: {start.splitlines()[0][:60]!r} is not the beginning of a log; {FORMS}{rates}")
        return self._read_table()

    def _read_table(self) -> Iterator[Row]:
        for cells in read_table(self._open, TABLE_COLUMNS, self.doubts.append, on_line=self._set_line):
            row = {_fold_name(name): value for name, value in cells.items()}
            if len(row) < len(cells):
                raise ValueError(f"has two columns with the same name among {', '.join(cells)}; rename or remove one")
            if any(_fold_name(value or "") != name for name, value in row.items()):  # joined files repeat their header
                yield row

    def _open(self) -> Any:
        self._raw = self._stack.enter_context(self.path.open("rb"))
        is_compressed = self._raw.peek(2)[:2] == b"\x1f\x8b"
        return self._stack.enter_context(gzip.GzipFile(fileobj=self._raw)) if is_compressed else self._raw

    def _set_line(self, number: int) -> None:
        self._line = number


@lru_cache(maxsize=256)
def _fold_name(name: str) -> str:
    return re.sub(r"[\s-]+", "_", name.removeprefix("\ufeff").strip().casefold())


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
    match = re.fullmatch(r"\+?([0-9]{1,18})(?:[.,]0{1,2})?", text)
    if match is None or int(match[1]) > most:
        bound = f" from 0 to {most}" if most < 2**62 else ", 0 or more"
        raise ValueError(f"{column}: {reprlib.repr(value)} is not valid; write a whole number{bound}")
    return int(match[1])
