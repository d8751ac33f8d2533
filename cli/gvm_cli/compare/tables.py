"""The comparison as tables and text. Pure."""

import math
from collections.abc import Mapping, Sequence

import numpy as np

from gvm_api.iteration import EvaluationScore, Metric
from gvm_cli.compare.comparison import Comparison, Result, curve_of
from gvm_cli.compare.costs import COSTS, CostName
from gvm_cli.compare.differences import sft_remark, token_excess, token_means
from gvm_cli.compare.groups import Group, runs_of
from gvm_cli.compare.seed_statistics import FEWEST_SEEDS, Interval
from gvm_cli.compare.verdicts import both_pairs, bounds, listed
from gvm_cli.records.figures import FORMATS, MetricFormat, Table, total_samples, total_tokens
from gvm_cli.records.run import Run
from gvm_runs.figures.score_limits import limits_in_run, score_limits
from gvm_runs.migrations import accounting_conflict

_NEAR = 0.9
"""Share of an evaluation's cost from which an interpolated accuracy is close to the measured one."""

METHOD = (
    (
        "equal cost",
        "Scores are interpolated linearly between evaluations. All runs are compared at the smallest total cost "
        "among them.",
    ),
    *((kind.name, kind.meaning) for kind in COSTS.values()),
    (
        "intervals",
        "Mean over seeds with a 95% Student-t interval (scipy.stats). Each seed is one observation, assumed to be "
        "independent and roughly normal. This includes the noise of the evaluations. The seeds' own values are shown "
        "instead if there are only two, or if the interval would have no width, or be wider than the scale.",
    ),
    (
        "difference",
        "Paired by seed if both groups have exactly the same seeds, otherwise Welch's interval. It counts as a "
        "difference only if the interval excludes 0. The intervals are not corrected for comparing several groups.",
    ),
    (
        "cost of the baseline's best",
        "The cost at which each mean curve first reaches the baseline's highest mean score. These curves average "
        "the cost and the score of the seeds at each evaluation. The ratio is resampled "
        "over seeds (percentile bootstrap). If seeds are paired, pairs stay together, and the smallest and largest "
        "ratio of a single pair, each with its own best, are given in brackets. With few seeds the bootstrap is too "
        "narrow. The best of noisy evaluations is hard to reach, which favours the baseline.",
    ),
)


def remarks(groups: Sequence[Group], token_tolerance: float) -> list[str]:
    """Remarks on how reliable the comparison is. Generated tokens get one if they differ by more than the tolerance."""
    few = [group.label for group in groups if len(group.runs) < FEWEST_SEEDS]
    notes = [f"Fewer than three seeds for {', '.join(few)}, so the effect of the seed is not known."] if few else []
    excess = token_excess(groups)
    if excess > token_tolerance:
        spent = ", ".join(f"{group.label} {mean:,.0f}" for group, mean in zip(groups, token_means(groups), strict=True))
        notes.append(
            f"Generated tokens differ by {excess:.0%} at the last shared iteration ({spent} on average). Results by "
            "tokens therefore compare different numbers of updates, and results by iterations different numbers of "
            "tokens."
        )
    notes += filter(None, [sft_remark(groups)])
    runs = runs_of(groups)
    notes += [f"The settings of {run.directory} changed {switch.text}." for run in runs for switch in run.switches]
    if conflict := accounting_conflict({run.directory: run.lines[-1] for run in runs}):
        notes.append(f"Priced tokens are not compared, because {conflict}.")
    baselines = {group.label: group.runs[0].job.spec.algorithm.baseline for group in groups}
    policies = {group.runs[0].job.spec.allocation.policy for group in groups}
    if len(set(baselines.values())) > 1 and len(policies) > 1:
        named = ", ".join(f"{label} {baseline}" for label, baseline in baselines.items())
        notes.append(f"The estimators differ too (spec.algorithm.baseline: {named}), so not all is due to allocation.")
    first, *others = dict.fromkeys(name for run in runs for name in run.evaluation_sets)
    if others:
        notes.append(f"Compared on {first} only, not on {', '.join(others)}.")
    return notes + [remark for run in runs if (remark := _incomplete_remark(run))]


