"""`gvm allocate`: compute sample sizes from statistics, without a server.

Reads one JSON object per line from standard input and writes one per line to standard output, in the same order. Owns
this format and its error messages; the allocation itself is in gvm_allocator.
"""

import codecs
import contextlib
import json
import re
import sys
from collections.abc import Iterator
from typing import Annotated, Any, BinaryIO, NoReturn

import msgspec
import numpy as np
import typer

from gvm_allocator.allocation.apportion import apportion
from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.two_stage import PromptStatistics, TwoStageSettings, get_coefficients
from gvm_allocator.allocation.two_stage.reference import reference_sizes
from gvm_allocator.allocation.two_stage.variance import predicted_variance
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


class SizeLine(msgspec.Struct, gc=False):
    """A line of the output."""

    id: str | int
    sample_size: int


def allocate(
    budget: Annotated[int, typer.Option(help="Number of samples to divide.")],
    policy: Annotated[str, typer.Option(help="gvm_paper (or gvm, which is the same here) or uniform.")] = "gvm_paper",
    alpha: Annotated[
        float, typer.Option(help="Regulariser α of gvm_paper; a larger value spends less on hopeless prompts.")
    ] = 1e-3,
    beta: Annotated[
        float, typer.Option(help="Regulariser β of gvm_paper; a larger value cuts off hopeless prompts more sharply.")
    ] = 2.0,
    floor: Annotated[int, typer.Option("--min", help="Minimum number of samples per prompt.")] = 1,
    cap: Annotated[int, typer.Option("--max", help="Maximum number of samples per prompt.")] = 64,
    prior: Annotated[
        str | None,
        typer.Option(
            help="Beta prior on the acceptance rate as ACCEPTED,REJECTED, e.g. 1,1. Needs num_pilot in the input."
        ),
    ] = None,
    parity: Annotated[
        str, typer.Option(help="reference: the arithmetic of the paper's code, which ignores --min and --max.")
    ] = "none",
) -> None:
    """Divide a sampling budget among prompts.

    Reads JSON lines {"id", "accept_rate", "grad_norm"} from standard input and
    prints {"id", "sample_size"} in the same order.

    Example: gvm allocate --budget 8192 < stats.jsonl
    """
    if parity not in ("none", "reference"):
        _refuse(f"--parity {parity!r} is unknown; use none or reference")
    if parity == "reference" and (policy not in ("gvm_paper", "gvm") or prior is not None):
        _refuse("--parity reference needs --policy gvm_paper and no --prior; remove the other options")
    try:
        settings = TwoStageSettings(alpha=alpha, beta=beta)
        choose = get_coefficients(policy)
        pseudo_counts = None if prior is None else _parse_prior(prior)
        ids, p, G = _read(sys.stdin.buffer, pseudo_counts)
        if parity == "reference":
            floor, cap = 0, budget
            sizes = reference_sizes(p, G, budget, alpha=alpha, beta=beta)
        else:
            coefficients = choose(PromptStatistics(accept_rate=p, grad_norm=G), settings)
            sizes = apportion(coefficients, budget, floor=floor, cap=cap)
    except OverflowError:
        _refuse(f"one of --budget {budget}, --min {floor} and --max {cap} is above 2**53; lower it")
    except ValueError as error:
        _refuse(str(error))
    sys.stdout.buffer.writelines(_render(ids, sizes))
    sys.stdout.buffer.flush()
    _summarise(predicted_variance(p, G, sizes), predicted_variance(p, G, _uniform(sizes.size, budget)), sizes)


def _read(source: BinaryIO, pseudo_counts: tuple[float, float] | None) -> tuple[list[bytes], FloatArray, FloatArray]:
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
    at = re.search(r"`\$\.(\w+)`$", message)
    if at:
        value: Any = json.loads(text)[at[1]]
        return f"{at[1]}: {value!r} is not valid; give {_WANTED[at[1]]}"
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


def _parse_prior(text: str) -> tuple[float, float]:
    try:
        accepted, rejected = (float(part) for part in text.split(","))
        if accepted > 0 and rejected > 0 and np.isfinite(accepted + rejected):
            return accepted, rejected
    except ValueError:
        pass
    raise ValueError(f"--prior {text!r} is not valid; give two numbers above 0, e.g. 1,1")


def _render(ids: list[bytes], sizes: IntArray) -> Iterator[bytes]:
    encoder, remaining = msgspec.json.Encoder(), iter(sizes.tolist())
    for block in ids:
        yield encoder.encode_lines(map(SizeLine, msgspec.json.decode(block), remaining))


def _uniform(num_prompts: int, budget: int) -> IntArray:
    """Equal sizes, with what remains for the first prompts. They are within any bounds that the budget allows."""
    share, rest = divmod(budget, num_prompts)
    return share + (np.arange(num_prompts) < rest)


def _summarise(variance: float, uniform: float, sizes: IntArray) -> None:
    ratio = f"{variance / uniform:.4g}" if 0 < uniform < float("inf") else "undefined"
    if float("inf") > variance > uniform:
        ratio += " (above 1, because --alpha keeps samples from prompts that are hardly ever solved)"
    typer.echo(
        f"{sizes.size} prompts, {sizes.sum()} samples: predicted variance {variance:.6g}, "
        f"uniform {uniform:.6g}, ratio {ratio}",
        err=True,
    )


def _refuse(problem: str) -> NoReturn:
    typer.echo(f"gvm allocate: {problem}", err=True)
    raise typer.Exit(2)
