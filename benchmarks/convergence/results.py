"""Accuracy curves of a study's runs, and how the designs compare."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Literal, NamedTuple

import numpy as np
from benchmarks.convergence.studies import Trial

from gvm_cli.compare.seed_statistics import Interval, difference_interval
from gvm_cli.records.curves import FloatArray, first_reach

Cost = Literal["tokens", "seconds"]
_ROUNDING = 1e-12
_NUM_RESAMPLES = 4000
_MIN_SEEDS = 5
"""With fewer seeds a bootstrap interval is much too narrow."""


class Curve(NamedTuple):
    """A run at each of its evaluations, starting before training. All arrays have shape (evaluations,)."""

    accuracy: FloatArray
    tokens: FloatArray
    """Generated for training, including pilots and rejected samples."""

    seconds: FloatArray
    """Wall time without start-up, evaluations and checkpoints, or NaN if it is not known."""

    updates: FloatArray


def read_curve(run_dir: Path) -> Curve:
    """The curve of a run's first evaluation set."""
    seconds, points = 0.0, []
    for line in map(json.loads, (run_dir / "metrics.jsonl").read_text().splitlines()):
        if line["iteration"]:
            stages = line.get("seconds")
            seconds += stages["total"] - stages["evaluate"] - stages["checkpoint"] if stages else np.nan
        if line.get("eval"):
            first, *_ = line["eval"].values()
            points.append((first["accuracy"], line.get("tokens_total") or 0, seconds, line["step"]))
    return Curve(*np.array(points, dtype=float).T)


def _mean(curves: Sequence[Curve]) -> Curve:
    return Curve(*np.mean(curves, axis=0))


@dataclass(frozen=True, slots=True)
class Saving:
    """A ratio of costs. It is 0 if the run ended before the target, and NaN if that was met before training."""

    estimate: float
    low: float
    high: float
    """Percentiles 2.5 and 97.5 of a bootstrap over paired seeds, or NaN if there are too few."""


@dataclass(frozen=True, slots=True)
class Result:
    """The runs of one design, in the order of the study's seeds."""

    learning_rate: float
    curves: Sequence[Curve]

    @property
    def mean(self) -> Curve:
        """The mean over seeds at each evaluation."""
        return _mean(self.curves)

    @property
    def spread(self) -> FloatArray:
        """Standard deviation of the accuracy over seeds at each evaluation, or NaN with one seed."""
        return spread_of(np.stack([curve.accuracy for curve in self.curves]))

    def accuracy_at(self, tokens: float) -> FloatArray:
        """Each seed's accuracy, shape (seeds,), linear between evaluations."""
        return np.array([np.interp(tokens, curve.tokens, curve.accuracy) for curve in self.curves])

    def lead_over(self, other: "Result", tokens: float) -> Interval:
        """How much more accurate this design is after `tokens`, with a paired t interval."""
        return difference_interval(self.accuracy_at(tokens), other.accuracy_at(tokens), is_paired=True)

    def saving_over(self, other: "Result", cost: Cost = "tokens") -> Saving:
        """What the other design spends to reach its best mean accuracy, divided by what this one spends for it.

        Seeds are averaged by evaluation. Averaging them on a grid of tokens would flatten a peak between the first and
        the last evaluation, and so charge a baseline that has stopped improving for its whole run.
        """

        @cache
        def ratio(*seeds: int) -> float:
            own, theirs = (_mean([result.curves[seed] for seed in seeds]) for result in (self, other))
            best = theirs.accuracy.max(keepdims=True) - _ROUNDING
            spent, needed = (first_reach(getattr(each, cost), each.accuracy[None], best)[0] for each in (own, theirs))
            if spent == 0 or needed == 0:
                return np.nan
            return 0.0 if np.isnan(spent) else float(needed / spent)

        num_seeds = len(self.curves)
        low = high = np.nan
        if num_seeds >= _MIN_SEEDS:
            resamples = np.sort(np.random.default_rng(0).integers(num_seeds, size=(_NUM_RESAMPLES, num_seeds)))
            low, high = np.quantile([ratio(*seeds) for seeds in resamples.tolist()], [0.025, 0.975], method="lower")
        return Saving(ratio(*range(num_seeds)), float(low), float(high))


Results = dict[str, Result]
"""By design. The first is the one that the others are compared with."""


def by_design(curves: Mapping[Trial, Curve]) -> Results:
    """Group runs, keeping their order."""
    rates = {trial.design: trial.learning_rate for trial in curves}
    return {
        design: Result(rate, [curve for trial, curve in curves.items() if trial.design == design])
        for design, rate in rates.items()
    }


def shared_tokens(results: Results) -> float:
    """The most tokens that every run has generated."""
    return min(float(curve.tokens[-1]) for result in results.values() for curve in result.curves)


def is_timed(results: Results) -> bool:
    """Whether the times of all runs are known."""
    return all(np.isfinite(result.mean.seconds).all() for result in results.values())


def spread_of(values: FloatArray) -> FloatArray:
    """Sample standard deviation over the first axis, or NaN if it has one entry."""
    return np.asarray(values.std(axis=0, ddof=1) if len(values) > 1 else values[0] * np.nan)
