"""Whole runs in turn: the duration of an iteration, and held-out accuracy by training time and by tokens."""

import argparse
import json
import shutil
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import psutil
from benchmarks.versus_trl.job import dr_grpo, written
from benchmarks.versus_trl.process import lines, trl
from benchmarks.versus_trl.times import Times, compared, ratios, spread

from gvm_cli.records.curves import first_reach

COSTS = ("seconds", "tokens")


class Point(NamedTuple):
    """Seconds of training and generated tokens, and the held-out accuracy after them."""

    seconds: float
    tokens: float
    accuracy: float


Curve = list[Point]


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
    reached = min(max(point.accuracy for point in curve) for each in curves.values() for curve in each)
    return {
        "iterations": {design: compared(times[design], times["trl"]) for design in ("dr_grpo", "gvm")},
        "accuracy": reached,
        **{f"{cost}_to_accuracy": _to_accuracy(curves, cost, reached) for cost in COSTS},
        "curves": curves,
    }


def trl_run(options: argparse.Namespace, file: Path) -> tuple[list[Times], Curve]:
    """The same for TRL."""
    arguments = ("--iterations", str(options.iterations), "--every", str(options.every))
    with trl(options, file, *arguments) as process:
        *times, last = lines(process)
    curve = [Point(*point) for point in last["curve"]]
    # Only the iterations that `own_run` times, those without an evaluation, so that they can be compared in pairs.
    return [each for number, each in enumerate(times[:-1], start=1) if number % options.every], curve


def own_run(options: argparse.Namespace, file: Path) -> tuple[list[Times], Curve]:
    """Duration of each iteration of `gvm run`, and its curve. Neither includes evaluations."""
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
            curve.append(Point(spent, line.get("tokens_total") or 0, next(iter(line["eval"].values()))["accuracy"]))
    return times, curve


def processor_seconds(pid: int) -> float:
    """Processor time of a process and all its descendants."""
    total = 0.0
    with suppress(psutil.Error):  # it has ended
        for each in [psutil.Process(pid), *psutil.Process(pid).children(recursive=True)]:
            with suppress(psutil.Error):
                total += sum(each.cpu_times()[:4])  # its own, and those of its finished children
    return total


def _to_accuracy(curves: dict[str, list[Curve]], cost: str, accuracy: float) -> dict[str, Any]:
    """What each design spends until it first has an accuracy, linear between evaluations, and TRL's cost over it."""
    spent = {}
    for design, each in curves.items():
        points = Point(*np.moveaxis(np.array(each), -1, 0))  # each of shape (seeds, evaluations)
        targets = np.full(len(each), accuracy)
        spent[design] = first_reach(getattr(points, cost), np.asarray(points.accuracy), targets).tolist()
    return {design: {"cost": spread(own), "ratio": spread(ratios(own, spent["trl"]))} for design, own in spent.items()}
