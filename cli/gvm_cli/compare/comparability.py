"""Whether runs are comparable. Pure.

A sweep may vary any setting but the definition of accuracy. Allocation policies face stricter rules, as most wrong
conclusions about them come from a baseline with fewer updates, another learning rate or fewer tokens. These are
therefore compared as recorded, not only as configured. Budgets may differ if the runs generated equally many tokens.
"""

import math
from collections.abc import Callable, Iterator, Sequence

from gvm_api.errors import SpecProblem
from gvm_cli.compare import settings
from gvm_cli.compare.differences import (
    evaluation_difference,
    input_differences,
    last_shared,
    rate_difference,
    step_differences,
    token_differences,
    token_excess,
    token_means,
)
from gvm_cli.compare.groups import Group, runs_of
from gvm_cli.records.run import Run

DEFAULT_TOKEN_TOLERANCE = 0.1
_BUDGET_TOLERANCE = 0.01
"""Tolerance for budgets, because the number of prompts that makes them equal has to be whole."""

_FIXES = {
    "learner.learningRate": "a higher learning rate is not a better allocation; repeat one run with the other's",
    "algorithm.updatesPerIteration": "more updates are not a better allocation; repeat one run with the other's value",
    "algorithm.klCoefficient": "the KL penalty differs; repeat one run with the other's coefficient",
    "model.path": "the initial models differ; repeat one run with the other's model",
    "model.revision": "the initial models differ; repeat one run with the other's model",
}
_FIX = "runs with different values are not comparable; repeat one run with the other's value"
_ANYWAY = "to compare these runs anyway, add --allow-differences"

_Read = Callable[[Run], settings.Settings]


def check_comparable(groups: Sequence[Group], token_tolerance: float = DEFAULT_TOKEN_TOLERANCE) -> None:
    """Raise ValueError, with one line per difference, unless the runs are comparable.

    `token_tolerance` is the largest relative difference in generated tokens at the last common iteration.
    """
    runs = _checked_runs(groups)
    cells = _by_training(groups)
    if not any(_policies(cell) == _policies(groups) for cell in cells):  # a policy's effect is mixed with another
        problems = _configured_differences(groups, runs)
    else:
        problems = list(_job_differences(runs[0], runs[1:], lambda run: settings.part(run, settings.SCORING)))
        is_sweep = _is_sweep(groups)
        for cell in (cell for cell in cells if len(_policies(cell)) > 1 or not is_sweep):
            problems += _unfair_differences(cell, token_tolerance)
    if problems := problems or list(input_differences(runs)):
        raise ValueError("\n".join([*dict.fromkeys(map(str, problems)), _ANYWAY]))


def sweep_remarks(groups: Sequence[Group]) -> list[str]:
    """What a reader of a sweep cannot tell from the groups' names: further settings, and uneven evaluations."""
    if not _is_sweep(groups):
        return []
    first, *others = firsts = [group.runs[0] for group in groups]
    by_group = [(settings.training if len(_policies(groups)) > 1 else settings.experiment)(run) for run in firsts]
    differences = [
        f"The groups differ in spec.{key}: "
        + ", ".join(
            f"{settings.value_text(values.get(key))} in {g.label}" for g, values in zip(groups, by_group, strict=True)
        )
        for key in settings.differing(by_group)
        if not all(f"{key.rpartition('.')[2]}=" in group.label for group in groups)
    ]
    uneven = [text for run in others for text in evaluation_difference(first, run, last_shared(firsts))]
    return [f"{text}." for text in differences] + _as_caveats(uneven)


def _is_sweep(groups: Sequence[Group]) -> bool:
    """Whether some groups have the same policy but different settings."""
    return len({settings.identity(settings.all_but_seed(group.runs[0])) for group in groups}) > len(_policies(groups))


def _policies(groups: Sequence[Group]) -> set[str]:
    return {group.runs[0].job.spec.allocation.policy for group in groups}


def _by_training(groups: Sequence[Group]) -> list[list[Group]]:
    """Groups that differ at most in their allocation."""
    cells: dict[str, list[Group]] = {}
    for group in groups:
        cells.setdefault(settings.identity(settings.training(group.runs[0])), []).append(group)
    return list(cells.values())


def _unfair_differences(groups: Sequence[Group], token_tolerance: float) -> list[SpecProblem]:
    """Differences in the configuration or, only if there are none to explain them, in what the runs recorded."""
    runs = runs_of(groups)
    if differences := _configured_differences(groups, runs):
        return differences
    last = last_shared(runs)
    for run in runs[1:]:
        differences += [*rate_difference(runs[0], run), *evaluation_difference(runs[0], run, last)]
    return [*differences, *step_differences(runs, last), *token_differences(groups, token_tolerance)]


