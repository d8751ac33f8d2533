"""What a run achieved, as text and tables. Pure."""

import math
from collections.abc import Mapping, Sequence
from types import MappingProxyType

from gvm_api.iteration import METRICS, EvaluationScore, IterationRecord, Metric
from gvm_api.wording import counted, percent
from gvm_cli.records.figures import (
    FORMATS,
    Table,
    duration,
    total_samples,
    total_tokens,
)
from gvm_cli.records.run import Read, Run, or_nan
from gvm_runs.display.before_and_after import BeforeAndAfter
from gvm_runs.display.traits import policy_traits
from gvm_runs.figures.derived import gradient_share, has_estimated_reward, has_moved_since_sampling, reward_curve
from gvm_runs.figures.evaluations import scores_of, since_code_change
from gvm_runs.figures.intervals import score_estimate
from gvm_runs.figures.sft import sft_summary
from gvm_runs.figures.summary import source_shares, unchanged_message
from gvm_runs.figures.unjudged import reward_caveat
from gvm_runs.figures.variance import PILOT_CAVEAT, variance_basis, variance_ratio, variance_verdict

Compared = Mapping[str, BeforeAndAfter]
"""By evaluation set."""
NONE: Compared = MappingProxyType({})

_TRAINING: dict[str, tuple[Read, str]] = {
    "response length": (lambda line: line.response_tokens_mean, "tokens"),
    "entropy": (lambda line: line.entropy, "nats per token"),
    "KL to old policy": (lambda line: line.kl if has_moved_since_sampling(line) else None, "nats per token"),
}
_MOST_EVALUATIONS = 24
"""Number of rows in the table of evaluations. If there are more evaluations, evenly spaced ones are shown."""


def headline(run: Run, compared: Compared = NONE) -> str:
    """What the iterations achieved, and then what `sft` had achieved before them."""
    sft = sft_summary(run.lines)
    remark = f" Supervised fine-tuning (SFT) came first, and is part of that time: {sft}." if sft else ""
    return _achievement(run, compared) + remark


def _achievement(run: Run, compared: Compared) -> str:
    """Without an update, a change of accuracy is noise, so we omit it."""
    if unchanged := unchanged_message(run.lines):
        return f"{unchanged[0].upper()}{unchanged[1:]}. The run took {_cost(run.lines[-1])}."
    cost = _cost(run.lines[-1])
    if not run.evaluation_sets:
        return f"{cost}. No score was measured; add spec.evaluation.datasets to the job."
    name = run.evaluation_sets[0]
    metric = run.metric
    scored, form = run.curve(name, metric), FORMATS[metric]
    (start, _, first), (line, _, last) = scored[0], scored[-1]
    if len(scored) == 1:
        return f"{form.name.capitalize()} on {name}: {form.value(first)}, measured once. {cost}."
    # An interrupted run continued after its last evaluation, and that cost did not contribute to the accuracy.
    beyond = "" if line is run.lines[-1] else f" The run was recorded up to {cost}."
    when = ""
    if start.iteration:
        when = f" after iteration {start.iteration:,}"
    elif start.sft is not None:
        when = " after SFT"
    change = f" That is {text}." if (text := _change(compared.get(name), metric)) else ""
    course = f"went from {form.value(first)}{when} to {form.value(last)}"
    return f"{form.name.capitalize()} on {name} {course} in {_cost(line)}.{change}{beyond}"


def _cost(line: IterationRecord) -> str:
    """Cost of the run up to and including this record."""
    seconds = or_nan(line.elapsed_seconds)
    text = f"{counted(line.iteration, 'iteration')}, {counted(total_samples(line), 'sample')}"
    return text if math.isnan(seconds) else f"{text} and {duration(seconds)}"


def tiles(run: Run, compared: Compared = NONE) -> list[tuple[str, str, str]]:
    """The most important figures, each with (name, value, remark)."""
    shown: list[tuple[str, str, str]] = []
    for name, metric in _measured_metrics(run, run.evaluation_sets[:2]):
        scored = run.curve(name, metric)
        before, *later = (FORMATS[metric].value(value) for _, _, value in scored)
        remark = _change(compared.get(name), metric) if later else "measured once"
        shown.append((f"{scored[-1][1].label(metric)}, {name}", " → ".join([before, *later[-1:]]), remark))
    if (with_gradient := gradient_share(run.trained)) is not None:
        shown.append(("prompts with a gradient", percent(with_gradient), "of all sampled prompts"))
    rewarded = [line for line in since_code_change(run.lines) if line.iteration > 0]
    about_reward = reward_caveat([*rewarded[:1], *rewarded[-1:]]) or (
        "estimate for the whole data set" if has_estimated_reward(rewarded) else "mean of the training samples"
    )
    courses = {"reward": (reward_curve(rewarded), about_reward)}
    for name, (read, remark) in _TRAINING.items():
        courses[name] = [value for value in map(read, run.trained) if value is not None], remark
    for name, (values, remark) in courses.items():
        if values:
            ends = [values[0], *values[1:][-1:]]
            shown.append((name, " → ".join(map(_format_number, ends)), remark))
    done = f"{len(run.trained):,} of {counted(run.job.spec.algorithm.max_iterations, 'iteration')}"
    return [*shown, ("wall time", duration(or_nan(run.lines[-1].elapsed_seconds)), done)]


