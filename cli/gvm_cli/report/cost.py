"""What a run cost and what went wrong: samples, tokens, time, idle time, failures. Pure."""

import math
from collections.abc import Sequence

from gvm_api.iteration import EvaluationScore, IterationRecord, VarianceKind
from gvm_api.wording import counted, finite, percent
from gvm_cli.records.figures import (
    Table,
    duration,
    has_pilot,
    share,
    total,
    total_samples,
    total_tokens,
)
from gvm_cli.records.run import Read, Run, or_nan
from gvm_runs.display.traits import policy_traits
from gvm_runs.figures.derived import accept_rate_repeats_reward
from gvm_runs.figures.evaluations import code_change, since_code_change
from gvm_runs.figures.stages import STAGES, other_seconds, stage_name
from gvm_runs.figures.variance import variance_basis, variance_ratio

_IDLE: dict[str, Read] = {"rollout": lambda line: line.idle_rollout, "learner": lambda line: line.idle_learner}
_RETRIES: dict[str, Read] = {
    "rollout": lambda line: line.num_retries_rollout,
    "allocator": lambda line: line.num_retries_allocator,
}
_STAGES: dict[str, tuple[Read, Read]] = {
    "samples": (lambda line: line.num_samples_pilot, lambda line: line.num_samples_main),
    "prompt tokens": (lambda line: line.tokens_prompt_pilot, lambda line: line.tokens_prompt_main),
    "tokens generated": (lambda line: line.tokens_generated_pilot, lambda line: line.tokens_generated_main),
}
"""Names of the rows in the sampling table, for the pilot and the main stage."""


def sampling_table(run: Run) -> Table:
    """Header and rows of samples and tokens: training, by stage if there were two, and evaluation."""
    lines = run.trained
    if not lines:
        return []
    scores = [score for line in run.evaluated for score in line.scores.values()]
    evaluated = [_evaluation_cost(score) for score in scores]
    names = ("pilot", "main") if has_pilot(lines) else ()
    rows: Table = [("", *names, "training", "evaluation")]
    in_all = total_samples(lines[-1]), _sum_if_recorded(lines, lambda line: line.tokens_prompt), total_tokens(lines[-1])
    for place, (name, reads) in enumerate(_STAGES.items()):
        stages = [_sum_if_recorded(lines, read) for read in reads]
        # If recorded, each prompt counts once per stage, because its samples share the prefill.
        whole = sum(stages) if name == "prompt tokens" and not math.isnan(sum(stages)) else in_all[place]
        cells = (*(stages if names else ()), whole, sum(cost[place] for cost in evaluated))
        rows.append((name, *("–" if math.isnan(cell) else f"{cell:,.0f}" for cell in cells)))
    return rows


def cost_table(run: Run) -> Table:
    """Rows (name, value, remark) with time, machines and the result of sampling."""
    lines, last = run.trained, run.lines[-1]
    if not lines:
        return []
    is_measured = "has_pilot" in policy_traits(run.job.spec.allocation)
    return [
        ("iterations", f"{len(lines):,}", f"of {run.job.spec.algorithm.max_iterations:,}"),
        ("optimiser steps", "not recorded" if last.step is None else f"{last.step:,}", ""),
        ("wall time", duration(or_nan(last.elapsed_seconds)), "including repeated iterations"),
        *(row for role in _IDLE for row in _machines(run, role)),
        *_accept_rate(run),
        *(_variance(lines, kind) for kind in ("predicted", "realised") if is_measured),
    ]


def _accept_rate(run: Run) -> Table:
    """No row if it would only repeat the reward."""
    judged = [line for line in since_code_change(run.lines) if line.accept_rate is not None]
    if run.lines[-1].has_only_rewards or all(map(accept_rate_repeats_reward, judged)):
        return []
    span = "first with the reward's current code" if code_change(run.lines) else "first"
    return [("accept rate", f"{judged[0].accept_rate:.1%} to {judged[-1].accept_rate:.1%}", f"{span}, last iteration")]


