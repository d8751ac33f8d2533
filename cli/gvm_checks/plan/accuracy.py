"""How far real times may be from planned ones. Pure."""

RANGE = (0.7, 1.8)
"""Measured over planned time, for at least four in five stages of the published runs in benchmarks/plan."""


def likely_range(planned: float) -> tuple[float, float]:
    """The least and the most that a planned time, or a number of GPU hours, is likely to become."""
    return RANGE[0] * planned, RANGE[1] * planned
