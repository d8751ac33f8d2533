"""Whether runs are comparable: they may differ only in allocation, seed, length and machines. Pure.

Most wrong conclusions come from a baseline with fewer updates, another learning rate or fewer tokens. These are
therefore compared as recorded, not only as configured. The number of prompts that share the budget, replay and the
baseline belong to the allocation; the budget of an iteration does not, unless the runs generated equally many tokens
anyway.
"""

import math
from collections.abc import Iterator, Sequence

from gvm_cli.compare.differences import (
    last_shared,
    recorded_differences,
    step_differences,
    token_differences,
    token_excess,
    token_means,
)
from gvm_cli.compare.groups import Group
from gvm_cli.records.run import Run
from gvm_cli.records.run_directory import OF_WORKERS, by_path, is_among

DEFAULT_TOKEN_TOLERANCE = 0.1
_BUDGET_TOLERANCE = 0.01
"""Tolerance for budgets, because the number of prompts that makes them equal has to be whole."""

_MUST_MATCH = (
    "model.",
    "dataset.",
    "reward.",
    "environment.",
    "algorithm.",
    "evaluation.datasets",
    "learner.learningRate",
    "learner.warmupSteps",
    "learner.learningRateSchedule",
    "learner.weightDecay",
    "learner.adamBetas",
    "learner.adamEpsilon",
    "learner.maxGradNorm",
    "learner.deepspeed",
    "rollout.maxResponseTokens",
    "rollout.temperature",
    "rollout.stop",
    "rollout.engineArgs",
)
_MAY_DIFFER = (
    "algorithm.seed",
    "algorithm.maxIterations",
    "algorithm.promptsPerIteration",
    "algorithm.replay.",
    "algorithm.baseline",
    *OF_WORKERS,
    # How a server uses its machine does not affect the samples.
    "rollout.engineArgs.gpu-memory-utilization",
    "rollout.engineArgs.tensor-parallel-size",
    "rollout.engineArgs.max-num-seqs",
    "rollout.engineArgs.max-num-batched-tokens",
)
_ALLOCATION = ("allocation.", "algorithm.promptsPerIteration", "algorithm.replay.", "algorithm.baseline")
_FIXES = {
    "learner.learningRate": "a higher learning rate is not a better allocation; repeat one run with the other's",
    "algorithm.updatesPerIteration": "more updates are not a better allocation; repeat one run with the other's value",
    "algorithm.klCoefficient": "the KL penalty differs; repeat one run with the other's coefficient",
    "model.path": "the initial models differ; repeat one run with the other's model",
    "model.revision": "the initial models differ; repeat one run with the other's model",
}
_FIX = "runs with different values are not comparable; repeat one run with the other's value"


def check_comparable(groups: Sequence[Group], token_tolerance: float = DEFAULT_TOKEN_TOLERANCE) -> None:
    """Raise ValueError, with one line per difference, unless the runs are comparable.

    Args:
        groups: the runs to compare.
        token_tolerance: largest relative difference in generated tokens at the last common iteration.
    """
    runs = _at_least_two(groups)
    problems = _configured_differences(groups, runs)
    problems += [problem for group in groups for problem in _within(group)]
    if not problems:  # otherwise they explain what was recorded
        problems += [problem for run in runs[1:] for problem in recorded_differences(runs[0], run, last_shared(runs))]
        problems += step_differences(runs, last_shared(runs))
        problems += token_differences(groups, token_tolerance)
    if problems:
        raise ValueError("\n".join(dict.fromkeys(problems)))


def caveats(groups: Sequence[Group]) -> list[str]:
    """How groups differ besides their allocation, for those who compare them anyway.

    Raises:
        ValueError: there is only one run, or the runs of a group cannot be averaged.
    """
    _at_least_two(groups)
    mixed = [problem for group in groups for problem in _job_differences(group.runs[0], group.runs[1:])]
    mixed += [problem for group in groups for problem in _within(group)]
    if mixed:
        raise ValueError("\n".join(dict.fromkeys(mixed)))
    first, *others = firsts = [group.runs[0] for group in groups]
    found = _configured_differences(groups, firsts)
    found += [each for run in others for each in recorded_differences(first, run, last_shared(firsts))]
    found += step_differences(firsts, last_shared(firsts))
    return [f"Not like for like: {each.partition('; ')[0]}." for each in found]  # without the advice


