"""How many prompts got how many samples. Pure."""

from collections import Counter
from collections.abc import Sequence

from gvm_api.base import Contract, Count

_MOST_BINS = 48


class SizeBin(Contract):
    """Number of prompts with n from `low` to `high`, inclusive."""

    low: int
    high: int
    num_prompts: Count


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
