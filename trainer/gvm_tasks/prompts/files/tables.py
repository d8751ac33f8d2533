"""Reads CSV and TSV as spreadsheets and scripts write them. Every cell is text."""

import csv
import io
import itertools
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace

from gvm_api.errors import SpecError
from gvm_api.limits import MAX_LINE_LENGTH
from gvm_api.text import look_ahead, read_lines
from gvm_tasks.prompts.cells import Row, folded
from gvm_tasks.prompts.files import OnLine, Opener

_FIRST_ROWS, _FIRST_CHARACTERS = 20, 2**17
_EXCEL_HINT = re.compile(r'\s*"?sep=(.?)"?[^\w\r\n]*(?:\r\n?|\n)', re.IGNORECASE)
_QUOTED = re.compile(r'"(?:[^"]|"")*+"')


@dataclass(frozen=True, kw_only=True, slots=True)
class _Layout:
    separator: str
    header_line: int
    """The header's line number. Titles and empty lines may come before it."""
    is_spaced: bool
    """Whether a space follows each separator."""
    has_quoting: bool = True


def read_table(
    opener: Opener, columns: Collection[str], remark: Callable[[str], None], *, on_line: OnLine = lambda _: None
) -> Iterator[Row]:
    """The rows below the header, which is recognised by `columns`. Titles above it and empty rows are skipped.

    `remark` is called for the first row whose number of cells differs from that of earlier rows.

    Raises:
        ValueError: the table is malformed. The message names the line or the row.
    """
    csv.field_size_limit(MAX_LINE_LENGTH)
    with opener() as file:
        start, _ = look_ahead(read_lines(file, newline=""), _FIRST_CHARACTERS)
    layout = _find_layout(start[:_FIRST_CHARACTERS], {folded(name) for name in columns})
    if layout.separator == "\t" and _quotes_are_text(opener, layout):
        layout = replace(layout, has_quoting=False)
    records = (cells for cells in _records(opener, layout, on_line) if any(map(str.strip, cells)))
    names = [name.strip() for name in next(records, [])]
    repeated = next((name for name, count in Counter(names).items() if name and count > 1), None)
    if repeated is not None:
        raise SpecError("", f"its header has two columns {repeated!r}", "rename or remove one")
    widths: list[int] = []
    for number, cells in enumerate(records, start=1):
        if any(map(str.strip, cells[len(names) :])):
            raise SpecError(
                "",
                f"row {number} has {len(cells)} cells, but the header has {len(names)}",
                f"put cells that contain {layout.separator!r} in quotes",
            )
        if len(widths) < 2 and len(cells) not in widths:
            widths.append(len(cells))
            if number > 1:
                remark(
                    f"row {number - 1} has {widths[0]} cells, row {number} has {len(cells)}, and the header has "
                    f"{len(names)}, so values may be in the wrong columns; put cells that contain {layout.separator!r} "
                    "in quotes, and give all rows the same number"
                )
        yield dict(itertools.zip_longest(names, cells[: len(names)]))


def _lines(opener: Opener, layout: _Layout) -> Iterator[str]:
    with opener() as file:
        yield from itertools.islice(read_lines(file, newline=""), layout.header_line - 1, None)


def _records(opener: Opener, layout: _Layout, on_line: OnLine) -> Iterator[list[str]]:
    lines = _lines(opener, layout)
    if not layout.has_quoting:
        for number, line in enumerate(lines, layout.header_line):
            on_line(number)
            yield [_unquote(cell) for cell in line.rstrip("\r\n").split("\t")]
        return
    reader = csv.reader(lines, delimiter=layout.separator, skipinitialspace=layout.is_spaced, strict=True)
    start = layout.header_line
    try:
        for cells in reader:
            on_line(start)
            yield cells
            start = layout.header_line + reader.line_num
    except csv.Error as error:
        raise SpecError(
            "",
            f"line {start}: {' '.join(str(error).split())}",
            'if a cell contains a quotation mark, put the whole cell in quotes and write "" for the mark',
        ) from error


def _unquote(cell: str) -> str:
    """Remove a cell's quotes if doubled marks inside them show that it was quoted, although other cells were not."""
    return cell[1:-1].replace('""', '"') if '""' in cell and _QUOTED.fullmatch(cell) else cell


def _quotes_are_text(opener: Opener, layout: _Layout) -> bool:
    """Whether a TSV file was written without quoting, as its standard says, and not with it, as spreadsheets do.

    It was if a cell starts with a mark that cannot be quoting, and no line is only the continuation of a cell.
    """
    has_stray_mark, width = False, 0
    for line in filter(str.strip, _lines(opener, layout)):
        cells = line.rstrip("\r\n").split("\t")
        width = width or len(cells)
        if len(cells) > width or len(cells) == 1:
            return False
        if '"' in line:
            opened = [cell for cell in cells if cell.startswith('"') and not _QUOTED.fullmatch(cell)]
            if len(cells) < width and any(cell.count('"') % 2 for cell in cells):
                return False
            has_stray_mark = has_stray_mark or bool(opened)
    return has_stray_mark


def _find_layout(start: str, columns: set[str]) -> _Layout:
    """Choose the header line and separator that fit the first rows best. Spreadsheets' separators vary by locale."""
    hint = _EXCEL_HINT.match(start)
    lines = io.StringIO(start, newline="").readlines()
    first = len(io.StringIO(hint[0], newline="").readlines()) if hint else 0
    separators = hint[1] if hint and hint[1] else ",;\t|"
    filled = [at for at in range(first, len(lines)) if lines[at].strip()][:_FIRST_ROWS] or [first]

    def merit(candidate: tuple[int, str]) -> tuple[bool, bool, bool, int, tuple[float, float, int]]:
        at, separator = candidate
        rows = _first_rows(lines[at:], separator)
        names = {folded(cell) for row in rows[:1] for cell in row} - {""}
        num_expected = len(columns & names)
        is_first = at == filled[0]  # further down, a single match may be a value
        return num_expected > 1, num_expected > 0 and is_first, len(names) > 1, -at, _fitness(list(map(len, rows)))

    at, separator = max(itertools.product(filled, separators), key=merit)
    return _Layout(separator=separator, header_line=at + 1, is_spaced=f"{separator} " in "".join(lines[at : at + 1]))


def _first_rows(lines: list[str], separator: str) -> list[list[str]]:
    rows: list[list[str]] = []
    with suppress(csv.Error):  # `_records` names the line
        reader = csv.reader(lines, delimiter=separator, skipinitialspace=True)
        rows.extend(filter(None, itertools.islice(reader, _FIRST_ROWS)))
    return rows


def _fitness(widths: list[int]) -> tuple[float, float, int]:
    """The share of rows that fit below the header, the share that are as wide, and how wide. 0 for a single column."""
    if not widths or widths[0] == 1:
        return 0.0, 0.0, 0
    header, *others = widths
    num_fitting = sum(1 < width <= header for width in others)  # the last cells may be missing
    return num_fitting / max(len(others), 1), others.count(header) / max(len(others), 1), header
