"""Whether a series of measurements keeps growing, on a node whose load comes and goes."""

from collections.abc import Sequence
from itertools import pairwise

import numpy as np

NUM_PARTS = 3
FEWEST_VALUES = 3 * (NUM_PARTS + 1)


def levels(values: Sequence[float]) -> list[float]:
    """The lowest decile of each of the last three quarters; the first is for warming up.

    The decile, because other load only adds to what is measured.

    Raises:
        ValueError: there are too few values to tell.
    """
    if len(values) < FEWEST_VALUES:
        raise ValueError(f"{len(values)} measurements are too few to judge growth; soak for longer")
    return [round(float(np.quantile(part, 0.1)), 3) for part in np.array_split(values, NUM_PARTS + 1)[1:]]


def keeps_growing(values: Sequence[float], tolerance: float) -> bool:
    """Whether each level exceeds the one before by more than this share."""
    return all(after > (1 + tolerance) * before for before, after in pairwise(levels(values)))
