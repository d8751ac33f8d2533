"""Runs the trials of a study, each in a process of its own. A second call continues where the first one stopped."""

import json
import shutil
import statistics
import subprocess
import sys
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from typing import NoReturn, TypeAlias

from benchmarks.convergence.results import late_accept_rate, read_curve
from benchmarks.convergence.studies import DATA, Scores, Study, Trial
from benchmarks.job_files import read_job
from tqdm import tqdm

from gvm_api import yaml_format

Progress: TypeAlias = "tqdm[NoReturn]"
"""Counts the runs of all studies of a call."""


def link_data(folder: Path | None, studies: Iterable[Study]) -> None:
    """Make DATA a link to the folder, if a study reads from there.

    Raises:
        ValueError: a study needs data that is not there.
    """
    if not any(Path(read_job(study.job)["spec"]["dataset"]["path"]).parent == DATA for study in studies):
        return
    for name in ("train.jsonl", "tune.jsonl", "eval.jsonl"):
        if not (file := (folder or DATA) / name).is_file():
            raise ValueError(
                f"{file} does not exist; give --data a folder of word problems, see benchmarks/results/studies.md"
            )
    if folder and folder.resolve() != DATA.resolve():
        if DATA.exists():
            raise ValueError(f"{DATA} has other data than --data {folder}; remove it, and the runs that used it")
        DATA.parent.mkdir(exist_ok=True)
        DATA.unlink(missing_ok=True)
        DATA.symlink_to(folder.resolve())


def run_trials(
    study: Study, trials: Sequence[Trial], folder: Path, parallel: int, progress: Progress
) -> dict[Trial, Path]:
    """Finish all trials, `parallel` at a time, and return their run directories.

    Raises:
        ValueError: the folder has a run of the same name with other settings.
        ChildProcessError: a run failed.
    """
    folder = folder / "lab" if study.lab else folder
    run_dirs = {trial: folder / str(trial) for trial in trials}
    for trial, run_dir in run_dirs.items():
        _write_job(study, trial, run_dir)
    unfinished = [run_dir for run_dir in run_dirs.values() if not has_succeeded(run_dir)]
    if num_done := len(trials) - len(unfinished):
        tqdm.write(
            f"{folder}: {num_done} of {len(trials)} runs are done; remove them if the code has changed", file=sys.stderr
        )
        progress.total -= num_done  # they take no time, so they must not count towards the speed
    progress.set_description(str(folder))
    pool = ThreadPoolExecutor(parallel)
    try:
        runs = [pool.submit(_run, run_dir, lab=study.lab) for run_dir in unfinished]
        for run in as_completed(runs):
            run.result()
            progress.update()
    finally:
        pool.shutdown(cancel_futures=True)
    return run_dirs


def tune(study: Study, designs: Sequence[str], folder: Path, parallel: int, progress: Progress) -> Scores:
    """Try each of the study's learning rates with these designs. Raises the same errors as `run_trials`."""
    if study.tuning is None:
        return {}
    rates, seeds = study.tuning.learning_rates, study.tuning.seeds
    trials = [Trial(design, seed, rate) for seed in seeds for design in designs for rate in rates]
    run_dirs = run_trials(study.for_tuning(study.tuning), trials, folder / "tuning", parallel, progress)
    final = {
        trial: late_accept_rate(run_dir) if study.tuning.by == "training" else read_curve(run_dir).accuracy[-1]
        for trial, run_dir in run_dirs.items()
    }
    return {
        design: {rate: statistics.fmean(final[Trial(design, seed, rate)] for seed in seeds) for rate in rates}
        for design in designs
    }


def _write_job(study: Study, trial: Trial, run_dir: Path) -> None:
    job, file = study.manifest(trial), Path(f"{run_dir}.yaml")
    if run_dir.exists() and not (file.exists() and read_job(file) == job):
        raise ValueError(f"{run_dir} was run with other settings; remove it, or give another --folder")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(yaml_format.dump(job))


def has_succeeded(run_dir: Path) -> bool:
    """Whether the run in this directory is finished."""
    status = run_dir / "status.json"
    return status.exists() and json.loads(status.read_text())["phase"] == "Succeeded"


def _run(run_dir: Path, *, lab: bool) -> None:
    runner = ["benchmarks.lab"] if lab else ["gvm_cli.main", "run", "--quiet"]
    command = [sys.executable, "-m", *runner, f"{run_dir}.yaml", "--run-dir", str(run_dir)]
    with Path(f"{run_dir}.log").open("w") as log:
        code = subprocess.run(command, check=False, stdout=log, stderr=log).returncode
    if code:
        raise ChildProcessError(f"{run_dir.name} exited with code {code}; see {log.name}, then repeat the command")
    (run_dir / "checkpoints/best").unlink(missing_ok=True)
    for checkpoint in run_dir.glob("checkpoints/iteration-*"):  # gigabytes per run; the final model stays
        shutil.rmtree(checkpoint)
    curve = read_curve(run_dir)
    if len(curve.accuracy) > 1:
        tqdm.write(f"{run_dir.name}: {curve.accuracy[-1]:.3f} after {curve.tokens[-1]:,.0f} tokens", file=sys.stderr)