def caveats(groups: Sequence[Group]) -> list[str]:
    """How groups differ besides their allocation, for those who compare them anyway.

    Raises:
        ValueError: there is only one run, or the runs of a group cannot be averaged.
    """
    runs = _checked_runs(groups)
    first, *others = firsts = [group.runs[0] for group in groups]
    differences = _configured_differences(groups, firsts)
    for run in others:
        # Recorded rates that differ are no news if the configured ones do.
        if run.job.spec.learner.learning_rate == first.job.spec.learner.learning_rate:
            differences += rate_difference(first, run)
        differences += evaluation_difference(first, run, last_shared(firsts))
    differences += step_differences(firsts, last_shared(firsts))
    return _as_caveats([*differences, *input_differences(runs)])


def _as_caveats(differences: Sequence[SpecProblem]) -> list[str]:
    findings = "; ".join(difference.finding for difference in differences)
    return [f"Not like for like: {findings}."] if findings else []


def _checked_runs(groups: Sequence[Group]) -> list[Run]:
    """Raise ValueError unless there are several, and those of each group have the same settings and other seeds."""
    runs = runs_of(groups)
    if len(runs) < 2:
        raise ValueError(
            "RUN_DIRS: there is only one run; give at least two, for example one with uniform and one with gvm_auto"
        )
    if problems := [problem for group in groups for problem in _differences_within(group)]:
        raise ValueError("\n".join(dict.fromkeys(map(str, problems))))
    return runs


def _configured_differences(groups: Sequence[Group], runs: Sequence[Run]) -> list[SpecProblem]:
    differences = list(_job_differences(runs[0], runs[1:], settings.training))
    if math.isnan(token_means(groups)[0]) or token_excess(groups) > DEFAULT_TOKEN_TOLERANCE:
        differences += _budget_differences(runs[0], runs[1:])
    return differences


def _job_differences(first: Run, others: Sequence[Run], read: _Read) -> Iterator[SpecProblem]:
    """One line per field and value that differs from the first run's."""
    by_difference: dict[tuple[str, str, str], list[str]] = {}
    for run in others:
        for key, left, right in _differing_settings(first, run, read):
            by_difference.setdefault((key, repr(left), repr(right)), []).append(str(run.directory))
    for (key, left, right), directories in by_difference.items():
        listed = ", ".join(directories)
        yield SpecProblem(f"spec.{key}", f"{left} in {first.directory} but {right} in {listed}", _FIXES.get(key, _FIX))


def _budget_differences(first: Run, others: Sequence[Run]) -> Iterator[SpecProblem]:
    budget, first_product = _budget(first)
    by_budget: dict[tuple[float, str], list[str]] = {}
    for run in others:
        by_budget.setdefault(_budget(run), []).append(str(run.directory))
    for (run_budget, product), directories in by_budget.items():
        if not math.isclose(budget, run_budget, rel_tol=_BUDGET_TOLERANCE):
            yield SpecProblem(
                "spec.allocation",
                f"{budget:,.0f} samples per iteration in {first.directory} ({first_product}) but {run_budget:,.0f} in "
                f"{', '.join(directories)} ({product})",
                "more samples are not a better allocation; repeat one run with a promptsPerIteration that makes them "
                "equal",
            )


def _budget(run: Run) -> tuple[float, str]:
    """The average number of samples in an iteration, and the product that it is."""
    num_prompts, size = run.job.spec.algorithm.prompts_per_iteration, run.job.spec.allocation.samples_per_prompt
    return size * num_prompts, f"promptsPerIteration {num_prompts} × samplesPerPrompt {size:g}"


def _differences_within(group: Group) -> Iterator[SpecProblem]:
    by_seed: dict[int, Run] = {}
    for run, seed in zip(group.runs, group.seeds, strict=True):
        first, same_seed = group.runs[0], by_seed.setdefault(seed, run)
        for key, left, right in _differing_settings(first, run, settings.experiment):
            yield SpecProblem(
                f"spec.{key}",
                f"{left!r} in {first.directory} but {right!r} in {run.directory}",
                f"runs of {group.label} are averaged, so leave out the label, or give one its own: "
                f"LABEL={run.directory}",
            )
        if same_seed is not run:
            yield SpecProblem(
                "spec.algorithm.seed",
                f"{same_seed.directory} and {run.directory} are both in group {group.label} and have seed {seed}",
                f"use a different seed for each run, or give one a label: LABEL={run.directory}",
            )


def _differing_settings(a: Run, b: Run, read: _Read) -> list[tuple[str, object, object]]:
    left, right = read(a), read(b)
    return [(key, left.get(key), right.get(key)) for key in settings.differing([left, right])]
