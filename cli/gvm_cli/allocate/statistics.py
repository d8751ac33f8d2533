"""Reads the input of `gvm allocate` with the reader of data sets, and names the first invalid line."""

import json
from typing import IO, Annotated

import msgspec
import numpy as np

from gvm_allocator.allocation.arrays import FloatArray
from gvm_tasks.prompts.cells import Row
from gvm_tasks.prompts.files.json_text import read_json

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
    source: IO[bytes], pseudo_counts: tuple[float, float] | None
) -> tuple[list[str | int], FloatArray, FloatArray]:
    """The IDs, p and G."""
    lines: list[PromptLine] = []
    line_numbers: list[int] = []
    for row in read_json(source, decoder=json.JSONDecoder(), on_line=line_numbers.append):
        try:
            lines.append(_validated(row, needs_pilot=pseudo_counts is not None))
        except ValueError as error:
            place = f"line {line_numbers[-1]}" if line_numbers else f"row {len(lines) + 1}"
            raise ValueError(f"{place}: {error}") from error
        line_numbers.clear()
    if not lines:
        raise ValueError("standard input is empty; pipe in one JSON object per prompt")
    p = np.array([line.accept_rate for line in lines])
    if pseudo_counts is not None:
        accepted, rejected = pseudo_counts
        n = np.array([line.num_pilot for line in lines])
        p = (p * n + accepted) / (n + accepted + rejected)
    return [line.id for line in lines], p, np.array([line.grad_norm for line in lines])


def _validated(row: Row, *, needs_pilot: bool) -> PromptLine:
    try:
        line = msgspec.convert(row, PromptLine)
    except msgspec.ValidationError as error:
        raise ValueError(_first_fault(row)) from error
    if needs_pilot and line.num_pilot is None:
        raise ValueError("num_pilot: is missing; add num_pilot, or omit --prior")
    return line


def _first_fault(row: Row) -> str:
    """Field, value and fix."""
    for field in msgspec.structs.fields(PromptLine):
        if field.required and field.name not in row:
            return f"{field.name}: is missing; add {field.name}, {_WANTED[field.name]}"
        try:
            msgspec.convert(row.get(field.name), field.type)
        except msgspec.ValidationError:
            return f"{field.name}: {row[field.name]!r} is not valid; give {_WANTED[field.name]}"
    raise AssertionError("a fault was found before")
