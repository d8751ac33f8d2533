"""The conclusions of a comparison, in sentences that claim no more than the intervals show. Pure."""

import math
from functools import partial

from gvm_cli.compare.comparison import Comparison, Result
from gvm_cli.compare.seed_statistics import ENOUGH_SEEDS, Interval, Ratio


def verdicts(comparison: Comparison) -> list[str]:
    """The conclusions, one or two sentences for each group except the baseline."""
    say = partial(_verdict, comparison)
    return [text for result in comparison.results if result.difference is not None for text in say(result)]


def _verdict(comparison: Comparison, result: Result) -> list[str]:
    assert result.difference is not None
    assert result.ratio is not None
    return [_about_score(comparison, result, result.difference), _about_cost(comparison, result, result.ratio)]


def _about_score(comparison: Comparison, result: Result, difference: Interval) -> str:
    base, place = comparison.baseline, f"At {comparison.limit:,.0f} {comparison.cost.name}"
    points = comparison.form.difference(difference.mean)
    points += " (interpolated)" if comparison.is_difference_interpolated(result) else ""
    if math.isnan(difference.half):
        return (
            f"{place} {result.label} and {base} differ by {points}, but one seed has no spread: "
            "this may be chance. Use at least three seeds for each."
        )
    ends = comparison.form.interval(difference.mean - difference.half, difference.mean + difference.half, "+")
    interval = f"{points}, 95% interval {ends} ({_seeds(result)})"
    if not difference.excludes_zero:
        return f"{place} {result.label} and {base} cannot be told apart: {interval}."
    amount = "more" if difference.mean > 0 else "less"
    relation = f"is {amount} accurate" if comparison.metric == "accuracy" else f"gets {amount} reward"
    return f"{place} {result.label} {relation} than {base}: {interval}."


def _about_cost(comparison: Comparison, result: Result, ratio: Ratio) -> str:
    best = f"{comparison.baseline}'s best mean {comparison.metric} ({comparison.form.value(comparison.best)})"
    unit = comparison.cost.unit
    if math.isnan(ratio.estimate):
        return f"{comparison.baseline} was best at its first evaluation, so there is no ratio of {unit}."
    if math.isnan(result.cost_to_best) or ratio.estimate == 0:
        return f"{result.label} does not reach {best} within {comparison.limit:,.0f} {unit}."
    if math.isinf(ratio.estimate):
        return f"{result.label} is at {best} from the start, so there is no ratio of {unit}."
    text = f"{result.label} reaches {best} with {times(ratio.estimate)} {unit}"
    if ratio.num_seeds < 2:
        return f"{text}; one seed has no spread."
    if math.isnan(ratio.low):
        return (
            f"{text}; there is no interval, because for some draws of the seeds {comparison.baseline} was best at "
            "its first evaluation."
        )
    spread = f"95% bootstrap interval {bounds(ratio.low, ratio.high)}"
    if ratio.low == 0:
        spread += f", none: not within {comparison.limit:,.0f} {unit}"
    if ratio.low <= 1 <= ratio.high:
        return f"{text}, but this is within the spread over seeds ({spread})."
    if ratio.num_seeds < ENOUGH_SEEDS:
        return f"{text} ({spread}); with {ratio.num_seeds} seeds this interval is too narrow to rely on."
    return f"{text} ({spread})."


def times(ratio: float) -> str:
    """A ratio in words: 2.0 times fewer, 1.3 times more."""
    return f"{ratio:.2f} times fewer" if ratio >= 1 else f"{1 / ratio:.2f} times more"


def bounds(low: float, high: float) -> str:
    """An interval of ratios. "none" stands for seeds that did not reach the accuracy within the compared cost."""
    return f"{_bound(low)} to {_bound(high)}"


def _bound(ratio: float) -> str:
    if math.isinf(ratio):
        return "from the start"
    return f"{ratio:.2f}" if ratio > 0 else "none"


def _seeds(result: Result) -> str:
    return f"{result.num_pairs} pairs of seeds" if result.num_pairs else "seeds not paired"
