"""The record of a run. Each study has a file with one per line."""

import json
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
from benchmarks.plan.published_prices import MEDIAN
from benchmarks.studies.study import Trial
from pydantic import BaseModel, ValidationError

from gvm_api.cost import Prices
from gvm_cli.records.curves import FloatArray

PUBLISHED = Path(__file__).parents[1] / "results/studies"
MEASURES = ("iterations", "samples", "cost")
"""What a run has spent. Samples include pilots, and evaluations do not."""
Point = tuple[int, int | None, int | None, float]
"""`MEASURES` and the accuracy at an evaluation, with the cost at `RECORDED_PRICES`. None was not recorded."""
Tokens = tuple[int, int, int]
"""Generated tokens, and those that have the price of a prefilled and of a trained one."""


class Record(BaseModel, extra="forbid"):
    """A finished trial."""

    trial: Trial
    curve: list[Point]
    tokens: list[Tokens] = []
    """Up to each point of the curve, so that it can be priced anew. Empty before release 0.10.0."""
    final: dict[str, float] = {}
    """Further results at the end, such as greedy and pass@8."""
    cpu_seconds: float | None = None
    """Of the lab's process. For a run that has continued, only those of its last part."""
    accounting: str | None = None
    """See `IterationRecord.accounting`."""
    fingerprint: str | None = None
    """See `Study.fingerprint`. None for a run from before release 0.8.0, which commit c27b528d reproduces."""
    inputs: str | None = None
    """Identifies the task's data and initial model, which can differ between machines."""

    @property
    def accuracy(self) -> float:
        """The final accuracy."""
        return self.curve[-1][-1]

    def curve_at(self, prices: Prices) -> list[Point]:
        """The curve with its cost at these prices, if the record has its tokens."""
        if not self.tokens:
            return self.curve
        costs = [
            prices.of(generated=generated, prefilled=read, trained=trained) for generated, read, trained in self.tokens
        ]
        return [(point[0], point[1], round(cost), point[3]) for point, cost in zip(self.curve, costs, strict=True)]

    def append_to(self, file: Path) -> None:
        """Add the record in a single write, because parallel runs share the file."""
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open("ab", buffering=0) as stream:
            stream.write(f"{self.model_dump_json(exclude_defaults=True)}\n".encode())


def read_records(file: Path) -> dict[Trial, Record]:
    """The records in a file, if it exists.

    Raises:
        ValueError: a line is damaged.
    """
    records = []
    for number, line in enumerate(file.read_text().splitlines() if file.exists() else (), start=1):
        try:
            records += [Record.model_validate_json(line)] if line.strip() else []
        except ValidationError as error:
            raise ValueError(f"{file}: line {number} is not a record; delete it to repeat that run") from error
    return {record.trial: record for record in records}


def curves_of(records: Sequence[Record], prices: Prices = MEDIAN) -> FloatArray:
    """Their curves, shape (seeds, evaluations, 4), with NaN for what was not recorded."""
    return np.array([record.curve_at(prices) for record in records], dtype=float)


def write_rows(file: Path, rows: Iterable[Mapping[str, Any]]) -> None:
    """Write a data set as JSON Lines."""
    file.write_text("".join(json.dumps(row) + "\n" for row in rows))
