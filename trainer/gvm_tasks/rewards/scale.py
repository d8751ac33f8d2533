"""Notices rewards whose values mean something else here than in the trainer that they were written for."""

from collections.abc import Sequence

from gvm_api.spec.reward import RewardPart

_WELL_BELOW = 0.25
"""Share of the best value. A smaller gap is usually a bonus for format or length."""
_FEWEST = 4
"""Number of responses below which equal values say nothing."""


def lenient_threshold(accepted: Sequence[float], part: RewardPart, field: str) -> str | None:
    """A remark if the deciding part accepts responses far below its best value, given its values for accepted ones."""
    best = max(accepted, default=0.0)
    low = [value for value in accepted if value < best - _WELL_BELOW * abs(best)]
    if not low:
        return None
    return (
        f"{len(low)} of {len(accepted)} accepted responses got as little as {min(low):g}, while the best got {best:g}. "
        f"All that reach {part.threshold:g} count as correct, also in the accuracy; if these are near misses, set "
        f"{field}.acceptThreshold to the lowest reward of a correct answer"
    )


def constant_values(values: Sequence[float | None], part: RewardPart) -> str | None:
    """A remark if a part gave every response the same value. None stands for a response that it left out."""
    if len(values) < _FEWEST or len(set(values)) > 1:
        return None
    value = "no value" if values[0] is None else f"the value {values[0]:g}"
    advice = "; try it with `gvm score --job FILE`"
    if part.scope is None:
        advice += f", and if {part.function} compares responses, set scope: group"
    return f"all {len(values)} responses got {value}, which teaches nothing{advice if part.type == 'python' else ''}"
