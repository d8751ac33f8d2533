"""Runs the trials that a study lacks, each in a new process. An interruption loses only those that are running."""

import hashlib
import multiprocessing
import os
import sys
from collections.abc import Callable
from multiprocessing.connection import wait
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any

from benchmarks.studies.progress import Progress
from benchmarks.studies.records import read_records
from benchmarks.studies.study import Study, Trial

_IMPORTS = ["benchmarks.studies.training", "datasets", "transformers.models.qwen2.modeling_qwen2"]
"""Imported once for all runs, because that takes longer than a small run."""


def complete(study: Study, file: Path, folder: Path, *, parallel: int = 1, only_tunes: bool = False) -> Progress:
    """Add the missing records to `file`. Data, models and runs that may continue are kept in `folder`.

    Raises:
        ChildProcessError: a run failed. The others that had begun were finished first.
        ValueError: the records cannot be used.
    """
    running: dict[Trial, BaseProcess] = {}
    try:
        while True:
            progress = Progress(study, records := read_records(file))
            waiting = [t for t in progress.missing if t not in running and (t.split == "tune" or not only_tunes)]
            waiting.sort(key=lambda trial: trial.seed)  # so that an interrupted study can compare all designs
            for trial in waiting[: parallel - len(running)]:
                inputs = prepare_task(study, folder / study.task)
                if any(record.inputs != inputs for record in records.values()):
                    raise ValueError(
                        f"the runs in {file} did not start from the data and model in {folder / study.task}; "
                        "give --records a new folder, to run all designs here"
                    )
                print(f"{study.name}: {len(progress.missing)} known runs left; starting {trial}", file=sys.stderr)
                running[trial] = _start(_run, study, trial, folder, file, inputs)
            if not running:
                return progress
            ended = wait([process.sentinel for process in running.values()])  # a run has its own deadlines
            for trial in [trial for trial, process in running.items() if process.sentinel in ended]:
                _join(running.pop(trial), f"{study.name}: {trial}")
    finally:
        for process in running.values():
            process.join()


def prepare_task(study: Study, task: Path) -> str:
    """Prepare the task unless that is done, and return `Record.inputs`."""
    if not (task / "complete").exists():
        task.mkdir(parents=True, exist_ok=True)
        in_new_process(study.prepare, task)
        (task / "complete").touch()
    files = sorted([*task.glob("*.jsonl"), *task.glob("*/*.safetensors")])
    return hashlib.sha256(b"".join(map(Path.read_bytes, files))).hexdigest()[:8]


def _run(study: Study, trial: Trial, folder: Path, file: Path, inputs: str) -> None:
    from benchmarks.studies.training import run_trial  # reading records needs no torch

    starts = (
        record.curve[0]
        for other, record in read_records(file).items()
        if other.split == trial.split == "eval" and (other.seed == trial.seed or study.has_fixed_start)
    )
    start = next(starts, None) if study.has_common_start else None
    run_trial(study, trial, folder, start).model_copy(update={"inputs": inputs}).append_to(file)


def in_new_process(function: Callable[..., None], *arguments: Any) -> None:
    """Call a function that changes its process. Raises ChildProcessError if it fails."""
    _join(_start(function, *arguments), "a step of the study")


def _start(function: Callable[..., None], *arguments: Any) -> BaseProcess:
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # NumPy's threads would wait for the cores of other runs
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload(_IMPORTS)
    process = context.Process(target=function, args=arguments)
    process.start()
    return process


def _join(process: BaseProcess, what: str) -> None:
    process.join()
    if process.exitcode:
        raise ChildProcessError(f"{what} ended with exit code {process.exitcode}; repeat the command to continue")
