"""Reads metrics.jsonl while a learner appends to it.

A poll costs one stat if nothing changed, and otherwise reads only new lines. A resumed learner replaces the file by a
shorter one, which is recognised by its inode or by the bytes before the last position. Only an index of the lines stays
in memory, because a run may have any number of them.
"""

import os
import secrets
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import batched, takewhile
from pathlib import Path
from typing import BinaryIO

from gvm_api.iteration import IterationRecord, read_record
from gvm_runs.figures.derived import Derived, derive
from gvm_runs.figures.variance import RECENT_ITERATIONS, VARIANCES, variance_ratio
from gvm_runs.verdicts.relevant import relevant_records

_PARSED_AT_ONCE = 200
_TAIL_BYTES = 256


@dataclass(frozen=True, kw_only=True, slots=True)
class Line:
    """Where an iteration's record is, and what cannot be read from that record alone."""

    iteration: int
    is_evaluated: bool
    start: int
    """Bytes before it in the file."""
    variance_ratios: tuple[float | None, ...]
    """In the order of `VARIANCES`."""

    def derived(self, record: IterationRecord) -> Derived:
        """The figures that follow from its record."""
        ratios = dict(zip(VARIANCES, self.variance_ratios, strict=True))
        return derive([record]).model_copy(update={"variance_ratios": ratios})


class MetricsFile:
    """The complete lines of a file. Not safe for several threads."""

    lines: list[Line]
    """One per iteration, ascending. If an iteration was repeated, the last line counts."""
    relevant: list[IterationRecord]
    """The records that the run's findings rest on."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._forget()

    def _forget(self) -> None:
        self.lines = []
        self._offset, self._tail = 0, b""
        """The number of bytes that were read as complete lines, and the last of them."""
        self._seen = (0, 0, 0)
        self._recent: list[IterationRecord] = []
        self.relevant = []
        self.num_unreadable = 0
        self.revision = secrets.token_hex(6)

    @property
    def newest(self) -> IterationRecord | None:
        """The last line, parsed."""
        return self._recent[-1] if self._recent else None

    def refresh(self) -> None:
        """Read new lines. An incomplete last line is left for the next time."""
        try:
            if _identity(self._path.stat()) == self._seen:
                return
            with self._path.open("rb") as file:
                seen = _identity(os.fstat(file.fileno()))
                tail = os.pread(file.fileno(), len(self._tail), self._offset - len(self._tail))
                if seen[0] != self._seen[0] or tail != self._tail:
                    self._forget()
                file.seek(self._offset)
                self._add_lines(file)
        except FileNotFoundError:
            if self._seen[0]:
                self._forget()
            return
        self._seen = seen

    def read(self, lines: Sequence[Line]) -> Iterator[tuple[Line, IterationRecord]]:
        """These lines with their records. Any that a learner has taken back since `refresh` are left out."""
        if not lines:
            return
        with suppress(FileNotFoundError), self._path.open("rb") as file:
            for line in lines:
                file.seek(line.start)
                record = read_record(file.readline())
                if record is not None and record.iteration == line.iteration:
                    yield line, record

    def _add_lines(self, file: BinaryIO) -> None:
        for texts in batched(takewhile(lambda text: text.endswith(b"\n"), file), _PARSED_AT_ONCE, strict=False):
            for text in texts:
                self._add(text)
                self._offset += len(text)
                self._tail = (self._tail + text)[-_TAIL_BYTES:]
            self.relevant = relevant_records(self.relevant)

    def _add(self, text: bytes) -> None:
        record = read_record(text)
        if record is None:
            self.num_unreadable += bool(text.strip())
            return
        if self.lines and record.iteration <= self.lines[-1].iteration:
            self.lines = [line for line in self.lines if line.iteration < record.iteration]
            self.relevant = [earlier for _, earlier in self.read(self.lines)]
            self._recent = self.relevant[-RECENT_ITERATIONS:]
            self.revision = secrets.token_hex(6)
        self._recent = [*self._recent, record][-RECENT_ITERATIONS:]
        self.relevant.append(record)
        ratios = tuple(variance_ratio(self._recent, kind) for kind in VARIANCES)
        self.lines.append(
            Line(iteration=record.iteration, is_evaluated=bool(record.eval), start=self._offset, variance_ratios=ratios)
        )


def _identity(stat: os.stat_result) -> tuple[int, int, int]:
    return stat.st_ino, stat.st_mtime_ns, stat.st_size


def thin_out(lines: Sequence[Line], most: int) -> list[Line]:
    """A limited number of lines: the first, the last, those with evaluations, and evenly spaced others."""
    if len(lines) <= most:
        return list(lines)
    last = len(lines) - 1
    kept = [at for at, line in enumerate(lines) if line.is_evaluated or at in (0, last)]
    others = [at for at, line in enumerate(lines) if not line.is_evaluated and at not in (0, last)]
    kept = evenly_spaced(kept, most)
    return [lines[at] for at in sorted(kept + evenly_spaced(others, most - len(kept)))]


def evenly_spaced(items: Sequence[int], num: int) -> list[int]:
    """A limited number of evenly spaced items, including the first and the last."""
    if num <= 1 or len(items) <= num:
        return list(items[:num])
    return [items[round(at * (len(items) - 1) / (num - 1))] for at in range(num)]
