"""Notices a run that cannot learn, because its first iterations have given it nothing to learn from."""

from collections.abc import Sequence

from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_runs.figures.summary import unchanged_message, why_unchanged
from gvm_runs.verdicts.relevant import with_current_reward

_PATIENCE = 5
"""Iterations that a run gets for its first update. They begin again if its reward or its sampling is changed."""
_SOLVED = 0.99
_ROUNDING = 1e-9


def why_it_cannot_learn(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """The cause, as a clause. Empty if the run has learned, may yet learn, or has solved everything."""
    trained = [line for line in lines if line.iteration]
    if len(current := with_current_reward(trained)) < _PATIENCE or _has_solved_everything(current):
        return ""
    if unchanged_message(lines):
        return f"no update has had a gradient in {trained[-1].iteration} iterations: {why_unchanged(current)}"
    # A fitted baseline makes updates even from equal rewards, but they are only noise.
    if spec.algorithm.fits_baseline and not spec.algorithm.trains_on_every_sample and _has_one_reward(trained):
        same = f"every response in {len(trained)} iterations got the reward {trained[0].reward_mean:g}"
        return f"{same}: {why_unchanged(current)}"
    return ""


def _has_solved_everything(lines: Sequence[IterationRecord]) -> bool:
    num_accepted = sum((line.accept_rate or 0.0) * line.num_judged for line in lines)
    return num_accepted >= _SOLVED * sum(line.num_samples for line in lines) > 0


def _has_one_reward(trained: Sequence[IterationRecord]) -> bool:
    means = [
        line.reward_mean
        for line in trained
        if line.reward_mean is not None and line.reward_std is not None and line.reward_std < _ROUNDING
    ]
    return len(means) == len(trained) == trained[-1].iteration and max(means) - min(means) < _ROUNDING
