"""How many prompts got how many samples, and how many responses got which reward. Pure."""

from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import pairwise
from statistics import fmean
from typing import Self

from gvm_api.base import Contract, Count
from gvm_api.wording import finite

_MOST_BINS, _MOST_REWARD_BINS = 48, 12
_TO = " to "


class SizeBin(Contract):
    """Number of prompts with n from `low` to `high`, inclusive."""

    low: int
    high: int
    num_prompts: Count


class Bars(Contract):
    """The bars of a `reward_histogram` on an axis of rewards."""

    centres: tuple[float, ...]
    width: float

    @classmethod
    def of(cls, names: Iterable[str]) -> Self:
        """The bars of these rewards or ranges, ascending. Those of rewards that nearly coincide overlap."""
        ranges = [[float(end) for end in name.split(_TO)] for name in names]
        centres = tuple(map(fmean, ranges))
        span = ranges[-1][-1] - ranges[0][0] or 1.0
        gap = min((after - before for before, after in pairwise(centres)), default=span)
        return cls(centres=centres, width=min(max(gap, span / 100), span / _MOST_REWARD_BINS))


def histogram(sizes: Sequence[int]) -> tuple[SizeBin, ...]:
    """The number of prompts by n, in at most 48 bins of equal width, including empty ones.

    Example:
        [1, 1, 3] → 1: 2, 2: 0, 3: 1
    """
    if not sizes:
        return ()
    low, high = min(sizes), max(sizes)
    width = -(-(high - low + 1) // _MOST_BINS)
    counts = Counter((size - low) // width for size in sizes)
    return tuple(
        SizeBin(low=low + at * width, high=low + (at + 1) * width - 1, num_prompts=counts[at])
        for at in range(max(counts) + 1)
    )


def reward_histogram(rewards: Iterable[float | None]) -> list[tuple[str, int]]:
    """The number of responses with each reward, ascending, or in 12 equal ranges if there are more values than that.

    Example:
        [1, 0.7, None, 0.9999999999999999] → [("0.7", 1), ("1", 2)]
    """
    values = sorted(reward for reward in map(finite, rewards) if reward is not None)
    if len(counts := Counter(f"{value:z.6g}" for value in values)) <= _MOST_REWARD_BINS:
        return list(counts.items())
    low, width = values[0], (values[-1] - values[0]) / _MOST_REWARD_BINS
    bins = Counter(min(int((value - low) / width), _MOST_REWARD_BINS - 1) for value in values)
    edges = [low + at * width for at in range(_MOST_REWARD_BINS + 1)]
    digits = next(num for num in range(3, 18) if len({f"{edge:.{num}g}" for edge in edges}) == len(edges))
    return [(f"{edges[at]:z.{digits}g}{_TO}{edges[at + 1]:z.{digits}g}", bins[at]) for at in range(_MOST_REWARD_BINS)]
