"""Prints how many samples large iterations need for the same accuracy, from the updates studies' runs so far.

    python -m benchmarks.studies.updates [--records FOLDER]

The targets are 50 %, 75 % and 90 % of what the small iterations gain. Below 1 is better, and intervals are of 95 % over
paired seeds. A run counts as collapsed if an evaluation is 10 points below an earlier one.
"""

from collections.abc import Iterator, Mapping
from statistics import fmean

import numpy as np
from benchmarks.studies.records import MEASURES, Record, curves_of
from benchmarks.studies.speedup import Speedup, accuracy_reached, intervals, speedups
from benchmarks.studies.study import Study, Trial
from benchmarks.studies.tables import learning_rate, print_tables
from benchmarks.studies.tasks.updates import SMALL, STUDIES

from gvm_cli.records.curves import FloatArray

_SHARES, _COLLAPSE = (0.5, 0.75, 0.9), 0.1
_SAMPLES = MEASURES.index("samples")


def rows(study: Study, records: Mapping[Trial, Record]) -> Iterator[dict[str, str]]:
    """One for each design that has a seed in common with the small iterations."""
    runs = {(trial.design, trial.seed): record for trial, record in records.items() if trial.split == "eval"}
    for name in study.designs:
        if not (seeds := [seed for seed in study.seeds if {(name, seed), (SMALL.name, seed)} <= runs.keys()]):
            continue
        ours = [runs[name, seed] for seed in seeds]
        design, small = curves_of(ours), curves_of([runs[SMALL.name, seed] for seed in seeds])
        start, accuracies = float(small[:, 0, -1].mean()), design[:, :, -1]
        targets = {share: start + share * (accuracy_reached(small) - start) for share in _SHARES}
        falls = (np.maximum.accumulate(accuracies, axis=1) - accuracies).max(1)
        yield {
            "design": name,
            "learning rate": learning_rate(ours),
            "accuracy": f"{start:.3f} to {fmean(run.accuracy for run in ours):.3f}",
            **{f"samples to {100 * share:.0f} %": _needed(small, design, at) for share, at in targets.items()},
            "collapsed": f"{(falls >= _COLLAPSE).sum()} of {len(seeds)}",
        }


def _needed(small: FloatArray, design: FloatArray, target: float) -> str:
    ratio = _inverse(speedups(small, design, target)[_SAMPLES])
    if len(design) == 1:
        return ratio
    lowest, highest = intervals(small, design, target)[_SAMPLES]
    return f"{ratio} ({_inverse(highest)} to {_inverse(lowest)})"


def _inverse(speedup: Speedup) -> str:
    return f"{1 / speedup.ratio:.2f}" if speedup.ratio else "none"


if __name__ == "__main__":
    print_tables(__doc__, STUDIES, rows)
