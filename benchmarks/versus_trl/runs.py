"""Whole runs in turn: the duration of an iteration, and held-out accuracy by training time."""

import argparse
import json
import math
import shutil
import subprocess
import sys
import time
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Any

import psutil
from benchmarks.versus_trl.job import dr_grpo, written
from benchmarks.versus_trl.process import lines, trl
from benchmarks.versus_trl.times import Times, compared, ratios, spread

Curve = list[tuple[float, float]]
"""Seconds of training, and the held-out accuracy after them."""


def compare_runs(options: argparse.Namespace, job: dict[str, Any]) -> dict[str, Any]:
    """Whole runs in turn, seed by seed."""
    designs = {"trl": dr_grpo(job, options.samples), "dr_grpo": dr_grpo(job, options.samples), "gvm": job}
    times: dict[str, list[Times]] = {design: [] for design in designs}
    curves: dict[str, list[Curve]] = {design: [] for design in designs}
    for seed in options.seeds:
        for design, spec in designs.items():
            file = written(spec, options.folder / f"{design}-{seed}.yaml", seed, options)
            took, curve = trl_run(options, file) if design == "trl" else own_run(options, file)
            times[design] += took[1:]  # the first one warms up
            curves[design].append(curve)
    reached = min(max(accuracy for _, accuracy in curve) for each in curves.values() for curve in each)
    seconds = {design: [seconds_to(curve, reached) for curve in each] for design, each in curves.items()}
    return {
        "iterations": {design: compared(times[design], times["trl"]) for design in ("dr_grpo", "gvm")},
        "accuracy": reached,
        "seconds_to_accuracy": seconds,
        "ratio_to_accuracy": {design: spread(ratios(seconds[design], seconds["trl"])) for design in ("dr_grpo", "gvm")},
        "curves": curves,
    }


def trl_run(options: argparse.Namespace, file: Path) -> tuple[list[Times], Curve]:
    """The same for TRL."""
    arguments = ("--iterations", str(options.iterations), "--every", str(options.every))
    with trl(options, file, *arguments) as process:
        *times, last = lines(process)
    # Only the iterations that `own_run` times, those without an evaluation, so that they can be compared in pairs.
    return [each for number, each in enumerate(times[:-1], start=1) if number % options.every], last["curve"]


def own_run(options: argparse.Namespace, file: Path) -> tuple[list[Times], Curve]:
    """Duration of each iteration of `gvm run`, and accuracies by training time, without evaluations."""
    run_dir = options.folder / file.stem
    shutil.rmtree(run_dir, ignore_errors=True)  # or the records of an earlier call would be read
    metrics = run_dir / "metrics.jsonl"
    seen: list[float] = []
    command = [sys.executable, "-m", "gvm_cli.main", "run", "--quiet", str(file), "--run-dir", str(run_dir)]
    with subprocess.Popen(command, stdout=sys.stderr) as process:
        while process.poll() is None:
            time.sleep(0.1)
            written = len(metrics.read_text().splitlines()) if metrics.exists() else 0
            seen += [processor_seconds(process.pid)] * (written - len(seen))
    if process.returncode:
        raise RuntimeError(f"gvm run ended with exit code {process.returncode}; its logs are in {run_dir}/logs")
    times: list[Times] = []
    curve: Curve = []
    spent = 0.0
    for number, line in enumerate(map(json.loads, metrics.read_text().splitlines())):
        seconds = line["seconds"]["total"] - line["seconds"]["evaluate"] - line["seconds"]["checkpoint"]
        if number:
            spent += seconds
            if not line.get("eval"):  # evaluations take processor time too
                times.append({"seconds": seconds, "cpu_seconds": seen[number] - seen[number - 1]})
        if line.get("eval"):
            curve.append((spent, next(iter(line["eval"].values()))["accuracy"]))
    return times, curve


def processor_seconds(pid: int) -> float:
    """Processor time of a process and all its descendants."""
    total = 0.0
    with suppress(psutil.Error):  # it has ended
        for each in [psutil.Process(pid), *psutil.Process(pid).children(recursive=True)]:
            with suppress(psutil.Error):
                total += sum(each.cpu_times()[:4])  # its own, and those of its finished children
    return total


def seconds_to(curve: Curve, accuracy: float) -> float:
    """Time at which a curve first reaches an accuracy, linear between evaluations."""
    for (earlier, low), (later, high) in pairwise(curve):
        if high >= accuracy:
            return earlier + (later - earlier) * max(0.0, accuracy - low) / max(high - low, 1e-9)
    return math.inf
