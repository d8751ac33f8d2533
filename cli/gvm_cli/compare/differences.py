"""Differences in what runs recorded: inputs, learning rates, optimiser steps, evaluations, tokens. Pure."""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from gvm_api.errors import SpecProblem
from gvm_api.iteration import IterationRecord
from gvm_api.spec.job import POLICY_PATH
from gvm_api.wording import counted
from gvm_cli.compare import settings
from gvm_cli.compare.groups import Group, runs_of
from gvm_cli.records.figures import total_tokens
from gvm_cli.records.run import Run, or_nan
from gvm_runs.figures.sft import sft_progress

_STEP_TOLERANCE = 0.05
"""Share of the larger number of steps. Mini-batches without a gradient are skipped, which depends on allocation and
chance."""


class _Input(NamedTuple):
    field: str
    named: object
    """Equal in runs whose jobs ask for the same content."""
    difference: str
    fix: str = "repeat one run with the other's files"


def input_differences(runs: Sequence[Run]) -> Iterator[SpecProblem]:
    """Inputs that two jobs name alike, but whose content differed, as after replacing a file between the runs."""
    first: dict[_Input, tuple[object, Run]] = {}
    for run in runs:
        for source, content in _inputs(run):
            expected, first_run = first.setdefault(source, (content, run))
            if content != expected:
                reason = f"{source.difference} in {run.directory} than in {first_run.directory}"
                yield SpecProblem(source.field, reason, source.fix)


def _inputs(run: Run) -> Iterator[tuple[_Input, object]]:
    """What a run has recorded by content, with its fingerprint."""
    for name, score in run.evaluated[-1].scores.items() if run.evaluated else ():
        rows, _, sampling = (score.fingerprint or "").partition("-")
        fix = "measure their models on the same rows with gvm eval"
        yield _Input("spec.evaluation.datasets", sampling, f"{name} has other rows", fix), rows
    if (inputs := run.inputs) is None:
        return
    spec = run.job.spec
    initial_models = inputs.models | {POLICY_PATH: inputs.initial_model}
    for field, named in spec.models.items():
        if model := initial_models.get(field):
            yield _Input(field, named.revision, f"{named.path!r} had other weights"), (model.weights, model.adapter)
    data = (settings.identity(settings.part(run, settings.PROMPTS)), spec.algorithm.trains_on_reward)
    yield _Input("spec.dataset.path", data, f"{spec.dataset.paths!r} had other prompts"), inputs.training
    if spec.sft is not None:
        yield _Input("spec.sft", (data, spec.sft.dataset, spec.sft.columns), "had other examples"), inputs.sft
    for column, checksum in inputs.columns.items():
        yield _Input("spec.dataset.path", data, f"the column {column!r} had other values"), checksum
    if inputs.code:
        environment = spec.environment and (spec.environment.tools, spec.environment.class_, spec.environment.agent)
        functions = (tuple(part.function for part in spec.reward.resolved_parts), environment)
        yield _Input("spec.reward", functions, "the reward or the environment had other code"), inputs.code


def step_differences(runs: Sequence[Run], last: int | None) -> Iterator[SpecProblem]:
    """Runs with more optimiser steps than configured, and different numbers of steps at the last common iteration."""
    if last is None:
        return
    steps = [(taken, run) for run in runs if (taken := _line(run, last).step) is not None]
    if not (recorded := sorted(steps, key=lambda pair: pair[0])):
        return
    field, has_too_many = f"optimiser steps at iteration {last}", False
    for taken, run in recorded:
        if taken > (asked := last * run.job.spec.algorithm.updates_per_iteration):
            has_too_many = True
            fix = "more updates are not a better allocation; repeat the run with its job.yaml unchanged"
            yield SpecProblem(field, f"{taken:,.0f} in {run.directory}, whose job asks for {asked:,}", fix)
    (fewest, fewest_run), (most, most_run) = recorded[0], recorded[-1]
    if not has_too_many and most - fewest > _STEP_TOLERANCE * most:
        yield SpecProblem(
            field,
            f"{fewest:,.0f} in {fewest_run.directory} but {most:,.0f} in {most_run.directory}, "
            f"more than {_STEP_TOLERANCE:.0%} apart",
            "too many updates had no gradient and were skipped; repeat both runs with a larger "
            "algorithm.promptsPerIteration or fewer updatesPerIteration",
        )


