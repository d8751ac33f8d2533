"""Decides whether a share in the newest iterations is too high, and not just by chance."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from gvm_api.iteration import IterationRecord
from gvm_api.wording import counted, iteration_span, percent

FEWEST_PROMPTS = 16
"""No finding rests on fewer prompts."""

_FEWEST_CASES = 6
_ENOUGH_PROMPTS = 128
"""Older iterations are only added until there are this many prompts."""
_Z = 3.0
"""A run is judged after every iteration, so a single test may err only about once in a thousand times."""


class Count(NamedTuple):
    """How many of an iteration's prompts or responses are affected."""

    cases: float
    total: float


@dataclass(frozen=True, kw_only=True, slots=True)
class Share:
    """A count over consecutive iterations."""

    lines: Sequence[IterationRecord]
    cases: float
    total: float

    @property
    def value(self) -> float:
        """The affected fraction."""
        return self.cases / self.total

    @property
    def num_prompts(self) -> int:
        """Number of prompts that were sampled in these iterations."""
        return sum(map(sampled_prompts, self.lines))

    def text(self, noun: str) -> str:
        """For example: 96 % of 128 prompts in iterations 3 to 10."""
        when = iteration_span(self.lines[0].iteration, self.lines[-1].iteration)
        return f"{percent(self.value)} of {counted(self.total, noun)} in {when}"

    def interval(self) -> tuple[float, float]:
        """Wilson's interval. Responses to the same prompt are correlated, so they count as one observation."""
        return wilson_interval(self.value, min(self.total, self.num_prompts))


def high_share(
    lines: Sequence[IterationRecord],
    count: Callable[[IterationRecord], Count | None],
    *,
    limit: float,
    healthy: float,
) -> Share | None:
    """The share in the newest iterations, if it reaches `limit` and is significantly above `healthy`.

    None as soon as the very newest iterations are significantly below `limit`, so that a finding ends with its fault.

    Args:
        lines: consecutive records of training iterations.
        count: reads a record, or returns None if it lacks the figures.
        limit: the smallest share that is a fault.
        healthy: a share at which a run must almost never get the finding.
    """
    share, cases, total = None, 0.0, 0.0
    for start in reversed(range(len(lines))):
        if (counts := count(lines[start])) is None:
            break
        cases, total = cases + counts.cases, total + counts.total
        if total <= 0:
            continue
        share = Share(lines=lines[start:], cases=cases, total=total)
        if share.interval()[1] < limit:
            return None
        if share.num_prompts >= _ENOUGH_PROMPTS:
            break
    if share is None or share.num_prompts < FEWEST_PROMPTS or round(share.cases) < _FEWEST_CASES:
        return None
    return share if share.value >= limit and share.interval()[0] > healthy else None


def wilson_interval(share: float, num: float, *, z: float = _Z) -> tuple[float, float]:
    """The range of true shares that could have given this one in `num` independent observations."""
    share, num = min(max(share, 0.0), 1.0), max(num, 0.0)  # a damaged record must not crash a page
    half = z * math.sqrt(num * share * (1 - share) + z**2 / 4)
    centre, total = num * share + z**2 / 2, num + z**2
    return (centre - half) / total, (centre + half) / total


def sampled_prompts(line: IterationRecord) -> int:
    """Number of prompts with a response, or an upper bound if the record lacks it."""
    return min(line.num_prompts or 0, line.num_samples) if line.num_sampled is None else line.num_sampled
