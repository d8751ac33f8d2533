"""Where a study stands, and which trials come next. Pure: the records are a study's only state."""

from collections.abc import Mapping, Sequence
from statistics import fmean
from typing import NamedTuple

from benchmarks.studies.records import Record, curves_of
from benchmarks.studies.speedup import accuracy_reached
from benchmarks.studies.study import Study, Trial

_LONGEST = 4
"""A design continues towards the target for up to this many times its usual iterations."""
_TIE = 0.01
"""Accuracies in tuning tie if they are closer than this."""


class Tuned(NamedTuple):
    """A design's best learning rate, and its mean final accuracy in tuning."""

    learning_rate: float
    accuracy: float


class Progress:
    """What follows from a study's records. No design is evaluated before all are tuned.

    Raises:
        ValueError: a record was made with other settings than its design has now.
    """

    def __init__(self, study: Study, records: Mapping[Trial, Record]) -> None:
        self.study, self._records = study, records
        self.missing: list[Trial] = []
        """The trials that can run now. Empty once the study is complete."""
        self.runs: dict[str, list[Record]] = {}
        """By design and seed, at the usual number of iterations."""
        self.longest: dict[str, list[Record]] = {}
        """The same runs, as far as they have continued."""
        untuned = [name for name, design in study.designs.items() if design.learning_rate is None]
        self.tuned: dict[str, Tuned] = {}
        for names in [untuned] if study.shares_rate else [[name] for name in untuned]:
            self.tuned |= self._tune(names)
        self.reference, self.target = study.references[0], None if isinstance(study.target, str) else study.target
        if self.missing:
            return
        if len(study.references) > 1:
            best = max(self.tuned[name].accuracy for name in study.references)
            self.reference = next(name for name in study.references if best - self.tuned[name].accuracy < _TIE)
        if study.target == "tuned":
            assert study.baseline is not None, "a target is for speed-ups"
            self.target = round(fmean(self.tuned[name].accuracy for name in (study.baseline, self.reference)), 2)
        for name in study.designs:
            if name in (self.reference, study.baseline) or name not in study.references:
                self._evaluate(name)

    def _tune(self, names: Sequence[str]) -> dict[str, Tuned]:
        """One rate for these designs. Empty while trials are missing."""
        rate = self.study.first_rate
        while True:
            runs = {r: {name: self._tuning_runs(name, r) for name in names} for r in (rate, rate / 2, rate * 2)}
            if not all(all(by_design.values()) for by_design in runs.values()):
                return {}
            means = {r: fmean(run.accuracy for name in names for run in runs[r][name]) for r in runs}
            if (best := max(means, key=means.__getitem__)) == rate:
                break
            rate = best
        if self.study.target is not None and means[rate] - means[rate / 2] < _TIE:
            rate /= 2  # the runs may continue, and long ones need lower rates
        return {name: Tuned(rate, fmean(run.accuracy for run in runs[rate][name])) for name in names}

    def _tuning_runs(self, name: str, rate: float) -> list[Record]:
        iterations = self.study.iterations(name)
        return self._look_up([Trial(name, rate, "tune", seed, iterations) for seed in self.study.tuning_seeds])

    def _evaluate(self, name: str) -> None:
        """All seeds continue together, because a run that stopped at its own lucky evaluation would look faster."""
        design, usual = self.study.designs[name], self.study.iterations(name)
        rate, seeds = design.learning_rate or name, self.study.seeds[: design.num_seeds]
        rate = self.tuned[rate].learning_rate if isinstance(rate, str) else rate
        for iterations in range(usual, _LONGEST * usual + 1, usual):
            if not (runs := self._look_up([Trial(name, rate, "eval", seed, iterations) for seed in seeds])):
                return
            self.runs.setdefault(name, runs)
            self.longest[name] = runs
            may_end = name != self.study.baseline or iterations >= self.study.baseline_iterations
            if self.target is None or (may_end and accuracy_reached(curves_of(runs)) >= self.target):
                return

    def _look_up(self, trials: Sequence[Trial]) -> list[Record]:
        """The records of one design's trials, or none if any is missing."""
        name, records = trials[0].design, [self._records[trial] for trial in trials if trial in self._records]
        if {record.fingerprint for record in records} - {None, self.study.fingerprint(name)}:
            raise ValueError(
                f"{self.study.name}: design {name!r} was recorded with other settings; delete its records, or rename it"
            )
        self.missing += [trial for trial in trials if trial not in self._records]
        return records if len(records) == len(trials) else []