def token_differences(groups: Sequence[Group], tolerance: float) -> Iterator[SpecProblem]:
    """The group that used most tokens compared with the one that used fewest, independent of their order."""
    last = last_shared(runs_of(groups))
    means = token_means(groups)
    fewest, most = (choose(range(len(groups)), key=means.__getitem__) for choose in (min, max))
    excess = means[most] / means[fewest] - 1 if means[fewest] > 0 else 0.0
    if excess > tolerance:
        directories = [", ".join(str(run.directory) for run in group.runs) for group in groups]
        spent = [f"{means[i]:,.0f} for {groups[i].label} ({directories[i]})" for i in (fewest, most)]
        yield SpecProblem(
            f"generated tokens at iteration {last}",
            f"{spent[0]} but {spent[1]}, {excess:.0%} more while --token-tolerance allows {tolerance:.0%}",
            f"to compare up to the tokens that both used, add --token-tolerance {math.ceil(100 * excess) / 100:g}",
        )


def last_shared(runs: Sequence[Run]) -> int | None:
    """The last training iteration that every run completed. None if there is none."""
    return max(set.intersection(*({line.iteration for line in run.trained} for run in runs)), default=None)


def token_means(groups: Sequence[Group]) -> list[float]:
    """Mean generated tokens of each group's runs at the last common iteration. NaN if there is none."""
    last = last_shared(runs_of(groups))
    if last is None:
        return [math.nan] * len(groups)
    totals = [[total_tokens(_line(run, last)) for run in group.runs] for group in groups]
    return [sum(group_totals) / len(group_totals) for group_totals in totals]


def sft_remark(groups: Sequence[Group]) -> str:
    """A remark if runs began with supervised fine-tuning, otherwise empty."""
    starts = []
    for group in groups:
        if (sft := group.runs[0].lines[0].sft) is not None:
            ends = [progress.accuracy_after for run in group.runs if (progress := sft_progress(run.lines[0]))]
            known = [accuracy for accuracy in ends if accuracy is not None]
            reached = f" to accuracy {sum(known) / len(known):.3f}" if known else ""
            starts.append(f"{group.label}: {counted(sft.step, 'step')}{reached}")
    remark = f"Iteration 0 is the model after SFT ({'; '.join(starts)}). Its gain is not due to the iterations"
    return f"{remark}, and its cost is not counted." if starts else ""


def token_excess(groups: Sequence[Group]) -> float:
    """Largest relative difference of `token_means`. 0 if nothing is known."""
    means = [mean for mean in token_means(groups) if mean > 0]
    return max(means) / min(means) - 1 if means else 0.0


def rate_difference(a: Run, b: Run) -> Iterator[SpecProblem]:
    """The first step at which a's learning rate differs from b's at that step and at the steps around it."""
    # Iterations without an update, because no prompt had a gradient, are recorded with 0.
    rates = {or_nan(line.step): or_nan(line.learning_rate) for line in b.trained}
    steps = sorted(step for step, rate in rates.items() if rate > 0 and not math.isnan(step))
    for line in a.trained:
        step, rate = or_nan(line.step), or_nan(line.learning_rate)
        before, after = bisect_right(steps, step) - 1, bisect_left(steps, step)
        if not rate > 0 or before < 0 or after >= len(steps):
            continue
        low, high = sorted((rates[steps[before]], rates[steps[after]]))
        if not low * (1 - 1e-6) <= rate <= high * (1 + 1e-6):
            b_rates = f"{low:g}" if low == high else f"{low:g} to {high:g}"
            yield SpecProblem(
                f"learning rate at step {step:,.0f}",
                f"{rate:g} in {a.directory} but {b_rates} in {b.directory}",
                "see learner.deepspeed and warmupSteps, and repeat one run with the other's",
            )
            return


def evaluation_difference(a: Run, b: Run, last: int | None) -> Iterator[SpecProblem]:
    """Compares how often runs were evaluated, because a curve with more evaluations has a higher maximum."""
    if last is None:
        return
    ends = {run.lines[-1].iteration for run in (a, b)}  # the last iteration is always evaluated
    iterations = [[i for line in run.evaluated if (i := line.iteration) <= last and i not in ends] for run in (a, b)]
    if iterations[0] != iterations[1]:
        first = min(set(iterations[0]) ^ set(iterations[1]))
        evaluated, unevaluated = (a, b) if first in iterations[0] else (b, a)
        field = "everyIterations" if first else "beforeTraining"
        yield SpecProblem(
            f"evaluation at iteration {first}",
            f"in {evaluated.directory} but not in {unevaluated.directory}",
            f"more evaluations find a higher maximum; repeat one run with the other's spec.evaluation.{field}",
        )


def _line(run: Run, iteration: int) -> IterationRecord:
    return next(line for line in run.trained if line.iteration == iteration)
