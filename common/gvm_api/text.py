"""Turns the bytes of users' files into text: UTF-8 with or without a byte-order mark, or UTF-16 as Windows saves it."""

import io
import itertools
import json
from collections.abc import Iterable, Iterator
from typing import IO

from gvm_api.errors import SpecError
from gvm_api.limits import MAX_LINE_LENGTH, LimitError


def decode(content: bytes) -> str:
    """The text of a whole file. Raises like `read_pieces`."""
    return "".join(read_pieces(io.BytesIO(content)))


def read_lines(stream: IO[bytes], *, newline: str | None = None) -> Iterator[str]:
    """The lines of a file or a pipe, with their ends. Raises like `read_pieces` and `as_lines`."""
    return as_lines(read_pieces(stream, newline=newline))


def read_pieces(stream: IO[bytes], *, newline: str | None = None) -> Iterator[str]:
    """The lines of a stream, which is closed at the end. One beyond MAX_LINE_LENGTH comes in several pieces.

    `newline` is that of `open`.

    Raises:
        SpecError: the bytes are in another encoding, or are no text. The message names the line.
    """
    buffered = io.BufferedReader(stream)  # type: ignore[type-var]  # it only needs readinto
    line = 1
    with io.TextIOWrapper(buffered, encoding=json.detect_encoding(buffered.peek(4)), newline=newline) as text:
        try:
            while piece := text.readline(MAX_LINE_LENGTH + 1):
                yield piece
                line += piece[-1] in "\r\n"
        except UnicodeDecodeError as error:
            line += error.object.count(b"\n", 0, error.start)  # the decoder reads ahead
            raise SpecError("", f"line {line} is not UTF-8 text", "save the file as UTF-8") from error


def as_lines(pieces: Iterable[str]) -> Iterator[str]:
    """The result of `read_pieces`, for formats that have to be read in whole lines.

    Raises:
        LimitError: a line is longer than MAX_LINE_LENGTH.
    """
    for number, line in enumerate(pieces, start=1):
        if len(line) > MAX_LINE_LENGTH:
            raise LimitError(
                f"line {number}: is longer than {MAX_LINE_LENGTH // 2**20} MiB; "
                "shorten or remove it, and write one record per line"
            )
        yield line


def look_ahead(pieces: Iterator[str], length: int) -> tuple[str, Iterator[str]]:
    """The first pieces, with at least `length` characters if there are that many, and an iterator over all pieces."""
    first: list[str] = []
    while length > 0 and (piece := next(pieces, "")):
        first.append(piece)
        length -= len(piece)
    return "".join(first), itertools.chain(first, pieces)
