"""A study that tunes every design's learning rate in the same way, and then runs it on fresh seeds."""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

from benchmarks.epochs.runs import Protocol, Trial, run_all
from benchmarks.epochs.task import prepare

Record = dict[str, Any]
_TUNING_SEEDS = (100, 101)
_FIRST_RATE = 2.5e-4


class Design(NamedTuple):
    """A row of a study."""

    variant: str
    algorithm: str
    name: str


@dataclass(frozen=True)
class Study:
    """Designs under one protocol. Their records, also those of the tuning, are in results/epochs-NAME.jsonl."""

    name: str
    designs: Sequence[Design]
    seeds: Sequence[int]
    protocol: Protocol
    tuning: Protocol
    """The same training, but evaluated only at the end."""
    table: Callable[[dict[Design, list[Record]]], str]

    def run(self, folder: Path, parallel: int) -> dict[Design, list[Record]]:
        """Each design's records in the order of the seeds. Only trials without a record are run."""
        runs = {}
        for design in self.designs:
            rate = self._tune(design, folder, parallel)
            trials = [Trial(*design, rate, 0, "eval", seed) for seed in self.seeds]
            runs[design] = self._records(trials, self.protocol, folder, parallel)
        return runs

    def _tune(self, design: Design, folder: Path, parallel: int) -> float:
        """The learning rate with the best final accuracy on the tuning set."""

        def accuracy(rate: float) -> float:
            trials = [Trial(*design, rate, 0, "tune", seed) for seed in _TUNING_SEEDS]
            return fmean(record["accuracy"] for record in self._records(trials, self.tuning, folder, parallel))

        return best_rate(accuracy, _FIRST_RATE)

    def _records(self, trials: list[Trial], protocol: Protocol, folder: Path, parallel: int) -> list[Record]:
        file = Path(__file__).parents[1] / f"results/epochs-{self.name}.jsonl"
        lines = file.read_text().splitlines() if file.exists() else []
        records = {_trial_of(record): record for record in map(json.loads, lines)}
        if missing := [trial for trial in trials if trial not in records]:
            prepare(folder / missing[0].variant, missing[0].variant)
            for record in run_all(missing, folder, parallel, protocol):
                records[_trial_of(record)] = record
                with file.open("a") as stream:
                    print(json.dumps(record), file=stream)
        return [records[trial] for trial in trials]


def best_rate(accuracy: Callable[[float], float], rate: float) -> float:
    """Halve or double a learning rate until neither raises the accuracy."""
    while (best := max((rate, rate / 2, rate * 2), key=accuracy)) != rate:
        rate = best
    return rate


def _trial_of(record: Record) -> Trial:
    return Trial(*(record[name] for name in Trial._fields))
