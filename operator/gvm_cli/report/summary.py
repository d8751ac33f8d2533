"""What a run achieved, as text and tables. Pure."""

import math
from collections.abc import Mapping, Sequence
from types import MappingProxyType

from gvm_api.figures.before_and_after import BeforeAndAfter
from gvm_api.figures.intervals import score_estimate
from gvm_api.figures.summary import (
    VARIANCE_CAVEAT,
    counted,
    percent,
    source_shares,
    unchanged_message,
    variance_basis,
    variance_ratio,
    variance_verdict,
)
from gvm_api.iteration import EvaluationScore, IterationRecord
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
    total,
    total_samples,
    total_tokens,
)
from gvm_cli.records.run import Read, Run, or_nan
from gvm_cli.report import spending

Compared = Mapping[str, BeforeAndAfter]
"""By evaluation set."""
NONE: Compared = MappingProxyType({})

_TRAINING: dict[str, tuple[Read, str]] = {
    "reward": (lambda line: line.reward_mean, "mean of the training samples"),
    "response length": (lambda line: line.response_tokens_mean, "tokens"),
    "entropy": (lambda line: line.entropy, "nats per token"),
    "KL": (lambda line: line.kl, "how far an iteration moved the model"),
}
_MOST_EVALUATIONS = 24
"""Number of rows in the table of evaluations. If there are more evaluations, evenly spaced ones are shown."""


def headline(run: Run, compared: Compared = NONE) -> str:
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
    change = f" That is {_change(compared[name])}." if name in compared else ""
    return f"Accuracy on {name} went from {first:.1%}{when} to {last:.1%} in {_cost(line)}.{change}{beyond}"


def _cost(line: IterationRecord) -> str:
    """Cost of the run up to and including this record."""
    seconds = or_nan(line.elapsed_seconds)
    text = f"{counted(line.iteration, 'iteration')}, {counted(total_samples(line), 'sample')}"
    return text if math.isnan(seconds) else f"{text} and {duration(seconds)}"


def tiles(run: Run, compared: Compared = NONE) -> list[tuple[str, str, str]]:
    """The most important figures, each with (name, value, remark)."""
    shown: list[tuple[str, str, str]] = []
    for name in run.evaluation_sets[:2]:
        before, *later = (accuracy for _, _, accuracy in run.curve(name))
        value = f"{before:.1%} → {later[-1]:.1%}" if later else f"{before:.1%}"
        shown.append((f"accuracy, {name}", value, _change(compared.get(name)) if later else "measured once"))
    for name, (read, remark) in _TRAINING.items():
        if values := [_short(own) for line in run.trained if (own := read(line)) is not None]:
            shown.append((name, f"{values[0]} → {values[-1]}" if len(values) > 1 else values[0], remark))
    done = f"{len(run.trained):,} of {counted(run.job.spec.algorithm.max_iterations, 'iteration')}"
    return [*shown, ("wall time", duration(or_nan(run.lines[-1].elapsed_seconds)), done)]


def _short(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}" if abs(value) >= 0.1 else f"{value:.2g}"


def allocation_tiles(run: Run) -> list[tuple[str, str, str]]:
    """The same for what was sampled, and with which effect."""
    return [*_spent(run.lines[-1], run.trained), *spending.tiles(run), _variance_tile(run)] if run.trained else []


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
    remarks = [f"{variance_verdict(realised)}, {variance_basis(lines)}", *foretold]
    if is_uniform(run):
        remarks.append("this run samples uniformly")
    elif skips_prompts(lines):
        remarks.append(VARIANCE_CAVEAT)
    return (
        "variance ratio",
        f"{realised:.2f}",
        "; ".join([*remarks, *([READ_AGAINST] if is_estimated_low(run) else [])]),
    )


def accuracy_table(run: Run, compared: Compared = NONE) -> Table:
    """Header and a row for each evaluation set: before, after, best."""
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
                *((_accuracy(last), _change(compared.get(name)).partition(", ")[0]) if len(scored) > 1 else ("–", "–")),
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


def _change(found: BeforeAndAfter | None) -> str:
    """For example: +30.0 points (+18.0 to +41.0), an improvement, measured on 100 prompts."""
    if found is None:
        return ""
    change, verdict = found.change.difference, found.change.verdict
    return f"{100 * change.value:+.1f} points ({100 * change.low:+.1f} to {100 * change.high:+.1f}), {verdict}"


def _accuracy(score: EvaluationScore | None) -> str:
    if score is None or score.accuracy is None:
        return "–"
    estimate = score_estimate(score)
    return f"{score.accuracy:.1%}" + (f" ({100 * estimate.low:.1f} to {100 * estimate.high:.1f})" if estimate else "")


def _count(value: float | None) -> str:
    return "–" if value is None else f"{value:,.0f}"