def limit_remarks(groups: Sequence[Group], comparison: Comparison) -> list[str]:
    """The limits of each run's score at the compared cost, against the baseline's run with its seed, or its first."""
    baseline = next(group for group in groups if group.label == comparison.baseline)
    by_seed, notes = dict(zip(baseline.seeds, baseline.runs, strict=True)), []
    for group in groups:
        for run, seed in zip(group.runs, group.seeds, strict=True):
            iteration, score = _nearest_score(run, comparison)
            if group is baseline:
                limits = limits_in_run(run.lines, comparison.evaluation_set, iteration)
            else:
                other = by_seed.get(seed, baseline.runs[0])
                limits = score_limits(score, _nearest_score(other, comparison)[1], f"in {other.directory}")
            if limits:
                notes.append(f"In {run.directory} after iteration {iteration:,}, {'; '.join(limits)}.")
    return notes


def _nearest_score(run: Run, comparison: Comparison) -> tuple[int, EvaluationScore]:
    costs, _ = curve_of(run, comparison.cost.spent)
    line, score, _ = run.curve(comparison.evaluation_set)[abs(costs - comparison.limit).argmin()]
    return line.iteration, score


def coarse_remarks(groups: Sequence[Group], comparison: Comparison) -> list[str]:
    """A remark on each run whose accuracy is read off the line from its first evaluation to a much later second."""
    notes = []
    for run in runs_of(groups):
        costs = curve_of(run, comparison.cost.spent)[0][:2]
        if costs[0] < comparison.limit < _NEAR * costs[-1]:
            notes.append(
                f"{run.directory} was not evaluated between {costs[0]:,.0f} and {costs[-1]:,.0f} "
                f"{comparison.cost.unit}. A score rarely rises in a straight line, so its interpolated value may be "
                "far off; lower spec.evaluation.everyIterations."
            )
    return notes


def _incomplete_remark(run: Run) -> str:
    """A remark if the run is incomplete, otherwise empty."""
    place = f"iteration {run.lines[-1].iteration} of {run.job.spec.algorithm.max_iterations}"
    if run.is_whole or (run.status is not None and run.status.has_finished):
        return ""
    if run.status is None:
        return f"{run.directory} is recorded up to {place}; whether it is still running is unknown."
    if run.status.phase == "Failed":
        return f"{run.directory} failed at {place}, and no run is compared beyond its tokens."
    return f"{run.directory} has not finished ({run.status.phase}, {place})."


def result_table(comparison: Comparison) -> Table:
    """Header and one row per group."""
    base, unit, form = comparison.baseline, comparison.cost.unit, comparison.form
    is_graded = any(row.reward and row.accuracy and row.reward.mean != row.accuracy.mean for row in comparison.results)
    others = [metric for metric in FORMATS if metric != comparison.metric and is_graded]
    scores = [*(FORMATS[metric].name for metric in others), f"{form.name} at {comparison.limit:,.0f} {unit}"]
    savings = f"{unit} to {form.value(comparison.best)}", f"fewer {unit}"
    rows: Table = [("group", "policy", "seeds", *scores, f"difference from {base}", *savings)]
    for result in comparison.results:
        scores = [_mean(result, metric) for metric in (*others, comparison.metric)]
        savings = _format_cost_to_reach(comparison, result.cost_to_best), _ratio(result)
        difference = _difference(comparison, result)
        rows.append((result.label, result.policy, str(result.num_seeds), *scores, difference, *savings))
    return rows


def savings_table(comparisons: Mapping[CostName, Comparison | None]) -> Table:
    """Header and a row for each group but the baseline: how many times more the baseline spent, by each cost.

    Each cost has its own limit, and so the baseline's best accuracy within it differs. The header names it.
    """
    first = next((comparison for comparison in comparisons.values() if comparison is not None), None)
    if first is None:
        return []
    rows = [
        (result.label, *(_ratio(each.results[index]) if each else "unknown" for each in comparisons.values()))
        for index, result in enumerate(first.results)
        if result.label != first.baseline
    ]
    header = [
        COSTS[name].name + (f", to {comparison.form.value(comparison.best)}" if comparison else "")
        for name, comparison in comparisons.items()
    ]
    return [("saving in", *header), *rows] if rows else []


