"""What is stored of every prompt, as one array for each column: in memory, in the database and in snapshots."""

import zlib
from collections.abc import Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from gvm_allocator.allocation.arrays import FloatArray, IntArray

ROW = np.dtype(
    [
        # Discounted over policy versions; the prior is not included.
        ("accepted", np.float64),
        ("rejected", np.float64),
        ("samples", np.float64),  # the unjudged included
        ("tokens", np.float64),
        ("policy_version", np.int64),  # the newest seen
        ("num_judged", np.int64),  # ever, undiscounted
        ("num_visits", np.int64),
        ("visit", np.int64),  # iteration of the newest visit
        # G² before the newest visit, and the number of visits behind it (0: unknown).
        ("earlier_square", np.float64),
        ("earlier_visits", np.int64),
        # Norms of the newest visit.
        ("visit_square_sum", np.float64),
        ("visit_norms", np.int64),
        # The newest visit's pilot alone, for parity with the reference.
        ("pilot_samples", np.int64),
        ("pilot_accepted", np.int64),
        ("pilot_norm_sum", np.float64),
        ("pilot_norms", np.int64),
        ("source", np.int64),  # see `source_numbers`
    ]
)
"""The state of one prompt. All zeros means that it was never visited."""

COLUMNS = tuple(ROW.names or ())


_MOST = 2**53
"""Largest count, up to which float64 is exact."""
_SUMS = ("earlier_square", "visit_square_sum", "pilot_norm_sum")
"""Columns with norms and their squares, which can be of any size."""


def source_numbers(names: Sequence[str]) -> IntArray:
    """A number for the source of each prompt that is the same in every request, and 0 for the empty name."""
    numbers = {name: zlib.crc32(name.encode(errors="replace")) for name in set(names)}
    return np.array([numbers[name] for name in names], dtype=np.int64)


class Rows:
    """The state of some prompts, as one array for each column of ROW.

    Most questions about all prompts need a few columns. In an array of whole rows, each would read all of them.
    """

    def __init__(self, columns: dict[str, npt.NDArray[Any]]) -> None:
        self._columns = columns

    @classmethod
    def zeros(cls, size: int) -> Rows:
        """Prompts that were never visited."""
        return cls({column: np.zeros(size, dtype=ROW[column]) for column in COLUMNS})

    @classmethod
    def from_numbers(cls, ids: Sequence[str], rows: Sequence[Sequence[Any]]) -> Rows:
        """The reverse of `tolist`. `ids` name the prompts in messages.

        Raises:
            ValueError: a row has the wrong length, or a number does not fit its column.
        """
        if any(len(row) != len(COLUMNS) for row in rows):
            raise ValueError(f"a row does not have {len(COLUMNS)} columns; restore an unmodified snapshot")
        numbers = np.array(rows, dtype=np.float64)
        _check(ids, numbers)
        return cls({column: values.astype(ROW[column]) for column, values in zip(COLUMNS, numbers.T, strict=True)})

    def __len__(self) -> int:
        return len(self._columns[COLUMNS[0]])

    def __getitem__(self, column: str) -> npt.NDArray[Any]:
        """A column, not a copy."""
        return self._columns[column]

    def subset(self, part: slice | IntArray) -> Rows:
        """A subset of the prompts: a copy, or a view if `part` is a slice."""
        return Rows({column: values[part] for column, values in self._columns.items()})

    def tolist(self) -> list[tuple[Any, ...]]:
        """Each prompt's state as plain numbers, in the order of ROW's columns."""
        return list(zip(*(values.tolist() for values in self._columns.values()), strict=True))


def _check(ids: Sequence[str], numbers: FloatArray) -> None:
    """Check that each column can hold its number, with one row per ID."""
    is_whole = np.array([ROW[column].kind == "i" for column in COLUMNS])
    most = np.where(np.isin(COLUMNS, _SUMS), 1e300, _MOST)
    fits = (numbers >= 0) & (numbers <= most) & (~is_whole | (numbers == np.floor(numbers)))
    if not fits.all():
        row, column = np.argwhere(~fits)[0]
        raise ValueError(
            f"{COLUMNS[column]} of prompt {ids[row]!r} is {numbers[row, column]:g}; it is a "
            f"{'whole ' if is_whole[column] else ''}number from 0 to {most[column]:g}; restore an "
            "unmodified snapshot"
        )
