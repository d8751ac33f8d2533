"""Notices rewards whose values mean something else here than in the trainer that they were written for."""

from collections.abc import Sequence
from itertools import pairwise
from statistics import median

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


def strict_threshold(
    values: Sequence[float], ends_with_answer: Sequence[bool], part: RewardPart, field: str
) -> str | None:
    """A remark if the deciding part rejects responses that seem correct, given its values for all responses."""
    floor = _below_gap(values, part.threshold)
    if floor is None:
        floor = _best_without_answer(values, ends_with_answer, part.threshold)
    missed = [value for value in values if floor is not None and floor < value < part.threshold]
    if floor is None or len(missed) < _FEWEST:
        return None
    got = f"{min(missed):g}" if min(missed) == max(missed) else f"{min(missed):g} to {max(missed):g}"
    return (
        f"{len(missed)} of {len(values)} inspected responses got {got}, and the other rejected ones at most "
        f"{floor:g}. Only those that reach {part.threshold:g} count as correct, also in the accuracy; if these are "
        f"correct too, start again with a lower {field}.acceptThreshold"
    )


def _below_gap(values: Sequence[float], threshold: float) -> float | None:
    """The top of the lower cluster, if the values have two, and the upper one begins just below the threshold.

    Example:
        _below_gap([-0.04, 0, 0.97, 0.98, 1], threshold=1)  # 0, as with a length penalty
    """
    low, high = max(pairwise(sorted(values)), key=lambda pair: pair[1] - pair[0], default=(0.0, 0.0))
    is_clear = 2 * (high - low) > threshold - min(values, default=threshold)
    return low if low < high < threshold and is_clear and is_near(high, threshold, low=low) else None


def _best_without_answer(values: Sequence[float], ends_with_answer: Sequence[bool], threshold: float) -> float | None:
    """The best value of the rejected responses without the row's answer, if most of those with it got more.

    If other responses are accepted, one or two lower values are taken for a deliberate deduction, such as for the form.
    """
    rejected = [pair for pair in zip(values, ends_with_answer, strict=True) if pair[0] < threshold]
    right = [value for value, has_answer in rejected if has_answer]
    wrong = [value for value, has_answer in rejected if not has_answer]
    is_deliberate = len(rejected) < len(values) and len(set(right)) <= 2
    return max(wrong) if right and wrong and not is_deliberate and median(right) > max(wrong) else None


def is_near(value: float, high: float, *, low: float) -> bool:
    """Whether a value has come most of the way from `low` to `high`."""
    return value > high - _WELL_BELOW * (high - low)


def constant_values(values: Sequence[float | None], part: RewardPart) -> str | None:
    """A remark if a part gave every response the same value. None stands for a response that it left out."""
    if len(values) < _FEWEST or len(set(values)) > 1:
        return None
    value = "no value" if values[0] is None else f"the value {values[0]:g}"
    advice = "; try it with `gvm score --job FILE`"
    if part.scope is None:
        advice += f", and if {part.function} compares responses, set scope: group"
    return f"all {len(values)} responses got {value}, which teaches nothing{advice if part.type == 'python' else ''}"
