"""What a run cost and what went wrong: samples, tokens, time, idle time, failures. Pure."""

import math
from collections.abc import Sequence

from gvm_api.iteration import IterationRecord
from gvm_api.wording import counted, percent
from gvm_cli.records import figures
from gvm_cli.records.figures import Table
from gvm_cli.records.run import Read, Run, or_nan
from gvm_runs.figures.spending import PARTS, cost_shares, spending

_IDLE: dict[str, Read] = {"rollout": lambda line: line.idle_rollout, "learner": lambda line: line.idle_learner}
_RETRIES: dict[str, Read] = {
    "rollout": lambda line: line.num_retries_rollout,
    "allocator": lambda line: line.num_retries_allocator,
}


def cost_table(run: Run) -> Table:
    """Rows (name, value, remark) with samples, time and machines."""
    lines, last = run.trained, run.lines[-1]
    if not lines:
        return []
    return [
        ("iterations", f"{len(lines):,}", f"of {run.job.spec.algorithm.max_iterations:,}"),
        ("optimiser steps", "not recorded" if last.step is None else f"{last.step:,}", ""),
        ("samples", f"{figures.total_samples(last):,}", "without evaluations"),
        ("tokens generated", f"{figures.total_tokens(last):,}", "likewise"),
        *_priced_cost(last),
        ("wall time", figures.duration(or_nan(last.elapsed_seconds)), "including repeated iterations"),
        *(row for role in _IDLE for row in _machines(run, role)),
    ]


def _priced_cost(line: IterationRecord) -> Table:
    if (spent := spending(line)) is None:
        return []
    shares = ", ".join(f"{percent(fraction)} {PARTS[part]}" for part, fraction in cost_shares(spent).items())
    return [("cost in generated tokens", f"{spent.total:,.0f}", shares)]


def problem_table(run: Run) -> Table:
    """Rows (name, count, remark) of failures, including zeros."""
    lines, last = run.trained, run.lines[-1]
    num_samples = figures.total_samples(last)
    rows: Table = [
        (
            "verifier timeouts",
            figures.share(figures.total(lines, lambda line: line.num_timeouts), num_samples),
            "samples that could not be judged, and so have no reward to train on",
        ),
        ("verifier errors", figures.share(figures.total(lines, lambda line: line.num_errors), num_samples), "likewise"),
    ]
    worst: dict[str, float] = {}
    for line in run.lines:
        worst |= {name: max(worst.get(name, 0.0), score.unjudged_fraction) for name, score in line.scores.items()}
    for name, fraction in worst.items():
        if fraction:
            remark = "of an evaluation at most; they count as wrong, so its score may be too low"
            rows.append((f"not judged in {name}", percent(fraction), remark))
    for target, read in _RETRIES.items():
        is_recorded = lines and all(read(line) is not None for line in lines)  # or the sum would be too small
        rows.append(
            (
                f"requests repeated, {target}",
                f"{figures.total(lines, read):,.0f}" if is_recorded else "not recorded",
                "",
            )
        )
    dropped = max((line.num_prompts_dropped or 0 for line in lines), default=0)
    limit = run.job.spec.dataset.max_prompt_tokens
    rows.append(("prompts dropped", f"{dropped:,.0f}", f"longer than dataset.maxPromptTokens of {limit:,}"))
    if any(line.num_tool_errors is not None for line in lines):
        calls = figures.share(
            figures.total(lines, lambda line: line.num_tool_errors),
            figures.total(lines, lambda line: line.num_tool_calls),
        )
        messages = (line.tool_error_message for line in reversed(lines) if line.tool_error_message)
        rows.append(("tool calls that raised", calls, next(messages, "")))
    if last.mirror is not None:
        newest = "no checkpoint" if last.mirror.iteration is None else f"iteration {last.mirror.iteration:,}"
        rows.append(("mirrored", newest, last.mirror.message or "when the last iteration was recorded"))
    rows.append(("learner restarts", "not recorded" if run.status is None else f"{run.status.restarts:,}", ""))
    rows.append(("records unreadable", f"{run.num_unreadable:,}", "incomplete lines and plans, ignored here"))
    return rows


def _time_share(lines: Sequence[IterationRecord], read: Read) -> float:
    recorded = [(or_nan(read(line)), or_nan(line.stage_seconds("total"))) for line in lines]
    recorded = [(idle, seconds) for idle, seconds in recorded if not math.isnan(idle + seconds)]
    seconds = sum(seconds for _, seconds in recorded)
    return sum(idle * seconds for idle, seconds in recorded) / seconds if seconds else math.nan


def _machines(run: Run, role: str) -> Table:
    spec, idle = run.job.spec, _time_share(run.trained, _IDLE[role])
    pods = spec.rollout if role == "rollout" else spec.learner
    is_shared = role == "rollout" and spec.rollout.colocate  # such GPUs count as the learner's
    gpus = 0 if is_shared else pods.replicas * pods.resources.num_gpus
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
