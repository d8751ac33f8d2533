"""Seconds spent in each stage of an iteration, and who was idle."""

import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from gvm_runs.figures.stages import STAGES

BUSY = {
    "rollout": ("pilot", "main", "sync", "evaluate"),
    "learner": ("grad_norms", "score", "train", "sync", "checkpoint"),
}
"""Stages in which a role's devices work: servers sample or load weights, learners compute or write checkpoints."""


class Stopwatch:
    """Measures the stages of an iteration from the moment it is created. `total` is the time since then.

    Stages normally follow each other. A stage that runs next to others, as sampling does with maxStaleness, counts
    only the time for which the others waited for it, so that stages add up to the total. `idle` uses the full duration
    of each stage.
    """

    def __init__(self) -> None:
        self._begun = time.perf_counter()
        self._spent: defaultdict[str, float] = defaultdict(float)
        self._hidden: defaultdict[str, float] = defaultdict(float)

    @contextmanager
    def measure(self, stage: str) -> Iterator[None]:
        """Add the duration of the block to a stage."""
        begun = time.perf_counter()
        try:
            yield
        finally:
            self._spent[stage] += time.perf_counter() - begun

    def hide(self, stage: str, seconds: float) -> None:
        """Add time in which a stage ran next to others."""
        self._hidden[stage] += seconds

    def read(self) -> dict[str, float]:
        """Seconds of each stage and in total so far."""
        return {stage: self._spent[stage] for stage in STAGES} | {"total": time.perf_counter() - self._begun}

    def idle(self) -> dict[str, float]:
        """See `idle_fractions`."""
        spent = self.read()
        return idle_fractions({stage: seconds + self._hidden[stage] for stage, seconds in spent.items()})


def idle_fractions(seconds: Mapping[str, float]) -> dict[str, float]:
    """Share of an iteration's time in which each role was idle.

    Example:
        {"pilot": 1, "main": 4, "train": 4, "plan": 1, "total": 10, …} → {"rollout": 0.5, "learner": 0.6}
    """
    total = max(seconds["total"], 1e-9)
    return {role: max(0.0, 1 - sum(seconds[stage] for stage in busy) / total) for role, busy in BUSY.items()}
