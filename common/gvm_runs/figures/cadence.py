"""After which iterations a run evaluates and writes a checkpoint. Pure.

A job that states an interval gets it. Otherwise both come every five iterations, and the run's times change that:

- A checkpoint comes earlier if a crash before the next one is written would lose more than half an hour.
- Either comes later if it would exceed its share of the run's time. The first five minutes of each are free, so a short
  run does not depend on its times, and can be repeated exactly.
- One slow evaluation or checkpoint may have waited for an outage, so it only counts once a second one confirms it.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import islice
from statistics import median
from typing import Self

from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_runs.figures.stages import seconds_of
from gvm_runs.figures.variance import RECENT_ITERATIONS

USUAL_INTERVAL = 5
_MOST_UNSAVED_SECONDS = 30 * 60
_FREE_SECONDS = 5 * 60
_EVALUATION_SHARE, _CHECKPOINT_SHARE = 0.10, 0.05
_OUTLIER = 2
"""A step that takes this many times as long as the one before needs confirmation."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Cadence:
    """A job with its measured or planned times. Those that are not known yet are 0.

    Example:
        90 iterations of an hour leave 10 hours for evaluations. If one takes 2 hours, there is room for the one before
        training and four more, which follow the iterations 25, 50, 75 and 90.
    """

    spec: JobSpec
    iteration_seconds: float = 0.0
    """Without an evaluation and a checkpoint."""
    evaluation_seconds: float = 0.0
    checkpoint_seconds: float = 0.0
    """For which training waits. The rest of a checkpoint is written in the background."""
    writing_seconds: float = 0.0
    """From the beginning of a checkpoint until it is complete."""
    last_evaluated: int = 0
    last_saved: int = 0
    unsaved_seconds: float = 0.0

    @classmethod
    def measured(cls, spec: JobSpec, lines: Sequence[IterationRecord], *, writing_seconds: float = 0.0) -> Self:
        """The cadence after these records, or at least their `pacing_records`. Only the learner knows the writing."""
        nothing = IterationRecord(iteration=0)
        evaluations = _last_two(lines, "evaluate")
        checkpoints = _last_two(lines, "checkpoint")
        evaluated = evaluations[-1] if evaluations else nothing
        saved = checkpoints[-1] if checkpoints else nothing
        recent = [line for line in lines[-RECENT_ITERATIONS:] if line.iteration and seconds_of(line, "total")]
        works = [seconds_of(a, "total") - seconds_of(a, "evaluate") - seconds_of(a, "checkpoint") for a in recent]
        return cls(
            spec=spec,
            iteration_seconds=median(works or [0.0]),  # an outage says nothing about the next iteration
            evaluation_seconds=_usual_seconds(evaluations, "evaluate"),
            checkpoint_seconds=_usual_seconds(checkpoints, "checkpoint"),
            writing_seconds=writing_seconds,
            last_evaluated=evaluated.iteration,
            last_saved=saved.iteration,
            unsaved_seconds=((lines[-1] if lines else nothing).elapsed_seconds or 0) - (saved.elapsed_seconds or 0),
        )

    def evaluates_after(self, iteration: int) -> bool:
        """Whether the evaluation sets, if there are any, are due after the iteration that follows the records."""
        return any(iteration in due for due in self._evaluations(iteration - 1))

    def num_evaluations(self, *, after: int) -> int:
        """How many are still to come after this iteration, if the times stay as they are."""
        return sum(map(len, self._evaluations(after)))

    def checkpoints_after(self, iteration: int) -> bool:
        """Whether a checkpoint is due after the iteration of the newest record, even if it is not the best so far."""
        if every := self.spec.storage.checkpoint_every_iterations:
            return any(iteration in due for due in self._stated(iteration - 1, every))
        next_seconds = self.iteration_seconds + self.evaluation_seconds * self.evaluates_after(iteration + 1)
        affordable = self._affordable(iteration - 1, self.last_saved, self.checkpoint_seconds, _CHECKPOINT_SHARE)
        writing = max(self.writing_seconds, self.checkpoint_seconds)
        # Checkpoints that follow each other faster than they are written would only make training wait.
        allowed_seconds = max(_MOST_UNSAVED_SECONDS - writing, min(writing, _MOST_UNSAVED_SECONDS))
        is_urgent = self.unsaved_seconds + next_seconds > allowed_seconds
        return is_urgent or any(iteration in due for due in affordable)

    def _evaluations(self, done: int) -> list[range]:
        evaluation = self.spec.evaluation
        if evaluation.every_iterations:
            return self._stated(done, evaluation.every_iterations)
        seconds, has_first = self.evaluation_seconds, evaluation.before_training
        may_be_outage = seconds < self.spec.run_policy.outage_seconds + _FREE_SECONDS
        num_measured = 2 if may_be_outage else 1
        return self._affordable(
            done, self.last_evaluated, seconds, _EVALUATION_SHARE, has_first=has_first, num_measured=num_measured
        )

    def _stated(self, done: int, every: int) -> list[range]:
        """The iterations after `done` that are multiples of `every`, and the last one."""
        last = self.spec.algorithm.max_iterations
        return [range(_round_up(done + 1, every), last, every), range(max(last, done + 1), last + 1)]

    def _affordable(
        self, done: int, latest: int, seconds: float, share: float, *, has_first: bool = False, num_measured: int = 1
    ) -> list[range]:
        """The iterations after `done` for a step that takes `seconds`, and last followed the iteration `latest`.

        The first `num_measured` measure the time, whatever they cost. One of them may precede training (`has_first`).
        """
        usual, final = self._stated(done, USUAL_INTERVAL)
        if not seconds:
            return [usual, final]
        last = self.spec.algorithm.max_iterations
        num_free = max(int(_FREE_SECONDS / seconds) - has_first - len(final), num_measured - has_first)
        free_until = min(USUAL_INTERVAL * num_free, last)
        num_paid = int(share / (1 - share) * last * self.iteration_seconds / seconds) - num_free - has_first
        interval = _round_up(max((last - free_until) / max(num_paid, 1), 1), USUAL_INTERVAL)
        start = _round_up(max(max(latest, free_until) + interval, done + 1), USUAL_INTERVAL)
        end = last - (interval - USUAL_INTERVAL) // 2  # one shortly before the last would add little
        return [range(usual.start, min(free_until + 1, last), usual.step), range(start, end, interval), final]


