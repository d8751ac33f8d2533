"""Notices a run whose iterations have given it nothing to learn from, and decides how long it may keep trying."""

from collections.abc import Sequence
from statistics import fmean

from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_api.wording import counted
from gvm_runs.figures.summary import unchanged_message, why_unchanged
from gvm_runs.verdicts.relevant import has_other_reward, with_current_reward

_FEWEST_ITERATIONS = 5
_RESPONSES = 5000
"""A reward that pays one response in a thousand has paid one of these in 99 runs of 100."""
_NOT_SPARSE = 10
"""If this many accepted responses have given no gradient, more will not help."""
_SOLVED = 0.99


def why_not_updated(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """The cause, as a clause. Empty before the first iteration, and if the run has had an update."""
    if not (trained := [line for line in lines if line.iteration]):
        return ""
    span, current = counted(trained[-1].iteration, "iteration"), with_current_reward(trained)
    if unchanged_message(lines):
        return f"no update has had a gradient in {span}: {why_unchanged(current)}"
    # A fitted baseline makes updates even from equal rewards, but they are only noise.
    has_one_reward = trained[0].iteration == 1 and not any(has_other_reward(line, trained[0]) for line in trained)
    if has_one_reward and spec.algorithm.fits_baseline and not spec.algorithm.trains_on_every_sample:
        return f"every response in {span} got the reward {trained[0].reward_mean:g}: {why_unchanged(current)}"
    return ""


def has_had_its_time(lines: Sequence[IterationRecord]) -> bool:
    """Whether waiting for a rare success is futile. The wait begins again if the reward or the sampling is changed."""
    current = _current(lines)
    if len(current) < _FEWEST_ITERATIONS:
        return False
    has_no_chance = all(line.truncated_fraction == 1 or not line.num_judged for line in current)
    # Old records may have been dropped.
    num_responses = (current[-1].iteration - current[0].iteration + 1) * fmean(line.num_samples for line in current)
    return has_no_chance or _num_accepted(current) >= _NOT_SPARSE or num_responses >= _RESPONSES


def has_solved_everything(lines: Sequence[IterationRecord]) -> bool:
    """Whether nearly all responses were accepted, by the current reward."""
    current = _current(lines)
    return _num_accepted(current) >= _SOLVED * sum(line.num_samples for line in current) > 0


def _current(lines: Sequence[IterationRecord]) -> Sequence[IterationRecord]:
    return with_current_reward([line for line in lines if line.iteration])


def _num_accepted(lines: Sequence[IterationRecord]) -> float:
    return sum((line.accept_rate or 0.0) * line.num_judged for line in lines)