def problem_table(run: Run) -> Table:
    """Rows (name, count, remark) of failures, including zeros."""
    lines, last = run.trained, run.lines[-1]
    num_samples = total_samples(last)
    rows: Table = [
        (
            "verifier timeouts",
            share(total(lines, lambda line: line.num_timeouts), num_samples),
            "samples that could not be judged, and so have no reward to train on",
        ),
        ("verifier errors", share(total(lines, lambda line: line.num_errors), num_samples), "likewise"),
    ]
    worst: dict[str, float] = {}
    for name, score in ((name, score) for line in run.lines for name, score in line.scores.items()):
        worst[name] = max(worst.get(name, 0.0), score.unjudged_fraction)
    for name, fraction in worst.items():
        if fraction:
            remark = "of an evaluation at most; they count as wrong, so its score may be too low"
            rows.append((f"not judged in {name}", percent(fraction), remark))
    for target, read in _RETRIES.items():
        count = _sum_if_recorded(lines, read)
        rows.append((f"requests repeated, {target}", "not recorded" if math.isnan(count) else f"{count:,.0f}", ""))
    dropped = max((line.num_prompts_dropped or 0 for line in lines), default=0)
    limit = run.job.spec.dataset.max_prompt_tokens
    rows.append(("prompts dropped", f"{dropped:,.0f}", f"longer than dataset.maxPromptTokens of {limit:,}"))
    if any(line.num_tool_errors is not None for line in lines):
        calls = share(total(lines, lambda line: line.num_tool_errors), total(lines, lambda line: line.num_tool_calls))
        messages = (line.tool_error_message for line in reversed(lines) if line.tool_error_message)
        rows.append(("tool calls that raised", calls, next(messages, "")))
    if last.mirror is not None:
        newest = "no checkpoint" if last.mirror.iteration is None else f"iteration {last.mirror.iteration:,}"
        rows.append(("mirrored", newest, last.mirror.message or "when the last iteration was recorded"))
    rows.append(("learner restarts", "not recorded" if run.status is None else f"{run.status.restarts:,}", ""))
    rows.append(("records unreadable", f"{run.num_unreadable:,}", "incomplete lines and plans, ignored here"))
    return rows


def idle_share(lines: Sequence[IterationRecord], role: str) -> float:
    """Share of the iterations' time in which a role was idle. NaN if not recorded."""
    return _time_share(lines, _IDLE[role])


def _time_share(lines: Sequence[IterationRecord], read: Read) -> float:
    recorded = [(or_nan(read(line)), or_nan(line.stage_seconds("total"))) for line in lines]
    recorded = [(idle, seconds) for idle, seconds in recorded if not math.isnan(idle + seconds)]
    seconds = sum(seconds for _, seconds in recorded)
    return sum(idle * seconds for idle, seconds in recorded) / seconds if seconds else math.nan


def stage_table(run: Run) -> Table:
    """Header and a row for each stage of the loop: seconds and share of the iterations' time."""
    lines = [line for line in run.trained if finite(line.stage_seconds("total"))]
    in_all = total(lines, lambda line: line.stage_seconds("total"))
    by_stage = {stage: sum(line.stage_seconds(stage) or 0.0 for line in lines) for stage in STAGES}
    by_stage["other"] = total(lines, other_seconds)
    rows = [(stage_name(name), duration(spent), f"{spent / in_all:.1%}") for name, spent in by_stage.items() if spent]
    return [("stage", "time", "share"), *rows] if rows else []


def num_gpus(run: Run, role: str) -> int:
    """GPUs that the job requests, for all pods of a role together. Shared GPUs count as the learner's."""
    if role == "rollout" and run.job.spec.rollout.colocate:
        return 0
    spec = run.job.spec.rollout if role == "rollout" else run.job.spec.learner
    return spec.replicas * spec.resources.num_gpus


def _machines(run: Run, role: str) -> Table:
    gpus, idle = num_gpus(run, role), idle_share(run.trained, role)
    rows: Table = []
    if gpus:
        hours = gpus * or_nan(run.lines[-1].elapsed_seconds) / 3600
        shown = "not measured" if math.isnan(hours) else "less than 0.01" if hours < 0.005 else f"{hours:,.2f}"
        rows.append((f"GPU-hours, {role}", shown, f"{counted(gpus, 'GPU')} during the whole run"))
    if not math.isnan(idle):
        rows.append((f"idle, {role}", f"{idle:.0%}", "of the iterations' time"))
    if role == "rollout" and not math.isnan(unused := _time_share(run.trained, lambda line: line.unused_rollout)):
        rows.append(("unused, rollout", f"{unused:.0%}", "including weight syncs and stragglers"))
    return rows


def _variance(lines: Sequence[IterationRecord], which: VarianceKind) -> tuple[str, str, str]:
    name, ratio = f"variance ratio, {which}", variance_ratio(lines, which)
    return (name, "not measured", "") if ratio is None else (name, f"{ratio:.2f}", variance_basis(lines))


def _evaluation_cost(score: EvaluationScore) -> tuple[float, float, float]:
    """Samples, prompt tokens and generated tokens of one evaluation. NaN if not recorded."""
    num_samples = score.num_samples or math.nan
    generated = or_nan(score.tokens_generated)
    if math.isnan(generated):  # the mean was taken over all samples, so this is exact
        generated = num_samples * or_nan(score.response_tokens_mean)
    return num_samples, or_nan(score.tokens_prompt), generated


def _sum_if_recorded(lines: Sequence[IterationRecord], read: Read) -> float:
    """NaN if any record lacks the value, as in earlier versions, because the sum would be too small."""
    return total(lines, read) if lines and all(read(line) is not None for line in lines) else math.nan
