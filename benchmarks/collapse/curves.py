"""Gives other trainers' rewards and batch sizes to `findings`, step by step, and counts its alarms.

The folder has runs.csv, with the columns run, prompts, label and collapse_step, and curves.csv.gz, with run, step and
reward. A run with the label `collapse` has the step at which that began.
"""

import argparse
import csv
import gzip
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from tests.support.job_files import with_fixed_defaults

from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_api.status import COLLAPSED
from gvm_runs.verdicts.judgement import findings

_SPEC = JobSpec.model_validate(
    with_fixed_defaults({"model": {"path": "m"}, "dataset": {"path": "d"}, "allocation": {"policy": "uniform"}})
)


def first_alarm(lines: Sequence[IterationRecord]) -> int | None:
    """The step after which the run is first said to have collapsed."""
    for end, line in enumerate(lines, start=1):
        if any(finding.reason == COLLAPSED for finding in findings(_SPEC, lines[:end])):
            return line.iteration
    return None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--scale", type=float, default=1.0, help="multiply all rewards by this")
    parser.add_argument("--shift", type=float, default=0.0, help="and then add this")
    options = parser.parse_args()
    with (options.folder / "runs.csv").open(newline="") as file:
        runs = {run["run"]: run for run in csv.DictReader(file)}
    curves = defaultdict(list)
    with gzip.open(options.folder / "curves.csv.gz", "rt") as points:
        for point in (row for row in csv.DictReader(points) if row["reward"]):
            line = IterationRecord(
                iteration=round(float(point["step"])),
                reward_mean=options.scale * float(point["reward"]) + options.shift,
                num_sampled=int(runs[point["run"]]["prompts"] or 0),
            )
            curves[point["run"]].append(line)
    for label in sorted({run["label"] for run in runs.values()}):
        alarms = {name: first_alarm(curves[name]) for name, run in runs.items() if run["label"] == label}
        raised = {name: step for name, step in alarms.items() if step is not None}
        print(f"{label}: an alarm in {len(raised)} of {len(alarms)} runs")
        if label == "collapse" and raised:
            delays = [step - float(runs[name]["collapse_step"]) for name, step in raised.items()]
            print(f"  after a median of {median(delays):g} steps ({min(delays):g} to {max(delays):g})")


if __name__ == "__main__":
    main()
