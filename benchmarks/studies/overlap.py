"""Prints what sampling ahead gains in GPU hours to the same accuracy, from the overlap studies' runs so far.

    python -m benchmarks.studies.overlap [--records FOLDER]

The target is 75 % of what maxStaleness 1 gains. The samples that a design needs for it are priced with the records of
`python -m benchmarks.scale fleet` for 64 GPUs. Above 1 is better, and intervals are of 95 % over paired seeds.
"""

from collections.abc import Iterator, Mapping, Sequence
from statistics import fmean

import numpy as np
from benchmarks.scale.prices import gain
from benchmarks.studies.records import MEASURES, Record, curves_of
from benchmarks.studies.speedup import Speedup, accuracy_reached, intervals, speedups
from benchmarks.studies.study import Study, Trial
from benchmarks.studies.tables import lead, learning_rate, print_tables
from benchmarks.studies.tasks.overlap import STUDIES, TODAY

_SHARE, _NUM_GPUS = 0.75, 64
_SAMPLES = MEASURES.index("samples")


def rows(study: Study, records: Mapping[Trial, Record]) -> Iterator[dict[str, str]]:
    """One for each design that has at least two seeds in common with maxStaleness 1."""
    runs = {(trial.design, trial.seed): record for trial, record in records.items() if trial.split == "eval"}
    for name, design in study.designs.items():
        if len(seeds := [seed for seed in study.seeds if {(name, seed), (TODAY, seed)} <= runs.keys()]) < 2:
            continue
        ours, theirs = ([runs[each, seed] for seed in seeds] for each in (name, TODAY))
        row = {
            "design": name,
            "seeds": str(len(seeds)),
            "learning rate": learning_rate(ours),
            "age": f"{fmean(run.final['age'] for run in ours):.1f}",
            "accuracy": f"{fmean(run.curve[0][-1] for run in ours):.3f} to {fmean(run.accuracy for run in ours):.3f}",
        }
        if name != TODAY:
            shape = (design.settings[f"algorithm.{field}"] for field in ("maxStaleness", "updatesPerIteration"))
            row |= _comparison(ours, theirs, gain(_NUM_GPUS, *shape))
        yield row


def _comparison(ours: Sequence[Record], theirs: Sequence[Record], per_gpu_hour: float | None) -> dict[str, str]:
    design, today = curves_of(ours), curves_of(theirs)
    start = float(today[:, 0, -1].mean())
    target = start + _SHARE * (accuracy_reached(today) - start)
    ratios = speedups(today, design, target)[_SAMPLES], *intervals(today, design, target)[_SAMPLES]
    means = np.stack([curves[:, 1:, -1].mean(1) for curves in (design, today)], axis=1)
    return {
        "lead at the end": lead([(a.accuracy, b.accuracy) for a, b in zip(ours, theirs, strict=True)]),
        "mean lead": lead(means.tolist()),
        "speed-up in samples": _cell(ratios, 1.0),
        "samples per GPU hour": f"{per_gpu_hour:.2f}" if per_gpu_hour else "not measured",
        "speed-up in GPU hours": _cell(ratios, per_gpu_hour) if per_gpu_hour else "",
    }


def _cell(ratios: Sequence[Speedup], factor: float) -> str:
    texts = ("over " * each.is_lower_bound + f"{factor * each.ratio:.2f}" if each.ratio else "none" for each in ratios)
    return "{} ({} to {})".format(*texts)


if __name__ == "__main__":
    print_tables(__doc__, STUDIES, rows)
