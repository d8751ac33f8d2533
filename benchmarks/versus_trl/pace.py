"""Times the first iteration of TRL's published runs on the pretrained model, and of gvm's, in turns on this machine.

    OMP_NUM_THREADS=1 python -m benchmarks.versus_trl.pace --data FOLDER [--publish]

A seed repeats the same work, so this shows how much of a published saving is due to the machines that its runs had.
It takes about 50 minutes, and keeps no runs: only times from one call can be compared.
"""

import argparse
import json
import shutil
import tempfile
from pathlib import Path

from benchmarks.convergence.page import published_results
from benchmarks.convergence.published import published_runs
from benchmarks.convergence.results import counted_seconds, read_metrics
from benchmarks.convergence.runs import link_data, run_trials
from benchmarks.convergence.studies import Study, Trial, load_studies
from benchmarks.versus_trl.pretrained import ARGUMENTS
from benchmarks.versus_trl.process import lines, trl
from benchmarks.versus_trl.record import DESIGN, PACES, RECORD, STUDY, Pace, beside_trl, pace_table
from tqdm import tqdm

from gvm_api import yaml_format

_FIRST_ITERATION = {"algorithm.maxIterations": 1, "evaluation.datasets": []}


def _time_ours(study: Study, trial: Trial, folder: Path) -> Pace:
    short = study.model_copy(update={"designs": {trial.design: study.designs[trial.design] | _FIRST_ITERATION}})
    line = read_metrics(run_trials(short, [trial], folder, 1, tqdm(total=1, disable=True))[trial])[1]
    return Pace(trial.design, trial.seed, round(counted_seconds(line["seconds"]), 1), line["tokens_total"])


def _time_trl(study: Study, trial: Trial, folder: Path) -> Pace:
    job = folder / "job.yaml"
    job.write_text(yaml_format.dump(study.manifest(trial._replace(design=DESIGN))))
    with trl(job, "--iterations", "1", *ARGUMENTS) as process:
        (line,) = lines(process)
    return Pace(trial.design, trial.seed, round(line["seconds"], 1), line["tokens"])


def main() -> None:
    study = load_studies()[STUDY]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--data", type=Path, help="folder of the word problems")
    parser.add_argument("--publish", action="store_true", help=f"replace benchmarks/results/{PACES.name}")
    options = parser.parse_args()
    runs = json.loads(RECORD.read_text())
    try:
        link_data(options.data, [study])
        results = beside_trl(runs, published_results(STUDY), study.seeds)
    except ValueError as error:
        parser.error(str(error))
    paces, sides = [], {"TRL": _time_trl, "gvm": _time_ours}
    for trial in tqdm([Trial(name, run["seed"], results[name].learning_rate) for run in runs for name in sides]):
        folder = Path(tempfile.mkdtemp(prefix="pace-"))  # it stays after a failure, whose message names a log in it
        paces.append(sides[trial.design](study, trial, folder))
        shutil.rmtree(folder)
        tqdm.write(f"{trial}: {paces[-1].seconds} s for {paces[-1].tokens} tokens")
    if options.publish:
        PACES.write_text(json.dumps([pace._asdict() for pace in paces], indent=1) + "\n")
    print(pace_table(results, runs, published_runs(STUDY), paces))


if __name__ == "__main__":
    main()
