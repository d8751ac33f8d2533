"""How long a run will still take, for the terminal and the live page. Pure."""

from collections.abc import Sequence
from statistics import fmean

from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_runs.figures.cadence import Cadence
from gvm_runs.figures.stages import seconds_of
from gvm_runs.figures.variance import RECENT_ITERATIONS

_SLACK_SECONDS = 10


def seconds_left(spec: JobSpec, lines: Sequence[IterationRecord], now: float) -> float | None:
    """The time from `now`, a Unix time, to the end of the run.

    None before the first iteration, after the last, and while one takes twice as long as usual.

    Example:
        Iteration 1 of 30 has just taken 6 s, and an evaluation takes 15 s and is due every 5: 29 × 6 + 6 × 15 = 264 s.
    """
    timed = [line for line in lines[-RECENT_ITERATIONS:] if line.iteration and seconds_of(line, "total")]
    last, cadence = spec.algorithm.max_iterations, Cadence.measured(spec, lines)
    if not timed or (done := lines[-1].iteration) >= last:
        return None
    training = fmean(seconds_of(line, "total") - seconds_of(line, "evaluate") for line in timed)
    evaluation, num_evaluations = cadence.evaluation_seconds, cadence.num_evaluations(after=done)
    spent = max(0.0, now - (lines[-1].time or now))
    if spent > 2 * (training + evaluation * cadence.evaluates_after(done + 1)) + _SLACK_SECONDS:
        return None
    return (last - done) * training + num_evaluations * evaluation - min(training, spent)
