"""Reads a table with one row per visit: prompt, samples and accepted, and optionally its time."""

import re
import reprlib
from collections.abc import Iterable

from gvm_tasks.prompts.cells import Row
from gvm_tasks.rollout_logs.log import Tally, key_of
from gvm_tasks.rollout_logs.records import cell, whole_number

_TIMES = ("step", "iteration", "visit")
_MAX_SAMPLES = 2**20
_WHOLE = re.compile(r"^([0-9]+)\.0$")
"""pandas turns IDs into floats if one is missing."""
_TOTAL = re.compile(r"(grand )?(totals?|sum|all):?", re.IGNORECASE)


class TableReader:
    """Adds the rows of tables to a tally. Without a column for the time, rows are in the order of their visits."""

    def __init__(self, tally: Tally, first: Row) -> None:
        self._tally, self._num_rows = tally, 0
        self._time = next((name for name in _TIMES if name in first), None)

    def read(self, rows: Iterable[Row]) -> None:
        """Add the rows of one file."""
        for row in rows:
            self._num_rows += 1
            samples = whole_number(row, "samples", most=_MAX_SAMPLES)
            if (accepted := whole_number(row, "accepted")) > samples:
                raise ValueError(f"accepted: {accepted} is more than its {samples} samples; correct the line or header")
            step = whole_number(row, self._time) if self._time else self._num_rows
            name = _WHOLE.sub(r"\1", str(cell(row, "prompt")).strip())
            if samples == self._tally.num_samples and _TOTAL.fullmatch(name):
                raise ValueError(f"{name!r} is the sum of the rows above, not a prompt; remove the line")
            key = key_of(name)
            if self._time == "visit" and self._tally.has_recent(key, step):
                raise ValueError(f"repeats visit {step} of the prompt {reprlib.repr(name)}; remove or renumber it")
            if samples:
                self._tally.add(key, step, samples, accepted, name)
