"""Reads JSON Lines, and JSON files with a list of objects. Numbers keep their digits."""

import json
import re
import reprlib
from collections.abc import Iterator
from typing import IO, Any

from gvm_api.errors import SpecError
from gvm_api.limits import MAX_LINE_LENGTH, TOO_DEEP, is_too_deep, parse_json
from gvm_api.text import as_lines, look_ahead, read_pieces
from gvm_tasks.prompts.cells import Row, WrittenFloat, WrittenInt
from gvm_tasks.prompts.files import OnLine

_CONSTANTS = {"NaN": None, "Infinity": "Infinity", "-Infinity": "-Infinity"}
_DECODER = json.JSONDecoder(parse_int=WrittenInt, parse_float=WrittenFloat.of, parse_constant=_CONSTANTS.get)
_SPANS_LINES = re.compile(r"\s*(\[|\{\s*\n|\{.*([\[{]|[^}],) *\n)")
_STARTS_CONVERSATION = re.compile(r'\s*\[ *\{ *"(role|content|from|value)" *:')
_VISIBLE = re.compile(r"\S")
_TOO_LONG = f"a row is longer than {MAX_LINE_LENGTH // 2**20} MiB"
_PART = 2**20
"""Characters that are read at once."""


def read_json(
    stream: IO[bytes], *, decoder: json.JSONDecoder = _DECODER, on_line: OnLine = lambda _: None
) -> Iterator[Row]:
    """The objects of a file or a pipe: one per line, in a list, or indented one after the other.

    A list of chat messages in place of an object is read as a row with the column `messages`.

    `on_line` is only called if the file has one object per line.

    Raises:
        ValueError: it contains something else. The message names the line.
    """
    start, pieces = look_ahead(read_pieces(stream), 2**12)
    is_document = _SPANS_LINES.match(start[: 2**12]) is not None
    if is_document and _STARTS_CONVERSATION.match(start):  # it is a row if it ends with its line, and more follow
        start, pieces = look_ahead(pieces, len(start) + 2**12)
        first, _, following = start.lstrip().partition("\n")
        is_document = not (first.rstrip().endswith("]") and following.lstrip("\ufeff \t\n").startswith(("[", "{")))
    values = _Document(pieces, decoder).values() if is_document else _lines(pieces, decoder, on_line)
    for number, row in enumerate(values, start=1):
        if isinstance(row, list) and row and all(map(_is_message, row)):
            yield {"messages": row}
        elif isinstance(row, dict):
            yield row
        else:
            shown = reprlib.repr(str(row) if isinstance(row, str) else row)
            raise SpecError("", f"row {number} is {shown}, not an object", 'write objects like {"prompt": ...}')


def _is_message(item: Any) -> bool:
    return isinstance(item, dict) and ("role" in item or "from" in item)


def _lines(pieces: Iterator[str], decoder: json.JSONDecoder, on_line: OnLine) -> Iterator[Any]:
    for number, line in enumerate(as_lines(pieces), start=1):
        line = line.lstrip("\ufeff")  # files that were joined keep their byte-order marks
        if line and not line.isspace():
            on_line(number)
            try:
                yield parse_json(line, line=number, decoder=decoder)
            except json.JSONDecodeError as error:
                raise _syntax_error(number, min(error.pos, len(line.rstrip("\n"))) + 1, _reason(error)) from error


def _syntax_error(line: int, column: int, reason: str) -> ValueError:
    return ValueError(f"line {line}, column {column} is not valid JSON: {reason}")


def _reason(error: json.JSONDecodeError) -> str:
    """Python's message, with the fix if the fault is inside a text, as with TeX."""
    if error.msg.startswith(("Invalid \\", "Invalid control", "Unterminated")):
        return f"{error.msg.removesuffix(' at')}; in text, write \\\\ for a backslash and \\n for a line break"
    return f"{error.msg}; correct it, or write the file with json.dumps"


class _Document:
    """JSON whose rows are not lines. Only a part of it is in memory, and the limit for lines applies to each row."""

    def __init__(self, pieces: Iterator[str], decoder: json.JSONDecoder) -> None:
        self._pieces, self._decoder = pieces, decoder
        self._part = ""
        self._at = 0
        self._line, self._column = 1, 1
        """Where the part starts in the file."""

    def values(self) -> Iterator[Any]:
        if not self._skip("["):
            while self._next_character():
                yield self._value()
            return
        if not self._skip("]"):
            yield self._value()
            while self._skip(","):
                yield self._value()
            if not self._skip("]"):
                raise _syntax_error(*self._place(self._at), "Expecting ',' or ']'")
        if self._next_character():
            raise _syntax_error(*self._place(self._at), "Extra data after the list")

    def _value(self) -> Any:
        self._next_character()
        while True:
            try:
                value, end = self._decoder.raw_decode(self._part, self._at)
            except RecursionError:
                break
            except json.JSONDecodeError as error:
                place = self._place(error.pos)
                # No token of JSON contains a line break, so what follows one cannot mend an error before it.
                may_be_cut = self._part.find("\n", error.pos) < 0
                if may_be_cut and len(self._part) - self._at > MAX_LINE_LENGTH:
                    raise SpecError(
                        "",
                        f"line {self._place(self._at)[0]}: {_TOO_LONG}, or is not valid JSON at line {place[0]}, "
                        f"column {place[1]}",
                        "shorten or remove it",
                    ) from error
                if not (may_be_cut and self._read_more()):
                    raise _syntax_error(*place, _reason(error)) from error
            else:
                if end - self._at > MAX_LINE_LENGTH:
                    raise SpecError("", f"line {self._place(self._at)[0]}: {_TOO_LONG}", "shorten or remove it")
                if is_too_deep(value):
                    break
                self._at = end
                return value
        raise ValueError(f"line {self._place(self._at)[0]}: {TOO_DEEP}")

    def _skip(self, character: str) -> bool:
        is_there = self._next_character() == character
        self._at += is_there
        return is_there

    def _next_character(self) -> str:
        """Move to the next character that is not white space. "" at the end of the file."""
        while (visible := _VISIBLE.search(self._part, self._at)) is None:
            self._at = len(self._part)
            if not self._read_more():
                return ""
        self._at = visible.start()
        return visible[0]

    def _read_more(self) -> bool:
        self._line, self._column = self._place(self._at)
        rest = self._part[self._at :]
        more, _ = look_ahead(self._pieces, max(_PART, len(rest)))
        self._part, self._at = rest + more, 0
        return bool(more)

    def _place(self, at: int) -> tuple[int, int]:
        """Line and column in the file of a position in the part."""
        num_breaks = self._part.count("\n", 0, at)
        column = at - self._part.rfind("\n", 0, at) if num_breaks else self._column + at
        return self._line + num_breaks, column
