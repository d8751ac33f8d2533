"""Reads metrics.jsonl while a learner appends to it.

A poll costs one stat if nothing changed, and otherwise reads only new lines. A resumed learner replaces the file by a
shorter one, which is recognised by its inode or by the bytes before the last position.
"""

import json
import os
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from gvm_api.iteration import IterationRecord, read_record
from gvm_runs.figures.derived import Derived, derive
from gvm_runs.figures.variance import RECENT_ITERATIONS
from gvm_runs.verdicts.relevant import relevant_records

_PARSED_AT_ONCE = 200
_TAIL_BYTES = 256


@dataclass(frozen=True, kw_only=True, slots=True)
class Line:
    """One iteration, kept as text, which takes a fifth of the memory of the parsed line."""

    iteration: int
    is_evaluated: bool
    text: str
    """JSON without NaN."""
    derived: Derived

    def record(self) -> IterationRecord:
        """The parsed line."""
        return IterationRecord.model_validate_json(self.text)


class MetricsFile:
    """The complete lines of a file. Not safe for several threads."""

    relevant: list[IterationRecord]
    """The records that the run's findings rest on."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lines: list[Line] = []
        self._offset = 0
        """Bytes of the file that were read as complete lines."""
        self._tail = b""
        """The last of these bytes."""
        self._seen = (0, 0, 0)
        self._forget()

    @property
    def lines(self) -> Sequence[Line]:
        """One line per iteration, ascending. If an iteration was repeated, the last line counts."""
        return self._lines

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
                if seen[0] != self._seen[0] or not self._continues(file.fileno()):
                    self._forget()
                file.seek(self._offset)
                content = file.read()
        except FileNotFoundError:
            if self._seen[0]:
                self._forget()
            return
        self._seen = seen
        complete = content[: content.rfind(b"\n") + 1]
        texts = complete.splitlines()
        for start in range(0, len(texts), _PARSED_AT_ONCE):
            for text in texts[start : start + _PARSED_AT_ONCE]:
                self._add(text)
            self.relevant = relevant_records(self.relevant)
        self._offset += len(complete)
        self._tail = (self._tail + complete)[-_TAIL_BYTES:]

    def _continues(self, descriptor: int) -> bool:
        tail = os.pread(descriptor, len(self._tail), self._offset - len(self._tail))
        return tail == self._tail

    def _forget(self) -> None:
        self._lines, self._offset, self._tail, self._seen = [], 0, b"", (0, 0, 0)
        self._recent: list[IterationRecord] = []
        self.relevant = []
        self.num_unreadable = 0
        self.revision = secrets.token_hex(6)

    def _add(self, text: bytes) -> None:
        record = read_record(text)
        if record is None:
            self.num_unreadable += bool(text.strip())
            return
        if self._lines and record.iteration <= self._lines[-1].iteration:
            self._lines = [line for line in self._lines if line.iteration < record.iteration]
            self._recent = [line.record() for line in self._lines[-RECENT_ITERATIONS:]]
            self.relevant = [line.record() for line in self._lines]
            self.revision = secrets.token_hex(6)
        self._recent = [*self._recent, record][-RECENT_ITERATIONS:]
        self.relevant.append(record)
        self._lines.append(_line(self._recent))


def _identity(stat: os.stat_result) -> tuple[int, int, int]:
    return stat.st_ino, stat.st_mtime_ns, stat.st_size


def _line(recent: Sequence[IterationRecord]) -> Line:
    """The Line for the last of these records."""
    record = recent[-1]
    content = json.dumps(record.figures(), ensure_ascii=False, separators=(",", ":"))
    return Line(iteration=record.iteration, is_evaluated=bool(record.eval), text=content, derived=derive(recent))


def thin_out(lines: Sequence[Line], most: int) -> list[Line]:
    """A limited number of lines: the first, the last, those with evaluations, and evenly spaced others."""
    if len(lines) <= most:
        return list(lines)
    last = len(lines) - 1
    kept = [at for at, line in enumerate(lines) if line.is_evaluated or at in (0, last)]
    others = [at for at, line in enumerate(lines) if not line.is_evaluated and at not in (0, last)]
    kept = evenly_spaced(kept, min(most, len(kept)))
    return [lines[at] for at in sorted(kept + evenly_spaced(others, most - len(kept)))]


def evenly_spaced(items: Sequence[int], num: int) -> list[int]:
    """A limited number of evenly spaced items, including the first and the last."""
    if num <= 1 or len(items) <= num:
        return list(items[:num])
    return [items[round(at * (len(items) - 1) / (num - 1))] for at in range(num)]