def _measured_metrics(run: Run, names: Sequence[str]) -> list[tuple[str, Metric]]:
    """Each set with its metrics. The mean reward is left out if it only repeats the accuracy."""
    metrics = METRICS if run.is_graded else METRICS[:1]
    return [(name, metric) for name in names for metric in metrics if run.curve(name, metric)]


def _title(run: Run, name: str, metric: Metric) -> str:
    return f"{name}, {run.curve(name, metric)[-1][1].label(metric)}" if run.is_graded else name


def _format_number(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}" if abs(value) >= 0.1 else f"{value:.2g}"


def allocation_tiles(run: Run) -> list[tuple[str, str, str]]:
    """The variance ratio (name, value, remark) with its caveat, if the policy measures it."""
    lines = run.trained
    if not lines or "has_pilot" not in policy_traits(run.job.spec.allocation):
        return []

    realised, predicted = variance_ratio(lines, "realised"), variance_ratio(lines, "predicted")
    remarks = [] if realised is None else [f"{variance_verdict(realised)}, {variance_basis(lines)}"]
    if predicted is not None:
        remarks.append(f"predicted {predicted:.2f}")
    if realised is not None:
        remarks.append(PILOT_CAVEAT)
    return [("variance ratio", "not measured" if realised is None else f"{realised:.2f}", "; ".join(remarks))]


def accuracy_table(run: Run, compared: Compared = NONE) -> Table:
    """Header and a row for each evaluation set and metric: before, after, best."""
    start = min((line.iteration for line in run.evaluated), default=0)
    table: Table = [
        (
            "set",
            f"after iteration {start:,}" if start else "after SFT" if run.lines[0].sft else "before",
            "after",
            "change",
            "best",
            "at iteration",
            "prompts",
            "samples each",
        )
    ]
    for name, metric in _measured_metrics(run, run.evaluation_sets):
        scored, change = run.curve(name, metric), _change(compared.get(name), metric, with_verdict=False)
        (since, first, _), (_, last, _) = scored[0], scored[-1]
        best_line, _, best = max(reversed(scored), key=lambda point: point[2])
        table.append(
            (
                _title(run, name, metric),
                _result(first, metric) + ("" if since.iteration == start else f" after iteration {since.iteration:,}"),
                *((_result(last, metric), change) if len(scored) > 1 else ("–", "–")),
                FORMATS[metric].value(best),
                f"{best_line.iteration:,}",
                _count(last.num_prompts),
                _count(last.num_samples / last.num_prompts if last.num_rows and last.num_prompts else last.samples),
            )
        )
        for k, chance in (last.pass_at or {}).items() if metric == "accuracy" else ():
            before = (first.pass_at or {}).get(k)
            shares = ("–" if rate is None else f"{rate:.1%}" for rate in (before, chance if len(scored) > 1 else None))
            table.append((f"{name} pass@{k}", *shares, *[""] * 5))
    return table


def source_table(run: Run) -> Table:
    """Header and a row for each of `dataset.sources`: its shares of the whole run."""
    rows = [(name, *map(percent, shares)) for name, shares in source_shares(run.trained).items()]
    return [("source", "of the prompts", "of the samples"), *rows]


def evaluation_table(run: Run) -> Table:
    """Header and a row for each evaluation: the cost until then, and the results on each set."""
    measured = _measured_metrics(run, run.evaluation_sets)
    scores = {name: scores_of(run.lines, name) for name in run.evaluation_sets}
    header = ("iteration", "samples", "tokens generated", "wall time", *(_title(run, *column) for column in measured))
    chosen = run.evaluated
    if len(chosen) > _MOST_EVALUATIONS:
        last = len(chosen) - 1
        chosen = tuple(chosen[round(place * last / (_MOST_EVALUATIONS - 1))] for place in range(_MOST_EVALUATIONS))
    rows = [
        (
            f"{line.iteration:,}",
            f"{total_samples(line):,}",
            f"{total_tokens(line):,}",
            duration(or_nan(line.elapsed_seconds)),
            *(_result(scores[name].get(line.iteration), metric) for name, metric in measured),
        )
        for line in chosen
    ]
    return [header, *rows]


def _change(compared: BeforeAndAfter | None, metric: Metric, *, with_verdict: bool = True) -> str:
    """For example: +30.0 points (+18.0 to +41.0), an improvement, measured on 100 prompts."""
    if compared is None or (change := compared.change if metric == "accuracy" else compared.reward_change) is None:
        return ""
    form, estimate = FORMATS[metric], change.difference
    text = f"{form.difference(estimate.value)} ({form.interval(estimate.low, estimate.high, '+')})"
    return f"{text}, {change.verdict}" if with_verdict else text


def _result(score: EvaluationScore | None, metric: Metric) -> str:
    if score is None or (value := score.value(metric)) is None:
        return "–"
    form, estimate = FORMATS[metric], score_estimate(score, metric)
    return form.value(value) + (f" ({form.interval(estimate.low, estimate.high)})" if estimate else "")


def _count(value: float | None) -> str:
    return "–" if value is None else f"{value:,.0f}"
