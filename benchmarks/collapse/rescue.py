"""Trains at a learning rate that is too high, follows the finding's command, and compares with a good rate.

Every run gets the same number of iterations, including those that it abandons. Call it again to continue.
"""

import argparse
import json
import re
import tempfile
from dataclasses import replace
from pathlib import Path
from statistics import fmean
from typing import Any

from benchmarks.studies.records import PUBLISHED
from benchmarks.studies.runner import in_new_process, prepare_task
from benchmarks.studies.study import Design, Study, Trial, sampling
from benchmarks.studies.tasks import examples

from gvm_runs.directory import RunDirectory
from gvm_runs.figures.evaluations import values_of
from gvm_runs.rewind import ANNOTATION, Rewind
from gvm_runs.verdicts.collapse import collapse_finding
from gvm_runs.verdicts.good_models import GoodModels

_TASKS = {task.name: task for task in (examples.ARITHMETIC, examples.SORTING, examples.FIRST)}
_GROUPS = Design({"algorithm.name": "grpo"} | sampling("gvm_auto", 0.5, 128))
_GOOD_RATE, _FACTORS = 1e-4, (4, 10)


def _train(manifest: dict[str, Any], run: RunDirectory, study: Study) -> None:
    from benchmarks.studies.training import train  # reading records needs no torch

    train(manifest, run.path, study)


def _run(study: Study, trial: Trial, folder: Path, *, is_guarded: bool) -> dict[str, Any]:
    """The accuracies at the start and at the end, and each return as the iterations from and to which it went."""
    manifest, returns = study.manifest(trial, folder), list[tuple[int, int]]()
    spec = manifest["spec"]
    spec["learner"]["stopOnCollapse"], spec["storage"] = is_guarded, {"saveSamples": False}
    with tempfile.TemporaryDirectory() as scratch:
        run = RunDirectory(Path(scratch, "run"))
        while True:
            in_new_process(_train, manifest, run, study)
            lines = run.read_metrics().records
            accuracies = values_of(lines, "heldout", "accuracy")
            recorded = run.read_job().spec
            finding = collapse_finding(recorded, lines, GoodModels(recorded, lines)) if is_guarded else None
            if finding is None:
                return {"start": accuracies[0], "end": accuracies[lines[-1].iteration], "returns": returns}
            ((iteration, rate),) = re.findall(r"--iteration (\d+) --set \S+=(\S+)", finding.resume_command)
            returns.append((lines[-1].iteration, int(iteration)))
            num_left = spec["algorithm"]["maxIterations"] - lines[-1].iteration
            if not num_left:
                return {"start": accuracies[0], "end": accuracies[int(iteration)], "returns": returns}
            spec["algorithm"]["maxIterations"], spec["learner"]["learningRate"] = int(iteration) + num_left, float(rate)
            rewind = Rewind(id=f"return-{len(returns)}", iteration=int(iteration))
            manifest["metadata"]["annotations"] = {ANNOTATION: rewind.model_dump_json()}


def _compare(study: Study, trial: Trial, folder: Path) -> dict[str, Any]:
    result = _run(study, trial, folder, is_guarded=True)
    unguarded = _run(study, trial, folder, is_guarded=False) if result["returns"] else result
    return result | {"unguarded": unguarded["end"]}


def _print_rows(task: str, by_factor: dict[int, list[dict[str, Any]]]) -> None:
    def spread(runs: list[dict[str, Any]], key: str) -> str:
        values = [run[key] for run in runs]
        return f"{fmean(values):.2f} ({min(values):.2f} to {max(values):.2f})"

    start, good = (fmean(run[key] for run in by_factor[1]) for key in ("start", "unguarded"))
    for factor, runs in by_factor.items():
        gain = fmean(run["end"] for run in runs) - start
        cells = [f"{task}, from {start:.2f}", f"{factor * _GOOD_RATE:.0e}".replace("e-0", "e-")]
        cells += [f"{sum(bool(run['returns']) for run in runs)} of {len(runs)}"]
        cells += [spread(runs, "unguarded"), spread(runs, "end")]
        cells += [f"{100 * gain / (good - start):.0f} %" if good > start else "no gain"]
        print(f"| {' | '.join(cells)} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tasks", nargs="+", choices=_TASKS)
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--iterations", type=int, default=20)
    parser.add_argument("--records", type=Path, default=PUBLISHED, help="folder of rescue.jsonl")
    parser.add_argument("--folder", type=Path, default=Path("runs/studies"), help="for the tasks' data")
    options = parser.parse_args()
    file, folder = options.records / "rescue.jsonl", options.folder.absolute()
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch()
    records = {record["run"]: record for record in map(json.loads, file.read_text().splitlines())}
    print("| task | rate | went back | without the guard | with it | share of the good rate's gain |")
    print("|---" * 6 + "|")
    for name in options.tasks:
        study, by_factor = replace(_TASKS[name], designs={"groups": _GROUPS}), dict[int, list[dict[str, Any]]]()
        for factor in (1, *_FACTORS):
            for seed in range(study.seeds[-1] + 1, study.seeds[-1] + 1 + options.seeds):
                if (
                    key := f"{name}, {factor} times the rate, seed {seed}, {options.iterations} iterations"
                ) not in records:
                    prepare_task(study, folder / study.task)
                    trial = Trial("groups", factor * _GOOD_RATE, "eval", seed, options.iterations)
                    records[key] = {"run": key} | _compare(study, trial, folder)
                    with file.open("a") as stream:
                        print(json.dumps(records[key]), file=stream)
                by_factor.setdefault(factor, []).append(records[key])
        _print_rows(name, by_factor)


if __name__ == "__main__":
    main()
