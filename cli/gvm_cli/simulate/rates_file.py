"""Reads prompts from JSON lines: {accept_rate}, and optionally grad_norm, tokens and id."""

import io
import json
import re
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Annotated

import numpy as np
from pydantic import BaseModel, ConfigDict, Field, ValidationError

from gvm_api.load import describe_problem
from gvm_cli.simulate.worlds import Pool, Spread, pool_of
from gvm_trainer.prompts.cells import Row
from gvm_trainer.prompts.files.json_text import read_json
from gvm_trainer.prompts.files.text import Opener


class RateLine(BaseModel):
    """One prompt. Other fields are ignored."""

    model_config = ConfigDict(frozen=True, extra="ignore", allow_inf_nan=False, coerce_numbers_to_str=True)

    accept_rate: Annotated[float, Field(ge=0, le=1)]
    grad_norm: Annotated[float, Field(gt=0, le=1e100)] | None = None
    """√E‖∇ log π‖² over accepted responses, G."""

    tokens: Annotated[float, Field(gt=0, le=1e6)] | None = None
    """Mean response length in tokens."""

    id: str | None = None


_FIELDS = {name.replace("_", ""): name for name in RateLine.model_fields}
"""Field names by their spelling without separators, so that gradNorm or Tokens is not ignored as unknown."""
_FORM = 'write one line {"accept_rate": 0.5} for each prompt'


def read_pool(path: Path, spread: Spread, seed: int) -> Pool:
    """The prompts in a file. Gradients are drawn at random if they are not given.

    Raises:
        ValueError: the file cannot be read, is empty, or has an invalid line.
    """
    lines: dict[int, RateLine] = {}
    numbers: list[int] = []
    try:
        # The reader opens its file twice, which a pipe does not allow.
        opener: Opener = partial(io.BytesIO, path.read_bytes()) if path.is_fifo() else lambda: path.open("rb")
        for count, row in enumerate(read_json(opener, decoder=json.JSONDecoder(), on_line=numbers.append), start=1):
            number = numbers.pop() if numbers else count
            lines[number] = _line(number, row)
    except OSError as error:
        raise ValueError(f"--rates {path}: cannot be read ({error}); give a file of JSON lines in UTF-8") from error
    except ValueError as error:
        raise ValueError(f"--rates {path}: {error}") from error
    if not lines:
        raise ValueError(f"--rates {path}: is empty; {_FORM}")
    for field in ("grad_norm", "tokens", "id"):
        missing = [number for number, line in lines.items() if getattr(line, field) is None]
        if missing and len(missing) < len(lines):
            raise ValueError(f"--rates {path}: line {missing[0]}: {field}: is missing; add it to every line or to none")
    _check_ids(path, lines)
    return _pool(list(lines.values()), spread, seed)


def _check_ids(path: Path, lines: Mapping[int, RateLine]) -> None:
    """Check that IDs are unique, because the allocator would treat prompts with the same ID as one."""
    first: dict[str, int] = {}
    for number, line in lines.items():
        if line.id is not None and first.setdefault(line.id, number) != number:
            raise ValueError(
                f"--rates {path}: line {number}: id: {line.id!r} is also used in line {first[line.id]}; use a "
                "different one for each prompt, or omit id"
            )


def _line(number: int, row: Row) -> RateLine:
    try:
        return RateLine.model_validate(
            {_FIELDS.get(re.sub(r"[\s_-]", "", key.lower()), key): cell for key, cell in row.items()}
        )
    except ValidationError as error:
        fault = describe_problem(RateLine, dict(error.errors(include_url=False)[0]))
        raise ValueError(f"line {number}: {fault}") from error


def _pool(lines: list[RateLine], spread: Spread, seed: int) -> Pool:
    rates = np.array([line.accept_rate for line in lines])
    drawn = pool_of(rates, spread, np.random.default_rng((seed, len(lines))))
    square, noise = drawn.square, drawn.noise
    if lines[0].grad_norm is not None:
        norms = np.array([line.grad_norm for line in lines], dtype=float)
        # G² = ‖μ‖² + σ² = (q² + r)‖δ‖². With q = r = 0 there is no gradient.
        square = norms**2 / np.maximum((1.0 - rates) ** 2 + spread.noise, 1e-3)
        square = square / square.mean()
        noise = spread.noise * square
    return Pool(
        rates=rates,
        square=square,
        noise=noise,
        tokens=None if lines[0].tokens is None else np.array([line.tokens for line in lines], dtype=float),
        ids=() if lines[0].id is None else tuple(str(line.id) for line in lines),
    )
