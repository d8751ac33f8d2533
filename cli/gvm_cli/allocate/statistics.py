"""Reads the input of `gvm allocate`, and names the first invalid line.

The reader in `gvm_trainer.rollout_logs` does not fit: it needs a file, takes one object per line, and makes a dict
per line. Here msgspec decodes and validates a pipe in blocks, a million prompts in about a second.
"""

import codecs
import contextlib
import json
import re
from collections.abc import Iterator
from typing import Annotated, Any, BinaryIO

import msgspec
import numpy as np

from gvm_allocator.allocation.arrays import FloatArray
from gvm_api.limits import MAX_DEPTH, MAX_LINE_LENGTH, LimitError, parse_json

_BLOCK_BYTES = 2**17
_WANTED = {
    "id": "a string or a whole number",
    "accept_rate": "a number between 0 and 1",
    "grad_norm": "a number between 0 and 1e100",
    "num_pilot": "a whole number of at least 0",
    "tokens": "a number of at least 0",
}


class PromptLine(msgspec.Struct, gc=False):
    """A line of the input. Unknown fields are ignored.

    gc=False keeps the garbage collector from walking a million of them repeatedly.
    """

    id: str | int
    accept_rate: Annotated[float, msgspec.Meta(ge=0, le=1)]
    grad_norm: Annotated[float, msgspec.Meta(ge=0, le=1e100)]
    num_pilot: Annotated[float, msgspec.Meta(ge=0, multiple_of=1)] | None = None
    """Number of judged samples behind `accept_rate`. Needed with a prior. pandas writes 8.0 for 8."""
    tokens: Annotated[float, msgspec.Meta(ge=0)] | None = None
    """Mean number of response tokens. Validated, but not used by any policy."""


def read_statistics(
    source: BinaryIO, pseudo_counts: tuple[float, float] | None
) -> tuple[list[bytes], FloatArray, FloatArray]:
    """The IDs, packed block by block, and p and G. Only one block at a time consists of Python objects."""
    ids, statistics, first = [], [], 1
    for block in _blocks(source):
        # Files that were joined with cat have a byte order mark each.
        data = block.removeprefix(codecs.BOM_UTF8).replace(b"\n" + codecs.BOM_UTF8, b"\n")
        if lines := _parse(data, first=first, needs_pilot=pseudo_counts is not None):
            ids.append(msgspec.json.encode([line.id for line in lines]))
            statistics.append(_statistics(lines, pseudo_counts))
        first += block.count(b"\n")
    if not ids:
        raise ValueError("standard input is empty; pipe in one JSON object per prompt")
    p, G = np.concatenate(statistics, axis=1)
    return ids, p, G


def _blocks(source: BinaryIO) -> Iterator[bytes]:
    """Splits the input where one object ends and a line begins with the next. Objects may span lines, as jq's do."""
    parts: list[bytes] = []
    for data in _chunks(source):
        if (between := data.rfind(b"}\n{")) >= 0 or (between := data.rfind(b"}\r\n{")) >= 0:
            end = data.index(b"{", between)
            yield b"".join([*parts, data[:end]])
            parts = [data[end:]]
        else:
            parts.append(data)
    yield b"".join(parts)


def _chunks(source: BinaryIO) -> Iterator[bytes]:
    """The input as UTF-8, also if PowerShell wrote it as UTF-16. Stops as soon as a line is too long."""
    data = source.read(_BLOCK_BYTES)
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    decoder = codecs.getincrementaldecoder("utf-16")(errors="strict")
    number, length = 1, 0
    while True:
        is_last = len(data) < _BLOCK_BYTES  # a terminal reports its end only once
        text = decoder.decode(data, is_last).encode() if is_utf16 else data
        if length + len(text.partition(b"\n")[0]) > MAX_LINE_LENGTH:
            raise LimitError(
                f"line {number}: is longer than {MAX_LINE_LENGTH // 2**20} MiB; shorten or remove it, and write one "
                "object per line"
            )
        number += text.count(b"\n")
        length = len(text.rpartition(b"\n")[2]) + (0 if b"\n" in text else length)
        yield text
        if is_last:
            return
        data = source.read(_BLOCK_BYTES)


def _parse(data: bytes, *, first: int, needs_pilot: bool) -> list[PromptLine]:
    _check_depth(data, first=first)
    decoder = msgspec.json.Decoder(PromptLine)
    try:
        lines = decoder.decode_lines(data)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        raise ValueError(_first_fault(data, decoder, first=first)) from None
    if needs_pilot and any(line.num_pilot is None for line in lines):
        raise ValueError(_first_fault(data, decoder, first=first, needs_pilot=True))
    return lines


def _check_depth(data: bytes, *, first: int) -> None:
    if data.count(b"[") + data.count(b"{") - data.count(b"\n{") <= MAX_DEPTH:
        return
    for number, text in enumerate(data.split(b"\n"), start=first):
        if text.count(b"[") + text.count(b"{") > MAX_DEPTH:
            with contextlib.suppress(json.JSONDecodeError):  # `_first_fault` explains it
                parse_json(text.decode(errors="replace"), line=number)


def _first_fault(
    data: bytes, decoder: msgspec.json.Decoder[PromptLine], *, first: int, needs_pilot: bool = False
) -> str:
    """Describe the first invalid line: number, field, value, fix."""
    for number, text in enumerate(data.split(b"\n"), start=first):
        if not text.strip():
            continue
        try:
            line = decoder.decode(text)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            return f"line {number}: {_explain(text, error)}"
        if needs_pilot and line.num_pilot is None:
            return f"line {number}: num_pilot: is missing; add num_pilot, or omit --prior"
    raise AssertionError("a fault was found before")


def _explain(text: bytes, error: Exception) -> str:
    message = str(error)
    missing = re.search(r"missing required field `(\w+)`", message)
    if missing:
        return f"{missing[1]}: is missing; add {missing[1]}, {_WANTED[missing[1]]}"
    invalid = re.search(r"`\$\.(\w+)`$", message)
    if invalid:
        value: Any = json.loads(text)[invalid[1]]
        return f"{invalid[1]}: {value!r} is not valid; give {_WANTED[invalid[1]]}"
    if text.lstrip().startswith(b"["):
        return "is not a JSON object, but an array; write one object per line, for example with jq -c '.[]'"
    if isinstance(error, UnicodeDecodeError):
        return "is not a JSON object, because it is not UTF-8 text; save the file as UTF-8"
    if number := re.search(rb'"(\w+)":\s*(NaN|-?Infinity)\b', text):
        return f"is not a JSON object, because {number[1].decode()} is {number[2].decode()}; give a finite number"
    start = text.strip()[:20].decode(errors="replace")
    return f"is not a JSON object (it starts with {start!r}; {message}); write one object per line, and nothing else"


def _statistics(lines: list[PromptLine], pseudo_counts: tuple[float, float] | None) -> tuple[FloatArray, FloatArray]:
    p = np.fromiter([line.accept_rate for line in lines], np.float64, len(lines))
    G = np.fromiter([line.grad_norm for line in lines], np.float64, len(lines))
    if pseudo_counts is not None:
        accepted, rejected = pseudo_counts
        n = np.fromiter([line.num_pilot or 0 for line in lines], np.float64, len(lines))
        p = (p * n + accepted) / (n + accepted + rejected)
    return p, G
