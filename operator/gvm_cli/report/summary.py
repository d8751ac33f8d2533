"""What a run achieved, as text and tables. Pure."""

import math
from collections.abc import Sequence

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.summary import (
    VARIANCE_CAVEAT,
    counted,
    percent,
    source_shares,
    unchanged_message,
    variance_basis,
    variance_ratio,
)
from gvm_cli.records.figures import (
    READ_AGAINST,
    Table,
    compact,
    duration,
    has_pilot,
    is_estimated_low,
    is_uniform,
    share,
    skips_prompts,
    standard_error,
    total,
    total_samples,
    total_tokens,
)
from gvm_cli.records.run import Run, or_nan
from gvm_cli.report import spending

_MOST_EVALUATIONS = 24
"""Number of rows in the table of evaluations. If there are more evaluations, evenly spaced ones are shown."""


def headline(run: Run) -> str:
    """What the run achieved. Without an update, a change of accuracy is chance, and so it is not told."""
    if unchanged := unchanged_message(run.lines):
        return f"{unchanged[0].upper()}{unchanged[1:]}. The run took {_cost(run.lines[-1])}."
    cost = _cost(run.lines[-1])
    if not run.evaluation_sets:
        return f"{cost}. Accuracy was not measured; add spec.evaluation.datasets to the job."
    name = run.evaluation_sets[0]
    scored = run.curve(name)
    (start, _, first), (line, _, last) = scored[0], scored[-1]
    if len(scored) == 1:
        return f"Accuracy on {name}: {first:.1%}, measured once. {cost}."
    # An interrupted run continued after its last evaluation, and that cost did not contribute to the accuracy.
    beyond = "" if line is run.lines[-1] else f" The run was recorded up to {cost}."
    when = f" after iteration {start.iteration:,}" if start.iteration else ""
    return f"Accuracy on {name} went from {first:.1%}{when} to {last:.1%} in {_cost(line)}.{beyond}"


def _cost(line: IterationRecord) -> str:
    """Cost of the run up to and including this record."""
    seconds = or_nan(line.elapsed_seconds)
    text = f"{counted(line.iteration, 'iteration')}, {counted(total_samples(line), 'sample')}"
    return text if math.isnan(seconds) else f"{text} and {duration(seconds)}"


def tiles(run: Run) -> list[tuple[str, str, str]]:
    """The most important figures, each with (name, value, remark)."""
    last, lines = run.lines[-1], run.trained
    shown: list[tuple[str, str, str]] = []
    for name in run.evaluation_sets[:2]:
        scored = run.curve(name)
        (_, first, before), (_, latest, after) = scored[0], scored[-1]
        if len(scored) == 1:
            shown.append((f"accuracy, {name}", f"{before:.1%}", "measured once"))
        else:
            shown.append((f"accuracy, {name}", f"{before:.1%} → {after:.1%}", _change(first, latest)))
    if lines:
        shown += [*spending.tiles(run), *_spent(last, lines), _variance_tile(run)]
    wall = duration(or_nan(last.elapsed_seconds))
    shown.append(
        ("wall time", wall, f"{len(lines):,} of {counted(run.job.spec.algorithm.max_iterations, 'iteration')}")
    )
    return shown


def _spent(last: IterationRecord, lines: Sequence[IterationRecord]) -> list[tuple[str, str, str]]:
    """Samples and tokens, with the pilot's share if there was a pilot."""
    num_samples, num_tokens = total_samples(last), total_tokens(last)
    if has_pilot(lines):
        pilot, tokens = (
            total(lines, lambda line: line.num_samples_pilot),
            total(lines, lambda line: line.tokens_generated_pilot),
        )
        remarks = f"of these pilot {share(pilot, num_samples)}", f"pilot {share(tokens, num_tokens)}"
    else:
        sampled = _sampled_share(lines)
        remarks = (
            f"{sampled:.0%} of the considered prompts sampled" if sampled < 1 else "",
            f"{num_tokens / num_samples:.0f} per sample" if num_samples else "",
        )
    return [("samples", f"{num_samples:,}", remarks[0]), ("tokens generated", compact(num_tokens), remarks[1])]


