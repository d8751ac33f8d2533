"""The conclusions of a comparison, in sentences that claim no more than the intervals show. Pure."""

import math

from gvm_cli.compare.comparison import Comparison, Result
from gvm_cli.compare.seed_statistics import ENOUGH_SEEDS, FEWEST_SEEDS, Interval, Ratio
from gvm_cli.records.figures import MetricFormat


def verdicts(comparison: Comparison) -> list[str]:
    """The conclusions, one or two sentences for each group except the baseline."""
    if len(comparison.results) == 1:
        (only,) = comparison.results
        return [
            f"These {only.num_seeds} runs repeat one experiment with different seeds, so they were averaged. "
            "To compare them with each other, give each a label: A=RUN_DIR B=RUN_DIR."
        ]
    sentences = []
    for result in comparison.results:
        if result.difference is not None and result.ratio is not None:
            sentences.append(_about_score(comparison, result, result.difference, result.ratio.num_seeds))
            sentences.append(_about_cost(comparison, result, result.ratio))
    return sentences


def _about_score(comparison: Comparison, result: Result, difference: Interval, num_seeds: int) -> str:
    base, place = comparison.baseline, f"At {comparison.limit:,.0f} {comparison.cost.name}"
    points = comparison.form.difference(difference.mean)
    points += " (interpolated)" if comparison.is_difference_interpolated(result) else ""
    if math.isnan(difference.half):
        side = "is ahead of" if difference.mean > 0 else "is behind" if difference.mean < 0 else "is level with"
        end = _without_interval(comparison, result, difference, num_seeds)
        return f"{place} {result.label} {side} {base}: {points}{end}"
    ends = comparison.form.interval(difference.mean - difference.half, difference.mean + difference.half, "+")
    seeds = f"{result.num_pairs} pairs of seeds" if result.num_pairs else "seeds not paired"
    interval = f"{points}, 95% interval {ends} ({seeds})"
    if not difference.excludes_zero:
        return f"{place} {result.label} and {base} cannot be told apart: {interval}."
    amount = "more" if difference.mean > 0 else "less"
    relation = f"is {amount} accurate" if comparison.metric == "accuracy" else f"gets {amount} reward"
    return f"{place} {result.label} {relation} than {base}: {interval}."


def _without_interval(comparison: Comparison, result: Result, difference: Interval, num_seeds: int) -> str:
    """The end of a sentence about a difference, with the seeds' values in place of an interval."""
    form = comparison.form
    if num_seeds == 1:
        return ", but one seed does not show how much that varies. Use at least three seeds for each."
    if result.num_pairs:
        values = f"pairs of seeds: {listed(difference, form, '+')}"
    else:
        sides = [row for row in comparison.results if row.label in (result.label, comparison.baseline)]
        scores = {row.label: row.accuracy if comparison.metric == "accuracy" else row.reward for row in sides}
        values = "; ".join(f"{label}: {listed(score, form)}" for label, score in scores.items() if score)
    if num_seeds < FEWEST_SEEDS:
        return f" ({values}), but two seeds give no interval. Use at least three seeds for each."
    return f" ({values}). These seeds vary too much or too little for an interval, so use more of them."


def listed(interval: Interval, form: MetricFormat, sign: str = "") -> str:
    """The values of the seeds: 40.0 and 52.0."""
    *others, last = (form.number(value, sign) for value in interval.values)
    return f"{', '.join(others)} and {last}" if others else last


def _about_cost(comparison: Comparison, result: Result, ratio: Ratio) -> str:
    unit, value = comparison.cost.unit, comparison.form.value(comparison.best)
    best = f"{comparison.baseline}'s best within {comparison.limit:,.0f} {unit} ({value})"
    if math.isnan(ratio.estimate):
        return f"{comparison.baseline} was best at its first evaluation, so there is no ratio of {unit}."
    if math.isnan(result.cost_to_best) or ratio.estimate == 0:
        return f"{result.label} does not reach {best}."
    if math.isinf(ratio.estimate):
        return f"{result.label} is at {best} from the start, so there is no ratio of {unit}."
    text = f"{result.label} reaches {best} with {times(ratio.estimate)} {unit}"
    if ratio.num_seeds < 2:
        return f"{text}; one seed has no spread."
    if ratio.num_seeds < FEWEST_SEEDS:
        pairs = "" if math.isnan(ratio.smallest) else f" (pairs of seeds: {both_pairs(ratio)})"
        return f"{text}{pairs}; two seeds give no interval."
    if math.isnan(ratio.low):
        return (
            f"{text}; there is no interval, because for some draws of the seeds {comparison.baseline} was best at "
            "its first evaluation."
        )
    if not ratio.has_interval:
        return f"{text}; there is no interval, because the seeds do not differ in this."
    spread = f"95% bootstrap interval {bounds(ratio.low, ratio.high)}"
    if ratio.low == 0:
        spread += f", none: not within {comparison.limit:,.0f} {unit}"
    if ratio.low <= 1 <= ratio.high:
        return f"{text}, but this is within the spread over seeds ({spread})."
    if ratio.num_seeds < ENOUGH_SEEDS:
        return f"{text} ({spread}); with {ratio.num_seeds} seeds this interval is too narrow to rely on."
    return f"{text} ({spread})."


def times(ratio: float) -> str:
    """A ratio in words: 2.0 times fewer, 1.3 times more, about as many."""
    if round(max(ratio, 1 / ratio), 2) == 1:
        return "about as many"
    return f"{ratio:.2f} times fewer" if ratio >= 1 else f"{1 / ratio:.2f} times more"


def bounds(low: float, high: float) -> str:
    """An interval of ratios. "none" stands for seeds that did not reach the accuracy within the compared cost."""
    return f"{_bound(low)} to {_bound(high)}"


def both_pairs(ratio: Ratio) -> str:
    """The ratios of two pairs of seeds."""
    return f"{_bound(ratio.smallest)} and {_bound(ratio.largest)}"


def _bound(ratio: float) -> str:
    if math.isinf(ratio):
        return "from the start"
    return f"{ratio:.2f}" if ratio > 0 else "none"
