"""The few records that findings rest on, so that a process that follows a run need not keep the others."""

import math
from collections.abc import Iterator, Sequence
from itertools import groupby, islice
from statistics import fmean

from gvm_api.iteration import METRICS, IterationRecord
from gvm_runs.figures.derived import reward_curve
from gvm_runs.figures.evaluations import since_code_change, values_of, without_inconclusive
from gvm_runs.verdicts.sources import records_on_sources

_NEWEST = 60
"""Iterations that are always kept."""
_BLOCK = 10
"""Older ones are kept or dropped in blocks of this many."""
_ROUNDING = 1e-9


def relevant_records(lines: Sequence[IterationRecord]) -> list[IterationRecord]:
    """The first and the newest records, and those after which the reward or the held-out score was never as high.

    The result is the same if it has already been applied to the earlier records.
    """
    by_iteration = {line.iteration: line for line in lines}  # a repeated iteration replaces its earlier record
    ordered = [by_iteration[iteration] for iteration in sorted(by_iteration)]
    current = since_code_change(ordered)
    trained = [line for line in current if line.iteration > 0]
    kept = {line.iteration for line in (*trained[:1], *trained[-_NEWEST:], *records_on_sources(current))}
    # The first iterations with a gradient and with another reward show that a run has had an update.
    kept.update(islice((line.iteration for line in trained if line.grad_norm), 1))
    kept.update(islice((line.iteration for line in trained if has_other_reward(line, trained[0])), 1))
    rewarded = since_last_good(ordered) or with_current_reward(trained)
    kept.update(_by_reward([line for line in rewarded if line.iteration]))
    kept |= {*_by_score(ordered), *_by_score(without_inconclusive(ordered))}
    return [by_iteration[iteration] for iteration in sorted(kept)]


def with_current_reward(lines: Sequence[IterationRecord]) -> Sequence[IterationRecord]:
    """The records since the reward, or what else decides its mean, last changed."""
    changed = [at for at, line in enumerate(lines) if line.iteration and line.task != lines[-1].task]
    return lines[changed[-1] + 1 :] if changed else lines


def since_last_good(lines: Sequence[IterationRecord]) -> Sequence[IterationRecord]:
    """While a collapse holds that began under other settings: `with_current_reward` as it was then, and all later ones.

    A change must not make a ruined model's reward the standard. Empty if there is no such collapse. The newest record
    may not have its verdict yet, so the one before it decides.
    """
    if len(lines) < 2 or not lines[-2].has_collapsed:
        return []
    first_bad = (lines[-2].last_good_iteration or 0) + 1
    until_collapse = [line for line in lines if line.iteration <= first_bad]
    if not until_collapse or not until_collapse[-1].iteration or until_collapse[-1].task == lines[-1].task:
        return []
    return [*with_current_reward(until_collapse), *lines[len(until_collapse) :]]


def has_other_reward(line: IterationRecord, first: IterationRecord) -> bool:
    """Whether a response may have got another reward than the mean of the first iteration."""
    if line.reward_mean is None or line.reward_std is None or first.reward_mean is None:
        return True
    return max(line.reward_std, abs(line.reward_mean - first.reward_mean)) >= _ROUNDING


def _by_reward(trained: Sequence[IterationRecord]) -> Iterator[int]:
    blocks = [list(block) for _, block in groupby(trained, lambda line: (line.iteration - 1) // _BLOCK)]
    old = [block for block in blocks if block[-1].iteration < trained[-_NEWEST:][0].iteration]
    # What is left of a dropped block, because it has an evaluation, says too little.
    means = [fmean(rewards) if len(rewards := reward_curve(block)) == _BLOCK else -math.inf for block in old]
    for block in (*blocks[:1], *(old[at] for at in _last_highs(means)), *blocks[len(old) :]):
        yield from (line.iteration for line in block)


def _by_score(lines: Sequence[IterationRecord]) -> Iterator[int]:
    evaluated = [line for line in lines if line.scores]
    if not evaluated:
        return
    yield evaluated[-1].iteration
    for metric in METRICS:
        values = values_of(evaluated, next(iter(evaluated[-1].scores)), metric)
        iterations = list(values)
        yield from iterations[:1]
        yield from (iterations[at] for at in _last_highs(list(values.values())))


def _last_highs(values: Sequence[float]) -> Iterator[int]:
    """The positions of the values that exceed all later ones, each with the next position, where a fall would begin."""
    highest = -math.inf
    for at in reversed(range(len(values))):
        if values[at] > highest:
            highest = values[at]
            yield from range(at, min(at + 2, len(values)))
