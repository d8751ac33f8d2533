"""Seconds spent in each stage of an iteration, and who was idle."""

import math
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import NamedTuple

from gvm_runs.figures.stages import STAGES

BUSY = {
    "rollout": ("pilot", "main", "sync", "evaluate"),
    "learner": ("grad_norms", "score", "train", "sync", "checkpoint"),
}
"""Stages in which a role's devices work: servers sample or load weights, learners compute or write checkpoints."""
_NEED_SERVERS = BUSY["rollout"]


class _Moment(NamedTuple):
    """A reading of both clocks."""

    time: float
    downtime: float


_NOT_YET = _Moment(time=math.inf, downtime=math.inf)


@dataclass(slots=True)
class _Span:
    stage: str
    start: _Moment
    end: _Moment = _NOT_YET


class Stopwatch:
    """Measures the stages of an iteration. `total` is the time since `restart`.

    Stages normally follow each other. A stage that runs next to others, as sampling does with maxStaleness, counts
    only the time for which the others waited for it, so that stages add up to the total. `idle` uses the full duration
    of each stage.

    `downtime` reads a second clock, which only runs while no server works. A stage that needs servers stands still
    meanwhile, so that time belongs to no stage, and keeps nobody busy.
    """

    def __init__(self, downtime: Callable[[], float] = lambda: 0.0) -> None:
        self._downtime = downtime
        self._spans: list[_Span] = []
        self.restart()

    def restart(self) -> None:
        """Begin the next iteration. What is still running counts towards it from now on."""
        self._begun = self._now()
        self._spent: defaultdict[str, float] = defaultdict(float)
        self._spans = [span for span in self._spans if span.end.time > self._begun.time]

    @contextmanager
    def measure(self, stage: str) -> Iterator[None]:
        """Add the duration of the block to a stage."""
        start = self._now()
        try:
            with self.alongside(stage):
                yield
        finally:
            end = self._now()
            standstill = end.downtime - start.downtime if stage in _NEED_SERVERS else 0.0
            self._spent[stage] += max(0.0, end.time - start.time - standstill)

    @contextmanager
    def alongside(self, stage: str) -> Iterator[None]:
        """The block keeps a stage's devices busy, but the iteration does not wait for it."""
        span = _Span(stage, start=self._now())
        self._spans.append(span)
        try:
            yield
        finally:
            span.end = self._now()

    def read(self) -> dict[str, float]:
        """Seconds of each stage and in total so far."""
        total = time.perf_counter() - self._begun.time
        return {stage: self._spent[stage] for stage in STAGES} | {"total": total}

    def idle(self) -> dict[str, float]:
        """Share of the iteration's time so far in which none of a role's stages made progress.

        Example:
            In 10 s, servers sample from 1 to 5 and from 4 to 8, and load weights from 7 to 9: they are idle for 0.2.
        """
        now = self._now()
        total = max(now.time - self._begun.time, 1e-9)
        return {role: min(self._idle_seconds(stages, now) / total, 1.0) for role, stages in BUSY.items()}

    def _idle_seconds(self, stages: tuple[str, ...], now: _Moment) -> float:
        spans = [span for span in self._spans if span.stage in stages]
        on_time = [(span.start.time, span.end.time) for span in spans]
        between_stages = _uncovered(on_time, self._begun.time, now.time)

        on_downtime = [(span.start.downtime, span.end.downtime) for span in spans if span.stage in _NEED_SERVERS]
        downtime = now.downtime - self._begun.downtime
        standstill = downtime - _uncovered(on_downtime, self._begun.downtime, now.downtime)
        return between_stages + max(0.0, standstill)

    def _now(self) -> _Moment:
        return _Moment(time=time.perf_counter(), downtime=self._downtime())


def _uncovered(intervals: Iterable[tuple[float, float]], first: float, last: float) -> float:
    """How much of the range from `first` to `last` lies in none of the intervals, which are ordered by their starts."""
    seconds, covered_until = 0.0, first
    for start, end in intervals:
        seconds += max(0.0, start - covered_until)
        covered_until = max(covered_until, end)
    return seconds + max(0.0, last - covered_until)
