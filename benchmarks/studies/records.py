"""The record of a run. Each study has a file with one per line."""

import json
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
from benchmarks.studies.study import Trial
from pydantic import BaseModel, ValidationError

from gvm_cli.records.curves import FloatArray

PUBLISHED = Path(__file__).parents[1] / "results/studies"
MEASURES = ("iterations", "samples", "cost")
"""What a run has spent. Samples include pilots, and cost is at GPU-like prices. Evaluations do not count."""
Point = tuple[int, int | None, int | None, float]
"""`MEASURES` and the accuracy at an evaluation. None was not recorded."""


class Record(BaseModel, extra="forbid"):
    """A finished trial."""

    trial: Trial
    curve: list[Point]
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


def curves_of(records: Sequence[Record]) -> FloatArray:
    """Their curves, shape (seeds, evaluations, 4), with NaN for what was not recorded."""
    return np.array([record.curve for record in records], dtype=float)


def write_rows(file: Path, rows: Iterable[Mapping[str, Any]]) -> None:
    """Write a data set as JSON Lines."""
    file.write_text("".join(json.dumps(row) + "\n" for row in rows))
