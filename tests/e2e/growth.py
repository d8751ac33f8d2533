"""Whether a series of measurements keeps growing, on a node whose load comes and goes."""

from collections.abc import Sequence
from itertools import pairwise

import numpy as np
from numpy.typing import ArrayLike

NUM_PARTS = 3
FEWEST_VALUES = 3 * (NUM_PARTS + 1)
_NOISE = 2
"""Three levels of a steady series rise twice in one run of six, but rarely by this many times its scatter."""


def levels(values: Sequence[float]) -> list[float]:
    """The lowest decile of each of the last three quarters; the first is for warming up.

    The decile, because other load only adds to what is measured.

    Raises:
        ValueError: there are too few values to tell.
    """
    if len(values) < FEWEST_VALUES:
        raise ValueError(f"{len(values)} measurements are too few to judge growth; soak for longer")
    return [_level(part) for part in np.array_split(values, NUM_PARTS + 1)[1:]]


def keeps_growing(values: Sequence[float], tolerance: float) -> bool:
    """Whether each level exceeds the one before by more than this share, beyond the noise, and has not levelled off."""
    found = levels(values)
    rises = all(after > (1 + tolerance) * before for before, after in pairwise(found))
    return rises and found[-1] - found[0] > _NOISE * _scatter(values) and not _has_levelled_off(values, tolerance)


def _scatter(values: Sequence[float]) -> float:
    """How much neighbouring measurements differ, apart from a trend, as open connections make open files do."""
    steps = np.diff(values)
    return float(np.median(np.abs(steps - np.median(steps))))


def _has_levelled_off(values: Sequence[float], tolerance: float) -> bool:
    """Whether the rise has slowed down and then ended, as when caches are full. A leak goes on in the last quarter."""
    first, second, last = levels(values)
    early, late = map(_level, np.array_split(np.array_split(values, NUM_PARTS + 1)[-1], 2))
    # The slowest steady growth that counts adds twice as much in half a quarter.
    return last - second < (second - first) / 2 and late <= (1 + tolerance / 4) * early


def _level(values: ArrayLike) -> float:
    return round(float(np.quantile(np.asarray(values), 0.1)), 3)