def caption(comparison: Comparison) -> str:
    """The text below the table."""
    unit, form = comparison.cost.unit, comparison.form
    return (
        f"{form.name.capitalize()} on {comparison.evaluation_set}. "
        "~ or “about” marks what is interpolated between two evaluations, not measured. "
        f"{unit.capitalize()} to a score and their ratio always are. ± and intervals: 95%, Student's t over seeds. "
        "Without one, brackets list the seeds' values. "
        f"{form.value(comparison.best)} is {comparison.baseline}'s best mean {comparison.metric} "
        f"within {comparison.limit:,.0f} {unit}. "
        f"Fewer {unit}: how many times "
        "as many the baseline needed, with a 95% bootstrap interval and, if seeds are paired, the smallest and "
        f"largest pair in brackets. None: not within {comparison.limit:,.0f} {unit}."
    )


def run_table(groups: Sequence[Group], comparison: Comparison) -> Table:
    """Header and one row per run."""
    equal, form = f"at equal {comparison.cost.unit}", comparison.form
    rows: Table = [("run", "group", "policy", "seed", equal, "at the end", "iterations", "samples", "tokens")]
    for group in groups:
        for run, seed in zip(group.runs, group.seeds, strict=True):
            costs, scores = curve_of(run, comparison.cost.spent, comparison.metric)
            at_limit = _mark(comparison.limit not in costs) + form.value(np.interp(comparison.limit, costs, scores))
            last, policy = run.lines[-1], run.job.spec.allocation.policy
            totals = (f"{total:,}" for total in (last.iteration, total_samples(last), total_tokens(last)))
            rows.append((str(run.directory), group.label, policy, str(seed), at_limit, form.value(scores[-1]), *totals))
    return rows


def _mark(is_between: bool) -> str:
    return "~" if is_between else ""


def _format_cost_to_reach(comparison: Comparison, cost: float) -> str:
    if math.isnan(cost):
        return f"not within {comparison.limit:,.0f}"
    return f"~{cost:,.0f}" if cost > 0 else "from the start"


def _mean(result: Result, metric: Metric) -> str:
    form, interval = FORMATS[metric], result.accuracy if metric == "accuracy" else result.reward
    if interval is None:
        return "–"
    spread = _values(interval, form) if math.isnan(interval.half) else f" ± {form.number(interval.half)}"
    return _mark(result.is_interpolated) + form.value(interval.mean) + spread


def _difference(comparison: Comparison, result: Result) -> str:
    if (interval := result.difference) is None:
        return "baseline"
    form, mean, half = comparison.form, interval.mean, interval.half
    spread = _values(interval, form, "+") if math.isnan(half) else f" ({form.interval(mean - half, mean + half, '+')})"
    return ("about " if comparison.is_difference_interpolated(result) else "") + form.difference(mean) + spread


def _values(interval: Interval, form: MetricFormat, sign: str = "") -> str:
    return f" [{listed(interval, form, sign)}]" if len(interval.values) > 1 else ""


def _ratio(result: Result) -> str:
    if result.ratio is None or math.isnan(result.ratio.estimate):
        return "–"
    ratio = result.ratio
    if math.isinf(ratio.estimate):
        return "from the start"
    text = f"{ratio.estimate:.2f}x" if ratio.estimate > 0 else "none"
    text += ", a loss" if 0 < round(ratio.estimate, 2) < 1 else ""
    if not ratio.has_interval:
        has_two_pairs = ratio.num_seeds == 2 and ratio.largest > 0
        return f"{text} [{both_pairs(ratio)}]" if has_two_pairs else text
    text += f" ({bounds(ratio.low, ratio.high)})"
    return text if math.isnan(ratio.smallest) else f"{text} [{bounds(ratio.smallest, ratio.largest)}]"
