"""Where a study stands, and which trials come next. Pure: the records are a study's only state."""

from collections.abc import Mapping, Sequence
from statistics import fmean
from typing import NamedTuple

from benchmarks.studies.records import Record, curves_of
from benchmarks.studies.speedup import accuracy_reached, intervals
from benchmarks.studies.study import Study, Trial

_LONGEST = 4
"""A design continues towards the target for up to this many times its usual iterations."""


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
        tuned = {name: self._tune(name) for name, design in study.designs.items() if design.learning_rate is None}
        self.tuned = {name: best for name, best in tuned.items() if best}
        self.reference = study.references[0]
        self.target: float | None = None
        if self.missing:
            return
        self._try_borrowed_rates(study.references)
        if self.missing:
            return
        if len(study.references) > 1:
            best = max(self.tuned[name].accuracy for name in study.references)
            self.reference = next(name for name in study.references if best - self.tuned[name].accuracy < study.tie)
        if study.target == "tuned":
            self.target = self._tuned_target()
        names = [
            name for name in study.designs if name in (self.reference, study.baseline) or name not in study.references
        ]
        for name in names:
            if runs := self._runs(name, study.iterations(name)):
                self.runs[name] = self.longest[name] = runs
        if study.target == "reference":
            if self.reference in self.runs:
                self.target = accuracy_reached(curves_of(self.runs[self.reference]))
                for name in self.runs:
                    self._catch_up(name)
            return
        for name in self.runs:
            self._continue(name)

    def _tuned_target(self) -> float:
        assert self.study.baseline is not None, "a target is for speed-ups"
        return round(fmean(self.tuned[name].accuracy for name in (self.study.baseline, self.reference)), 2)

    def _tune(self, name: str) -> Tuned | None:
        """None while trials are missing."""
        rate, means = self.study.first_rate, dict[float, float]()
        for factor in (2, 1 / 2):
            while True:
                runs = {each: self._tuning_runs(name, each) for each in (rate, rate * factor)}
                if not all(runs.values()):
                    return None
                means |= {each: fmean(run.accuracy for run in runs[each]) for each in runs}
                if means[rate * factor] <= means[rate]:
                    break
                rate *= factor
        catches_up = name not in self.study.references and self.study.designs[name].num_seeds is None
        may_continue = self.study.target == "tuned" or (self.study.target == "reference" and catches_up)
        if may_continue and means[rate] - means[rate / 2] < self.study.tie:
            rate /= 2  # the runs may continue, and long ones need lower rates
        return Tuned(rate, means[rate])

    def _try_borrowed_rates(self, names: Sequence[str]) -> None:
        """Try those of these designs that borrow a learning rate on the tuning seeds too."""
        for name in names:
            if isinstance(lender := self.study.designs[name].learning_rate, str):
                rate = self.tuned[lender].learning_rate
                if runs := self._tuning_runs(name, rate):
                    self.tuned[name] = Tuned(rate, fmean(run.accuracy for run in runs))

    def _tuning_runs(self, name: str, rate: float) -> list[Record]:
        iterations, seeds = self.study.iterations(name), self.study.designs[name].tuning_seeds
        return self._look_up([Trial(name, rate, "tune", seed, iterations) for seed in seeds or self.study.tuning_seeds])

    def _runs(self, name: str, iterations: int) -> list[Record]:
        design = self.study.designs[name]
        rate, seeds = design.learning_rate or name, self.study.seeds[: design.num_seeds]
        rate = self.tuned[rate].learning_rate if isinstance(rate, str) else rate
        return self._look_up([Trial(name, rate, "eval", seed, iterations) for seed in seeds])

    def _continue(self, name: str) -> None:
        """All seeds continue together, because a run that stopped at its own lucky evaluation would look faster."""
        usual = self.study.iterations(name)
        for done in range(usual, _LONGEST * usual, usual):
            may_end = name != self.study.baseline or done >= self.study.baseline_iterations
            if self.target is None or (may_end and accuracy_reached(curves_of(self.longest[name])) >= self.target):
                return
            if not (runs := self._runs(name, done + usual)):
                return
            self.longest[name] = runs

    def _catch_up(self, name: str) -> None:
        """Like `_continue`, but until nearly every resampling of the seeds reaches the reference's final accuracy."""
        if self.study.designs[name].num_seeds is not None:
            return
        usual, reference = self.study.iterations(name), curves_of(self.runs[self.reference])
        step = max(usual // 2, 1)
        for iterations in range(usual + step, self.study.iterations(self.reference) + 1, step):
            (lowest, _), *_ = intervals(reference, curves_of(self.longest[name]))
            if lowest.ratio or not (runs := self._runs(name, iterations)):
                return
            self.longest[name] = runs

    def _look_up(self, trials: Sequence[Trial]) -> list[Record]:
        """The records of one design's trials, or none if any is missing."""
        name, records = trials[0].design, [self._records[trial] for trial in trials if trial in self._records]
        if {record.fingerprint for record in records} - {None, self.study.fingerprint(name)}:
            raise ValueError(
                f"{self.study.name}: design {name!r} was recorded with other settings; delete its records, or rename it"
            )
        self.missing += [trial for trial in trials if trial not in self._records]
        return records if len(records) == len(trials) else []
