"""Finds the responses that make a reward fail for their whole group. It does not know how the reward is called."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import cycle, islice

from gvm_tasks.workers.text import CallError

Attempt = Callable[[Sequence[int]], Awaitable[CallError | None]]
"""Calls the reward with the responses at these places, and returns its failure if there is one."""

_MOST_TRIED = 8
"""Subsets of each size. If all responses fail, each attempt may cost a timeout."""


async def culprits(size: int, attempt: Attempt) -> dict[int, CallError]:
    """The places of the responses that are proved to break a call, with their failures. Empty without a proof.

    A culprit breaks a subset that works without it, and also a group of its own copies, while a group of the same size
    with only the others works. So a reward that fails for a size, a tie or a mixture has no culprits.
    """
    for subset in _subsets(size):
        if await attempt(subset) is not None:
            continue
        others = [at for at in range(size) if at not in subset]
        joined = await asyncio.gather(*(attempt(sorted([*subset, at])) for at in others))
        suspects = [at for at, error in zip(others, joined, strict=True) if error]
        innocent = [at for at in range(size) if at not in suspects]
        if not suspects or await attempt(list(islice(cycle(innocent), size))) is not None:
            return {}
        alone = await asyncio.gather(*(attempt([at] * size) for at in suspects))
        found = {at: error for at, error in zip(suspects, alone, strict=True) if error and error.may_be_due_to_response}
        return found if len(found) == len(suspects) else {}
    return {}


def _subsets(size: int) -> Iterator[list[int]]:
    """Pairs come first, because many functions treat a single response differently. Some need more than two."""
    starts = range(0, size, -(-size // _MOST_TRIED))
    for length in dict.fromkeys([2, 1, size - 1]):
        if 0 < length < size:
            yield from (sorted((start + step) % size for step in range(length)) for start in starts)