def _at_least_two(groups: Sequence[Group]) -> list[Run]:
    runs = [run for group in groups for run in group.runs]
    if len(runs) < 2:
        raise ValueError(
            "RUN_DIRS: there is only one run; give at least two, for example one with uniform and one with gvm"
        )
    return runs


def _configured_differences(groups: Sequence[Group], runs: Sequence[Run]) -> list[str]:
    found = list(_job_differences(runs[0], runs[1:]))
    if math.isnan(token_means(groups)[0]) or token_excess(groups) > DEFAULT_TOKEN_TOLERANCE:
        found += _budget_differences(runs[0], runs[1:])
    return found


def _job_differences(first: Run, others: Sequence[Run]) -> Iterator[str]:
    """One line per field and value that differs from the first run's."""
    found: dict[tuple[str, str, str], list[str]] = {}
    for run in others:
        for key, left, right in _differing(first, run, _MUST_MATCH, _MAY_DIFFER):
            found.setdefault((key, repr(left), repr(right)), []).append(str(run.directory))
    for (key, left, right), directories in found.items():
        there = ", ".join(directories)
        yield f"spec.{key}: {left} in {first.directory} but {right} in {there}; {_FIXES.get(key, _FIX)}"


def _budget_differences(first: Run, others: Sequence[Run]) -> Iterator[str]:
    """Compare the budgets per iteration. Samples and tokens can only be compared as recorded."""
    budget, unit = _budget(first)
    found: dict[tuple[float, str], list[str]] = {}
    for run in others:
        there, its_unit = _budget(run)
        if its_unit == unit and not math.isclose(budget, there, rel_tol=_BUDGET_TOLERANCE):
            found.setdefault((there, _as_product(run)), []).append(str(run.directory))
    for (there, product), directories in found.items():
        yield (
            f"spec.allocation: {budget:,.0f} {unit} per iteration in {first.directory} ({_as_product(first)}) but "
            f"{there:,.0f} in {', '.join(directories)} ({product}); more {unit} are not a better allocation; repeat "
            "one run with a promptsPerIteration that makes them equal"
        )


def _budget(run: Run) -> tuple[float, str]:
    """The average budget of an iteration, and its unit."""
    each, unit = _each(run)
    return each * run.job.spec.algorithm.prompts_per_iteration, unit


def _each(run: Run) -> tuple[float, str]:
    allocation = run.job.spec.allocation
    if allocation.tokens_per_prompt is not None:
        return allocation.tokens_per_prompt, "tokens"
    return allocation.samples_per_prompt, "samples"


def _as_product(run: Run) -> str:
    each, unit = _each(run)
    return f"promptsPerIteration {run.job.spec.algorithm.prompts_per_iteration} × {unit}PerPrompt {each:g}"


def _within(group: Group) -> Iterator[str]:
    """Check that runs to be averaged have the same allocation and different seeds."""
    taken: dict[int, Run] = {}
    for run, seed in zip(group.runs, group.seeds, strict=True):
        first, other = group.runs[0], taken.setdefault(seed, run)
        for key, left, right in _differing(first, run, _ALLOCATION, ()):
            yield (
                f"spec.{key}: {left!r} in {first.directory} but {right!r} in {run.directory}; runs of {group.label} "
                f"are averaged, so put one into its own group: LABEL={run.directory}"
            )
        if other is not run:
            yield (
                f"spec.algorithm.seed: {other.directory} and {run.directory} are both in group {group.label} and have "
                f"seed {seed}; use a different seed for each run"
            )


def _differing(
    a: Run, b: Run, prefixes: tuple[str, ...], exempt: tuple[str, ...]
) -> Iterator[tuple[str, object, object]]:
    left, right = (by_path(run.job.spec.model_dump(mode="json", by_alias=True)) for run in (a, b))
    for key in sorted(left.keys() | right.keys()):
        if key.startswith(prefixes) and not is_among(key, exempt) and left.get(key) != right.get(key):
            yield key, left.get(key), right.get(key)
