"""Finds a run that has gradients, but whose learning rate is too low to move the policy or its scores."""

import math
from collections.abc import Callable, Sequence
from itertools import pairwise
from statistics import fmean, median

from gvm_api.finding import RESUME, Finding
from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_api.spec.defaults import is_rate_too_low, usual_learning_rate
from gvm_api.wording import counted, percent
from gvm_runs.figures.derived import gradient_share, has_moved_since_sampling, training_reward
from gvm_runs.figures.evaluations import scores_of
from gvm_runs.figures.intervals import score_estimate
from gvm_runs.figures.variance import RECENT_ITERATIONS
from gvm_runs.verdicts.relevant import with_current_reward
from gvm_runs.verdicts.score_fall import first_set

_FEWEST_STEPS, _PATIENT_STEPS = 20, 60
"""Optimiser steps after the warm-up, before a run is judged: if its policy all but stands still, and if it is slow."""
_STILL, _SLOW = 1e-5, 5e-4
"""KL to the old policy, in nats per response. The examples have 1e-3 to 3e-2 at their best rates."""
_ENOUGH_GRADIENTS = 0.1
_TRENDS: Sequence[Callable[[IterationRecord], float | None]] = (
    training_reward,
    lambda line: line.entropy,
    lambda line: line.teacher_kl,
    lambda line: line.response_tokens_mean,
)


def standstill(spec: JobSpec, lines: Sequence[IterationRecord]) -> Finding | None:
    """A finding if nothing has changed since the first of these records, and the updates are small."""
    trained = with_current_reward([line for line in lines if line.iteration])
    recent, rate = trained[-RECENT_ITERATIONS:], spec.learner.learning_rate
    num_steps, share = trained[-1].step or 0, gradient_share(recent) or 0.0
    if len(recent) < RECENT_ITERATIONS or share < _ENOUGH_GRADIENTS:
        return None
    if max(line.learning_rate or rate for line in recent[: RECENT_ITERATIONS // 2]) < rate / 2:
        return None  # the rate has just been raised, or its schedule is ending
    evidence = _small_updates(spec, recent, num_steps - spec.learner.warmup_steps)
    if not evidence or _has_score_moved(spec, lines) or any(_has_trend(list(map(read, trained))) for read in _TRENDS):
        return None
    higher = max(3 * rate, usual_learning_rate(spec))
    longer = spec.algorithm.max_iterations + trained[-1].iteration
    command = f"{RESUME} --set learner.learningRate={higher:.1e} --set algorithm.maxIterations={longer}"
    return Finding(
        reason="NotMoving",
        summary="the model hardly changes, although it has gradients",
        evidence=f"{percent(share)} of the sampled prompts give one, but no score has moved measurably in "
        f"{counted(num_steps, 'optimiser step')}, and {evidence}",
        advice=f"Try a higher learner.learningRate than {rate:g}, with `{command}`",
        resume_command=command,
    )


def _small_updates(spec: JobSpec, recent: Sequence[IterationRecord], num_steps: int) -> str:
    """Why the updates count as too small. Empty if nothing shows that.

    Rounding only adds to the KL, so a small one proves it. In bfloat16 a large one proves nothing, and with a single
    update per iteration none is measured. Then only a rate below all that are known to work counts.
    """
    if num_steps < _FEWEST_STEPS:
        return ""
    measured = [line for line in recent if has_moved_since_sampling(line) and line.kl is not None]
    if measured:
        kl = median(abs(line.kl or 0.0) * (line.response_tokens_mean or math.inf) for line in measured)
        if kl < (_SLOW if num_steps >= _PATIENT_STEPS else _STILL):
            return f"an iteration moves the policy by only {kl:.0e} nats per response"
        if spec.model.dtype == "float32" and kl >= _SLOW:
            return ""
    if is_rate_too_low(spec):
        return f"the rate is far below the usual ones for {'an adapter' if spec.model.lora else 'all weights'}"
    return ""


def _has_score_moved(spec: JobSpec, lines: Sequence[IterationRecord]) -> bool:
    """Whether the newest held-out score is outside the interval of the first."""
    scores = scores_of(lines, first_set(lines)).values()
    known = [estimate for score in scores if (estimate := score_estimate(score, spec.evaluation.metric))]
    return bool(known) and not known[0].low <= known[-1].value <= known[0].high


def _has_trend(recorded: Sequence[float | None]) -> bool:
    """Whether the last third differs from the first by more than the noise between neighbours explains."""
    values = [value for value in recorded if value is not None]
    third = len(values) // 3
    if not third:
        return False
    noise = math.sqrt(fmean((after - before) ** 2 / 2 for before, after in pairwise(values)))
    return abs(fmean(values[-third:]) - fmean(values[:third])) > 3.5 * noise * math.sqrt(2 / third)
