"""A run's held-out score against what it has spent, as `gvm compare` and Grafana count both. Pure."""

import math
from typing import NamedTuple

from gvm_api.cost import GPU_LIKE
from gvm_api.iteration import IterationRecord, Metric
from gvm_runs.figures.evaluations import scores_of
from gvm_runs.figures.intervals import score_estimate
from gvm_runs.figures.spending import cost_of

MAX_POINTS = 200


class CurvePoint(NamedTuple):
    """An evaluation on the first set, and what the run had spent on training by then. NaN was not recorded."""

    iteration: int
    score: float
    """The value of the metric by which the job is ranked."""
    interval: tuple[float, float]
    accuracy: float
    samples: float
    cost: float
    gpu_seconds: float


def comparable_cost(line: IterationRecord) -> float:
    """The cost up to this record at GPU-like prices, which are the same for all runs. NaN if it was not recorded."""
    if line.iteration == 0:
        return 0.0
    return math.nan if line.work_total is None else cost_of(line.work_total, GPU_LIKE).total


def training_seconds(line: IterationRecord) -> float:
    """An iteration's time without its evaluation and checkpoint. NaN if it was not recorded."""
    if line.iteration == 0:
        return 0.0
    total = line.stage_seconds("total")
    excluded = sum(line.stage_seconds(stage) or 0.0 for stage in ("evaluate", "checkpoint"))
    return math.nan if total is None else total - excluded


class LearningCurve:
    """Follows a run's records, and only keeps their scores."""

    def __init__(self, ranked_by: Metric) -> None:
        self._ranked_by = ranked_by
        self._points: list[CurvePoint] = []
        self._gpu_seconds = {0: 0.0}
        """The total after each iteration."""
        self._evaluated: dict[int, IterationRecord] = {}
        """The scores on the first set behind each point."""

    def add(self, line: IterationRecord, num_gpus: int) -> None:
        """Add the newest record. It replaces those of the same and of later iterations."""
        before = self._gpu_seconds.get(line.iteration - 1, math.nan) if line.iteration else 0.0
        gpu_seconds = self._gpu_seconds[line.iteration] = before + num_gpus * training_seconds(line)
        while self._points and self._points[-1].iteration >= line.iteration:
            self._points.pop()
        name, score = next(iter(line.scores.items()), ("", None))
        if score is None or (value := score.value(self._ranked_by)) is None:
            return
        self._evaluated[line.iteration] = IterationRecord(iteration=line.iteration, eval={name: score})
        estimate = score_estimate(score, self._ranked_by)
        point = CurvePoint(
            iteration=line.iteration,
            score=value,
            interval=(estimate.low, estimate.high) if estimate else (math.nan, math.nan),
            accuracy=math.nan if score.accuracy is None else score.accuracy,
            samples=line.samples_total or (math.nan if line.iteration else 0),
            cost=comparable_cost(line),
            gpu_seconds=gpu_seconds,
        )
        self._points.append(point)

    @property
    def metric(self) -> Metric:
        """What the scores are. The mean of rewards that are all 0 or 1 is an accuracy."""
        return "accuracy" if all(point.score == point.accuracy for point in self._comparable()) else "reward"

    def points(self) -> list[CurvePoint]:
        """The evaluations that are comparable with the newest.

        Of more than `MAX_POINTS`, it returns every second, fourth, and so on, as well as the best and the last.
        """
        points = self._comparable()
        if len(points) <= MAX_POINTS:
            return points
        stride = 2 ** math.ceil(math.log2(len(points) / MAX_POINTS))
        best = max(points[1:], key=lambda point: (point.score, point.iteration))
        return sorted({*points[::stride], best, points[-1]})

    def _comparable(self) -> list[CurvePoint]:
        lines = [self._evaluated[point.iteration] for point in self._points]
        name = next(iter(lines[-1].scores)) if lines else ""
        scores = scores_of(lines, name)
        return [point for point in self._points if point.iteration in scores]
