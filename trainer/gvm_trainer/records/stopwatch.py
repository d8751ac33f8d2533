"""Seconds spent in each stage of an iteration, and who was idle."""

import math
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from gvm_runs.figures.stages import STAGES

BUSY = {
    "rollout": ("pilot", "main", "sync", "evaluate"),
    "learner": ("grad_norms", "score", "train", "sync", "checkpoint"),
}
"""Stages in which a role's devices work: servers sample or load weights, learners compute or write checkpoints."""


@dataclass(slots=True)
class _Span:
    stage: str
    start: float
    end: float = math.inf


class Stopwatch:
    """Measures the stages of an iteration. `total` is the time since `restart`.

    Stages normally follow each other. A stage that runs next to others, as sampling does with maxStaleness, counts
    only the time for which the others waited for it, so that stages add up to the total. `idle` uses the full duration
    of each stage.
    """

    def __init__(self) -> None:
        self._spans: list[_Span] = []
        self.restart()

    def restart(self) -> None:
        """Begin the next iteration. What is still running counts towards it from now on."""
        self._begun = time.perf_counter()
        self._spent: defaultdict[str, float] = defaultdict(float)
        self._spans = [span for span in self._spans if span.end > self._begun]

    @contextmanager
    def measure(self, stage: str) -> Iterator[None]:
        """Add the duration of the block to a stage."""
        begun = time.perf_counter()
        try:
            with self.alongside(stage):
                yield
        finally:
            self._spent[stage] += time.perf_counter() - begun

    @contextmanager
    def alongside(self, stage: str) -> Iterator[None]:
        """The block keeps a stage's devices busy, but the iteration does not wait for it."""
        self._spans.append(span := _Span(stage, start=time.perf_counter()))
        try:
            yield
        finally:
            span.end = time.perf_counter()

    def read(self) -> dict[str, float]:
        """Seconds of each stage and in total so far."""
        return {stage: self._spent[stage] for stage in STAGES} | {"total": time.perf_counter() - self._begun}

    def idle(self) -> dict[str, float]:
        """Share of the iteration's time so far in which none of a role's stages ran.

        Example:
            In 10 s, servers sample from 1 to 5 and from 4 to 8, and load weights from 7 to 9: they are idle for 0.2.
        """
        now = time.perf_counter()
        total = max(now - self._begun, 1e-9)
        return {role: self._seconds_without(stages, now) / total for role, stages in BUSY.items()}

    def _seconds_without(self, stages: tuple[str, ...], now: float) -> float:
        seconds, busy_until = 0.0, self._begun
        for span in self._spans:  # in the order of their starts
            if span.stage in stages:
                seconds += max(0.0, span.start - busy_until)
                busy_until = max(busy_until, span.end)
        return seconds + max(0.0, now - busy_until)