def _sampled_share(lines: Sequence[IterationRecord]) -> float:
    """Share of the considered prompts that got a sample. 1 if that was not recorded."""
    considered = total(lines, lambda line: line.num_prompts)
    return total(lines, lambda line: line.num_sampled) / considered if skips_prompts(lines) else 1.0


def _variance_tile(run: Run) -> tuple[str, str, str]:
    lines = run.trained
    realised, predicted = variance_ratio(lines, "realised"), variance_ratio(lines, "predicted")
    foretold = [] if predicted is None else [f"predicted {predicted:.2f}"]
    if realised is None:
        return "variance ratio", "not measured", "".join(foretold)
    remarks = [f"{variance_basis(lines)}, relative to equal sample sizes", *foretold]
    if is_uniform(run):
        remarks.append("this run samples uniformly")
    elif skips_prompts(lines):
        remarks.append(VARIANCE_CAVEAT)
    return (
        "variance ratio",
        f"{realised:.2f}",
        "; ".join([*remarks, *([READ_AGAINST] if is_estimated_low(run) else [])]),
    )


def accuracy_table(run: Run) -> Table:
    """Header and a row for each evaluation set: before, after, best. ± is one standard error over prompts."""
    start = min((line.iteration for line in run.evaluated), default=0)
    table: Table = [
        (
            "set",
            f"after iteration {start:,}" if start else "before",
            "after",
            "change",
            "best",
            "at iteration",
            "prompts",
            "samples each",
        )
    ]
    for name in run.evaluation_sets:
        scored = run.curve(name)
        (_, first, _), (_, last, _) = scored[0], scored[-1]
        best_line, _, best = max(scored, key=lambda each: each[2])
        table.append(
            (
                name,
                _accuracy(first),
                *((_accuracy(last), _change(first, last)) if len(scored) > 1 else ("–", "–")),
                f"{best:.1%}",
                f"{best_line.iteration:,}",
                _count(last.num_prompts),
                _count(last.samples),
            )
        )
        for k, chance in (last.pass_at or {}).items():
            before = (first.pass_at or {}).get(k)
            shares = ("–" if each is None else f"{each:.1%}" for each in (before, chance if len(scored) > 1 else None))
            table.append((f"{name} pass@{k}", *shares, *[""] * 5))
    return table


def source_table(run: Run) -> Table:
    """Header and a row for each of `dataset.sources`: its shares of the whole run."""
    rows = [(name, *map(percent, shares)) for name, shares in source_shares(run.trained).items()]
    return [("source", "of the prompts", "of the samples"), *rows]


def evaluation_table(run: Run) -> Table:
    """Header and a row for each evaluation: the cost until then, and the accuracy on each set."""
    header = ("iteration", "samples", "tokens generated", "wall time", *run.evaluation_sets)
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
            *(_accuracy(line.scores.get(name)) for name in run.evaluation_sets),
        )
        for line in chosen
    ]
    return [header, *rows]


def _change(first: EvaluationScore, last: EvaluationScore) -> str:
    """Difference between two evaluations in points. ± is one standard error, assuming independent samples."""
    error = math.hypot(standard_error(first), standard_error(last))
    points = f"{100 * (or_nan(last.accuracy) - or_nan(first.accuracy)):+.1f}"
    return f"{points} points" if math.isnan(error) else f"{points} ± {100 * error:.1f} points"


def _accuracy(score: EvaluationScore | None) -> str:
    if score is None or score.accuracy is None:
        return "–"
    error = standard_error(score)
    return f"{score.accuracy:.1%}" + ("" if math.isnan(error) else f" ± {100 * error:.1f}")


def _count(value: float | None) -> str:
    return "–" if value is None else f"{value:,.0f}"
