"""Score curves of groups of runs on common grids, and the differences between them. Pure.

A score is the result on the first evaluation set in the metric of the jobs: accuracy or mean reward. Curves are linear
between evaluations, and grids end with the shortest run, so that all runs have the same cost at the last point.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from gvm_api.iteration import METRICS, Metric
from gvm_cli.compare.costs import COSTS, CostKind, CostName, Spent, from_totals
from gvm_cli.compare.groups import Group, runs_of
from gvm_cli.compare.seed_statistics import Curves, Interval, Ratio, difference_interval, mean_interval, reach_ratio
from gvm_cli.records.curves import FloatArray
from gvm_cli.records.figures import FORMATS, MetricFormat
from gvm_cli.records.run import Run, or_nan
from gvm_runs.migrations import accounting_conflict

_GRID_POINTS = 401

ITERATIONS = from_totals(lambda line: line.iteration)
WALL_TIME = from_totals(lambda line: or_nan(line.elapsed_seconds))


@dataclass(frozen=True, kw_only=True, slots=True)
class Overlay:
    """Score of every run against one kind of cost."""

    x: FloatArray
    """Common grid, shape (G,)."""

    curves: tuple[FloatArray, ...]
    """One array per group, shape (runs, G)."""

    points: tuple[tuple[FloatArray, FloatArray], ...]
    """Cost and score of every evaluation, by group and run."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Result:
    """One group compared with the baseline."""

    label: str
    policy: str
    """The value of spec.allocation.policy in its runs."""

    num_seeds: int
    accuracy: Interval | None
    """Accuracy at the last point of the grid of costs. None if a run has none."""

    reward: Interval | None = None
    """Mean reward at that point. None if a run has not measured it there."""

    is_interpolated: bool
    """Whether one of its runs was not evaluated at that point."""

    cost_to_best: float
    """Cost of the baseline's best mean score; NaN if it is not reached within the limit."""

    difference: Interval | None = None
    """Difference from the baseline; None for the baseline itself."""

    ratio: Ratio | None = None
    """How many times more the baseline spent; None for the baseline itself."""

    num_pairs: int = 0
    """Number of common seeds; 0 if the groups were compared unpaired because their seeds differ."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Comparison:
    """All groups, including the baseline."""

    evaluation_set: str
    baseline: str
    cost: CostKind
    limit: float
    """The cost at which scores are compared: the smallest total of all runs."""

    best: float
    """The baseline's best mean score up to that point."""

    results: tuple[Result, ...]
    metric: Metric

    @property
    def form(self) -> MetricFormat:
        """How scores are written."""
        return FORMATS[self.metric]

    def is_difference_interpolated(self, result: Result) -> bool:
        """Whether the score of this group or that of the baseline is interpolated."""
        return any(row.is_interpolated for row in self.results if row.label in (result.label, self.baseline))


def compare_groups(groups: Sequence[Group], baseline: str | None = None, cost: CostName = "tokens") -> Comparison:
    """Compare groups with one of them: `baseline`, or else `uniform` if it exists, or else the first one.

    Raises:
        ValueError: the runs have no evaluation set in common, they did not all record the cost in the same way, or
            there is no such baseline.
    """
    labels = [group.label for group in groups]
    if baseline is not None and baseline not in labels:
        raise ValueError(f"--baseline {baseline!r}: is not one of the groups; choose one of {', '.join(labels)}")
    name, metric, spent = _evaluation_set(groups), _metric(groups), COSTS[cost].spent
    if obstacle := _obstacle(groups, spent):
        raise ValueError(f"--cost {cost}: {obstacle}")
    limit = float(overlay(groups, spent).x[-1])
    first = max(run.curve(name)[0][0].iteration for run in runs_of(groups))
    curves = {group.label: _by_evaluation(group, first, spent, limit, metric) for group in groups}
    uniform = sorted((label for label in labels if label.split()[0] == "uniform"), key=lambda label: label != "uniform")
    base = groups[labels.index(baseline or [*uniform, *labels][0])]
    return Comparison(
        evaluation_set=name,
        baseline=base.label,
        cost=COSTS[cost],
        limit=limit,
        best=curves[base.label].mean.best.item(),
        results=tuple(_result(group, base, curves, spent, metric) for group in groups),
        metric=metric,
    )


def compare_by_each_cost(groups: Sequence[Group], baseline: str | None = None) -> dict[CostName, Comparison | None]:
    """`compare_groups` for every cost. None for those that are not `is_comparable_by`."""
    return {
        name: compare_groups(groups, baseline, name) if is_comparable_by(groups, kind.spent) else None
        for name, kind in COSTS.items()
    }


def curve_of(run: Run, spent: Spent, metric: Metric | None = None) -> tuple[FloatArray, FloatArray]:
    """Cost and score of each of a run's evaluations on its first set. For the default metric, see `Run.curve`."""
    scored = run.curve(run.evaluation_sets[0], metric)
    by_iteration = {line.iteration: cost for line, cost in zip(run.lines, spent(run.lines), strict=True)}
    x = np.array([by_iteration[line.iteration] for line, _, _ in scored], dtype=float)
    return x, np.array([score for _, _, score in scored], dtype=float)