def pacing_records(lines: Sequence[IterationRecord]) -> list[IterationRecord]:
    """The few records that `Cadence.measured` reads."""
    kept = (*_last_two(lines, "evaluate"), *_last_two(lines, "checkpoint"), *lines[-RECENT_ITERATIONS:])
    return sorted({line.iteration: line for line in kept}.values(), key=lambda line: line.iteration)


def shortest_checkpoint_interval(spec: JobSpec) -> int:
    """For sizing a disk before any time is known. With long iterations, each of them gets a checkpoint."""
    return spec.storage.checkpoint_every_iterations or 1


def _last_two(lines: Sequence[IterationRecord], stage: str) -> list[IterationRecord]:
    """The newest records with this stage, in their order. An evaluation that a stop has interrupted does not count."""
    whole = (line for line in reversed(lines) if line.eval or stage != "evaluate")
    newest = list(islice((line for line in whole if seconds_of(line, stage)), 2))
    return newest[::-1]


def _usual_seconds(lines: Sequence[IterationRecord], stage: str) -> float:
    """The time of the stage in the last of up to two records, unless that is an outlier."""
    if not lines:
        return 0.0
    before = seconds_of(lines[0], stage)
    latest = seconds_of(lines[-1], stage)
    return before if latest > _OUTLIER * before else latest


def _round_up(value: float, step: int) -> int:
    return step * math.ceil(value / step)
