"""What a run achieved, as text and tables. Pure."""

import math
from collections.abc import Mapping, Sequence
from types import MappingProxyType

from gvm_api.iteration import METRICS, EvaluationScore, IterationRecord, Metric
from gvm_api.wording import counted, percent
from gvm_cli.records import figures
from gvm_cli.records.run import Run, or_nan
from gvm_runs.display.before_and_after import BeforeAndAfter
from gvm_runs.display.summary import or_dash
from gvm_runs.figures.derived import has_estimated_reward, reward_curve
from gvm_runs.figures.evaluations import since_code_change
from gvm_runs.figures.intervals import score_estimate
from gvm_runs.figures.sft import sft_summary
from gvm_runs.figures.summary import source_shares, unchanged_message
from gvm_runs.figures.unjudged import reward_caveat
from gvm_runs.verdicts.relevant import with_current_reward

Compared = Mapping[str, BeforeAndAfter]
"""By evaluation set."""
NONE: Compared = MappingProxyType({})


def headline(run: Run, compared: Compared = NONE) -> str:
    """What the iterations achieved, and then what `sft` had achieved before them."""
    sft = sft_summary(run.lines)
    if not run.job.spec.algorithm.max_iterations:
        return f"Supervised fine-tuning (SFT) alone: {sft}."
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
    scored, form = run.curve(name, metric), figures.FORMATS[metric]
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
    text = f"{counted(line.iteration, 'iteration')}, {counted(figures.total_samples(line), 'sample')}"
    return text if math.isnan(seconds) else f"{text} and {figures.duration(seconds)}"


def tiles(run: Run, compared: Compared = NONE) -> list[tuple[str, str, str]]:
    """The most important figures, each with (name, value, remark)."""
    shown: list[tuple[str, str, str]] = []
    for name, metric in _measured_metrics(run, run.evaluation_sets[:2]):
        scored = run.curve(name, metric)
        before, *later = (figures.FORMATS[metric].value(value) for _, _, value in scored)
        remark = _change(compared.get(name), metric) if later else "measured once"
        shown.append((f"{scored[-1][1].label(metric)}, {name}", " → ".join([before, *later[-1:]]), remark))
    rewarded = with_current_reward([line for line in since_code_change(run.lines) if line.iteration > 0])
    about_reward = reward_caveat([*rewarded[:1], *rewarded[-1:]]) or (
        "estimate for the whole data set" if has_estimated_reward(rewarded) else "mean of the training samples"
    )
    if rewarded and len(rewarded) < len(run.trained):
        about_reward += f", from iteration {rewarded[0].iteration:,} on"
    lengths = [line.response_tokens_mean for line in run.trained if line.response_tokens_mean is not None]
    courses = (("reward", reward_curve(rewarded), ".3g", about_reward), ("response length", lengths, ",.0f", "tokens"))
    for name, values, form, remark in courses:
        if values:
            shown.append((name, " → ".join(format(value, form) for value in [values[0], *values[1:][-1:]]), remark))
    done = f"{len(run.trained):,} of {counted(run.job.spec.algorithm.max_iterations, 'iteration')}"
    done = done if run.job.spec.algorithm.max_iterations else "SFT alone"
    return [*shown, ("wall time", figures.duration(or_nan(run.lines[-1].elapsed_seconds)), done)]


def _measured_metrics(run: Run, names: Sequence[str]) -> list[tuple[str, Metric]]:
    """Each set with its metrics. The mean reward is left out if it only repeats the accuracy."""
    metrics = METRICS if run.is_graded else METRICS[:1]
    return [(name, metric) for name in names for metric in metrics if run.curve(name, metric)]


def accuracy_table(run: Run, compared: Compared = NONE) -> figures.Table:
    """Header and a row for each evaluation set and metric: before, after, best."""
    start = min((line.iteration for line in run.evaluated), default=0)
    begin = f"after iteration {start:,}" if start else "after SFT" if run.lines[0].sft else "before"
    table: figures.Table = [("set", begin, "after", "change", "best", "at iteration", "prompts", "samples each")]
    for name, metric in _measured_metrics(run, run.evaluation_sets):
        scored, change = run.curve(name, metric), _change(compared.get(name), metric, with_verdict=False)
        (since, first, _), (_, last, _) = scored[0], scored[-1]
        best_line, _, best = max(reversed(scored), key=lambda point: point[2])
        samples_each = last.num_samples / last.num_prompts if last.num_rows and last.num_prompts else last.samples
        table.append(
            (
                f"{name}, {last.label(metric)}" if run.is_graded else name,
                _result(first, metric) + ("" if since.iteration == start else f" after iteration {since.iteration:,}"),
                *((_result(last, metric), change) if len(scored) > 1 else ("–", "–")),
                figures.FORMATS[metric].value(best),
                f"{best_line.iteration:,}",
                or_dash(last.num_prompts, ",.0f"),
                or_dash(samples_each, ",.0f"),
            )
        )
        for k, chance in (last.pass_at or {}).items() if metric == "accuracy" else ():
            before = (first.pass_at or {}).get(k)
            shares = (or_dash(rate, ".1%") for rate in (before, chance if len(scored) > 1 else None))
            table.append((f"{name} pass@{k}", *shares, *[""] * 5))
    return table


def source_table(run: Run) -> figures.Table:
    """Header and a row for each of `dataset.sources`: its shares of the whole run."""
    rows = [(name, *map(percent, shares)) for name, shares in source_shares(run.trained).items()]
    return [("source", "of the prompts", "of the samples"), *rows]


def _change(compared: BeforeAndAfter | None, metric: Metric, *, with_verdict: bool = True) -> str:
    """For example: +30.0 points (+18.0 to +41.0), an improvement, measured on 100 prompts."""
    if compared is None or (change := compared.change if metric == "accuracy" else compared.reward_change) is None:
        return ""
    form, estimate = figures.FORMATS[metric], change.difference
    text = f"{form.difference(estimate.value)} ({form.interval(estimate.low, estimate.high, '+')})"
    return f"{text}, {change.verdict}" if with_verdict else text


def _result(score: EvaluationScore, metric: Metric) -> str:
    if (value := score.value(metric)) is None:
        return "–"
    form, estimate = figures.FORMATS[metric], score_estimate(score, metric)
    return form.value(value) + (f" ({form.interval(estimate.low, estimate.high)})" if estimate else "")