def overlay(groups: Sequence[Group], spent: Spent) -> Overlay:
    """Every run's score on a common grid, which covers the range in which all runs have a value.

    Raises:
        ValueError: the runs have no evaluation set or no range in common.
    """
    metric = _metric(groups)
    runs = [[curve_of(run, spent, metric) for run in group.runs] for group in groups]
    all_curves = [curve for group in runs for curve in group]
    start, end = max(x[0] for x, _ in all_curves), min(x[-1] for x, _ in all_curves)
    if start > end:
        raise ValueError(
            "RUN_DIRS: the runs' evaluations have no range of cost in common; use the same spec.evaluation in all, "
            "with beforeTraining: true"
        )
    x = np.linspace(start, end, _GRID_POINTS if end > start else 1)
    return Overlay(
        x=x,
        curves=tuple(np.stack([np.interp(x, *curve) for curve in group]) for group in runs),
        points=tuple((np.concatenate([c[0] for c in group]), np.concatenate([c[1] for c in group])) for group in runs),
    )


def is_comparable_by(groups: Sequence[Group], spent: Spent) -> bool:
    """Whether all runs recorded a cost alike, and have scores in a common range of it."""
    metric = _metric(groups)
    costs = [curve_of(run, spent, metric)[0] for run in runs_of(groups)]
    return not _obstacle(groups, spent) and bool(max(x[0] for x in costs) < min(x[-1] for x in costs))


def _obstacle(groups: Sequence[Group], spent: Spent) -> str:
    """Why a cost cannot be used, and what to do. Empty if all runs recorded it in the same way."""
    runs = runs_of(groups)
    if unknown := ", ".join(str(run.directory) for run in runs if np.isnan(curve_of(run, spent)[0]).any()):
        why = "the run has not recorded it or records are missing"
        return f"is unknown for {unknown}, because {why}; use --cost tokens"
    if spent is COSTS["price"].spent and (conflict := accounting_conflict({r.directory: r.lines[-1] for r in runs})):
        return f"cannot be compared, because {conflict}; use --cost tokens, or run them again"
    return ""


def pairs(group: Group, base: Group) -> list[tuple[int, int]]:
    """Positions of runs with the same seed. Empty unless both groups have exactly the same seeds, and at least two.

    Pairs for only some of the seeds would leave out runs that are part of the mean next to the difference.
    """
    if len(group.seeds) < 2 or set(group.seeds) != set(base.seeds):
        return []
    return [(place, base.seeds.index(seed)) for place, seed in enumerate(group.seeds)]


def _evaluation_set(groups: Sequence[Group]) -> str:
    names = [run.evaluation_sets[:1] for run in runs_of(groups)]
    if () in names or len(set(names)) > 1:
        raise ValueError(
            "RUN_DIRS: the runs have no evaluation in common; wait for the first one, and use the same "
            "spec.evaluation in all"
        )
    return names[0][0]


def _metric(groups: Sequence[Group]) -> Metric:
    """The mean reward if a job asks for it, and all runs have measured it."""
    runs, name = runs_of(groups), _evaluation_set(groups)
    is_asked = any(run.metric == "reward" for run in runs)
    return "reward" if is_asked and all(run.curve(name, "reward") for run in runs) else "accuracy"


def _by_evaluation(group: Group, first: float, spent: Spent, limit: float, metric: Metric) -> Curves:
    """The runs wherever one of them was evaluated, from iteration `first` on and up to the cost `limit`.

    A run that has ended stays at its last evaluation.
    """
    runs = [(curve_of(run, ITERATIONS, metric)[0], *curve_of(run, spent, metric)) for run in group.runs]
    shared = np.unique(np.concatenate([iterations for iterations, _, _ in runs]).clip(min=first))
    return Curves(
        cost=np.stack([np.interp(shared, iterations, cost) for iterations, cost, _ in runs]),
        score=np.stack([np.interp(shared, iterations, score) for iterations, _, score in runs]),
        limit=limit,
    )


def _scale(scores: FloatArray) -> float:
    """The width of the scores' scale. That of rewards beyond 0 to 1 is not known."""
    return 1.0 if ((scores >= 0) & (scores <= 1)).all() else np.inf


def _mean_at(cost: float, curves: Sequence[tuple[FloatArray, FloatArray]]) -> Interval:
    scores = np.array([np.interp(cost, *curve) for curve in curves])
    return mean_interval(scores).if_meaningful(num_seeds=len(scores), scale=_scale(scores))


def _result(group: Group, base: Group, by_label: Mapping[str, Curves], spent: Spent, metric: Metric) -> Result:
    curves, base_curves = by_label[group.label], by_label[base.label]
    limit = curves.limit
    accuracies, rewards = ([curve_of(run, spent, each) for run in group.runs] for each in METRICS)
    has_rewards = all(len(cost) and cost[0] <= limit <= cost[-1] for cost, _ in rewards)
    result = Result(
        label=group.label,
        policy=group.runs[0].job.spec.allocation.policy,
        num_seeds=len(curves),
        accuracy=_mean_at(limit, accuracies) if all(len(cost) for cost, _ in accuracies) else None,
        reward=_mean_at(limit, rewards) if has_rewards else None,
        is_interpolated=any(limit not in curve_of(run, spent)[0] for run in group.runs),
        cost_to_best=curves.mean.cost_of(base_curves.mean.best).item(),
    )
    if group is base:
        return result
    paired = pairs(group, base)
    order = [place for _, place in paired] or list(range(len(base_curves)))
    own, theirs = (np.array([np.interp(limit, *curve_of(r, spent, metric)) for r in g.runs]) for g in (group, base))
    difference = difference_interval(own, theirs[order], is_paired=bool(paired))
    return replace(
        result,
        difference=difference.if_meaningful(num_seeds=min(len(own), len(theirs)), scale=_scale(np.append(own, theirs))),
        ratio=reach_ratio(curves, base_curves.means([[place] for place in order]), is_paired=bool(paired)),
        num_pairs=len(paired),
    )
