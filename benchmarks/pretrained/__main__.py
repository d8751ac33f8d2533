"""What allocation saves on a pretrained model: iterations and total cost until the final accuracy of groups of 8.

    python -m benchmarks.pretrained [--algorithms grpo raftpp] [--parallel 2]

Runs what benchmarks/results/pretrained-reverse.jsonl lacks, so it can be interrupted, and then prints the tables. All
designs of an algorithm share the learning rate that is best for its three uniform widths, on another seed and other
held-out prompts than those of the results. If that is more than a factor of 2 from the best rate for groups of 8, they
get their own, because a baseline that learns badly would inflate every speed-up.
"""

import argparse
import json
import multiprocessing
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor, as_completed
from pathlib import Path
from statistics import fmean

from benchmarks.epochs.study import Record, best_rate
from benchmarks.pretrained.designs import BASELINE, POLICIES, WIDTHS
from benchmarks.pretrained.runs import Trial, run, write_pool
from benchmarks.pretrained.tables import tables

RECORDS = Path(__file__).parents[1] / "results/pretrained-reverse.jsonl"
_TUNING_SEED, SEEDS = 100, range(2400, 2408)
_FIRST_RATE = 4e-4


def recorded() -> dict[Trial, Record]:
    """The runs so far."""
    lines = RECORDS.read_text().splitlines() if RECORDS.exists() else []
    return {Trial(*(record[name] for name in Trial._fields)): record for record in map(json.loads, lines)}


def records_of(trials: Sequence[Trial], options: argparse.Namespace) -> list[Record]:
    """The record of each trial. Those without one are run, each in a new process."""
    if missing := [trial for trial in trials if trial not in recorded()]:
        write_pool(options.folder, with_rates=any(trial.design.endswith("+known") for trial in missing))
        context = multiprocessing.get_context("forkserver")
        context.set_forkserver_preload([run.__module__])
        with ProcessPoolExecutor(options.parallel, context, max_tasks_per_child=1) as pool:
            for finished in as_completed([pool.submit(run, trial, options.folder) for trial in missing]):
                with RECORDS.open("a") as file:
                    print(json.dumps(finished.result()), file=file)
    return [recorded()[trial] for trial in trials]


def study(algorithm: str, options: argparse.Namespace) -> dict[str, list[Record]]:
    """The runs of groups of 8, of the best other width, and of each policy, in the order of the seeds."""

    def tuning_accuracy(designs: Sequence[str], rates: Sequence[float]) -> float:
        trials = [Trial(algorithm, design, rate, "tune", _TUNING_SEED) for rate in rates for design in designs]
        return fmean(record["accuracy"] for record in records_of(trials, options))

    uniform = (BASELINE, *WIDTHS[algorithm])
    tuning_accuracy(uniform, [_FIRST_RATE / 2, _FIRST_RATE, _FIRST_RATE * 2])  # together, so that they run in parallel
    best = best_rate(lambda rate: tuning_accuracy(uniform, [rate]), _FIRST_RATE)
    width = max(WIDTHS[algorithm], key=lambda design: tuning_accuracy([design], [best / 2, best]))
    below, at, above = (tuning_accuracy(uniform, [best * factor]) for factor in (0.5, 1, 2))
    rate = float(f"{best * 2 ** ((above - below) / (4 * at - 2 * below - 2 * above)):.2g}")  # the parabola's peak
    rates = dict.fromkeys((BASELINE, width, *POLICIES), rate)
    baseline_rate = best_rate(lambda rate: tuning_accuracy([BASELINE], [rate]), _FIRST_RATE)
    if not rate / 2 <= baseline_rate <= rate * 2:
        rates[BASELINE] = baseline_rate
    trials = [Trial(algorithm, design, rates[design], "eval", seed) for design in rates for seed in SEEDS]
    records = records_of(trials, options)
    return {design: [record for record in records if record["design"] == design] for design in rates}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--algorithms", nargs="+", choices=WIDTHS, default=list(WIDTHS))
    parser.add_argument("--parallel", type=int, default=1)
    parser.add_argument("--folder", type=lambda text: Path(text).absolute(), default="runs/pretrained", help="for data")
    options = parser.parse_args()
    print(tables({algorithm: study(algorithm, options) for algorithm in options.algorithms}))
    print(f"\nAll runs took {sum(record['seconds'] for record in recorded().values()) / 3600:.1f} hours of one core.")


if __name__ == "__main__":
    main()
