"""How long a run will still take, for the terminal and the live page. Pure."""

from collections.abc import Sequence
from statistics import fmean

from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_api.wording import finite
from gvm_runs.figures.variance import RECENT_ITERATIONS

_SLACK_SECONDS = 10


def seconds_left(spec: JobSpec, lines: Sequence[IterationRecord], now: float) -> float | None:
    """The time from `now`, a Unix time, to the end of the run.

    None before the first iteration, after the last, and while one takes twice as long as usual.

    Example:
        Iteration 1 of 30 has just taken 6 s, and an evaluation takes 15 s and is due every 5: 29 × 6 + 6 × 15 = 264 s.
    """
    timed = [line for line in lines[-RECENT_ITERATIONS:] if line.iteration and _seconds(line, "total")]
    last, every = spec.algorithm.max_iterations, spec.evaluation.every_iterations
    if not timed or (done := lines[-1].iteration) >= last:
        return None
    training = fmean(_seconds(line, "total") - _seconds(line, "evaluate") for line in timed)
    evaluation = next((_seconds(line, "evaluate") for line in reversed(lines) if line.eval), 0.0)
    num_evaluations = (last - 1) // every - done // every + 1  # the last iteration is always evaluated
    spent = max(0.0, now - (lines[-1].time or now))
    if spent > 2 * (training + evaluation * spec.evaluates_after(done + 1)) + _SLACK_SECONDS:
        return None
    return (last - done) * training + num_evaluations * evaluation - min(training, spent)


def _seconds(line: IterationRecord, stage: str) -> float:
    return finite(line.stage_seconds(stage)) or 0.0
