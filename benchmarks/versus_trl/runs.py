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
from benchmarks.studies.picture import draw
from benchmarks.versus_trl.job import dr_grpo, written
from benchmarks.versus_trl.process import lines, trl
from benchmarks.versus_trl.times import Times, compared, ratios, spread

from gvm_api.iteration import IterationRecord
from gvm_cli.compare import costs
from gvm_cli.records.curves import FloatArray, first_reach

COSTS = ("tokens", "seconds")
_LABELS = {"gvm": "ours, the job file as it is", "dr_grpo": "ours, Dr. GRPO", "trl": "TRL, Dr. GRPO"}


class Curve(NamedTuple):
    """A run at each of its evaluations."""

    accuracy: FloatArray
    tokens: FloatArray
    seconds: FloatArray
    updates: FloatArray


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
    drawn = {
        label: np.array([np.c_[c.tokens, c.seconds, c.accuracy] for c in curves[design]])
        for design, label in _LABELS.items()
    }
    draw(drawn, ("generated tokens", "seconds of sampling and training"), options.folder / "accuracy.png")
    reached = min(float(curve.accuracy.max()) for seed_curves in curves.values() for curve in seed_curves)
    have_learned = all(curve.accuracy[0] < reached for seed_curves in curves.values() for curve in seed_curves)
    return {
        "iterations": {design: compared(times[design], times["trl"]) for design in ("dr_grpo", "gvm")},
        "accuracy": reached,
        **{f"{cost}_to_accuracy": _to_accuracy(curves, cost, reached) for cost in COSTS if have_learned},
        "curves": {
            design: [{name: values.tolist() for name, values in curve._asdict().items()} for curve in seed_curves]
            for design, seed_curves in curves.items()
        },
    }


def trl_run(options: argparse.Namespace, file: Path) -> tuple[list[Times], Curve]:
    """Duration of each iteration of TRL, and its curve. Neither includes evaluations."""
    arguments = ("--iterations", str(options.iterations), "--every", str(options.every))
    with trl(file, *arguments, "--micro-batches", str(options.micro_batches)) as process:
        *times, last = lines(process)
    curve = Curve(*np.array(last["curve"], dtype=float).T)
    # Only the iterations that `own_run` times, those without an evaluation, so that they can be compared in pairs.
    return [duration for number, duration in enumerate(times[:-1], start=1) if number % options.every], curve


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
    for number, line in enumerate(map(json.loads, metrics.read_text().splitlines())):
        if number and not line.get("eval"):  # evaluations take processor time too
            seconds = line["seconds"]["total"] - line["seconds"]["checkpoint"]
            times.append({"seconds": seconds, "cpu_seconds": seen[number] - seen[number - 1]})
    return times, _read_curve(metrics)


def _read_curve(metrics: Path) -> Curve:
    records = list(map(IterationRecord.model_validate_json, metrics.read_text().splitlines()))
    points = [
        (next(iter(line.scores.values())).accuracy, line.tokens_total or 0, seconds, line.step)
        for line, seconds in zip(records, costs.COSTS["seconds"].spent(records), strict=True)
        if line.scores
    ]
    return Curve(*np.array(points, dtype=float).T)


def processor_seconds(pid: int) -> float:
    """Processor time of a process and all its descendants."""
    total = 0.0
    with suppress(psutil.Error):  # it has ended
        for member in [psutil.Process(pid), *psutil.Process(pid).children(recursive=True)]:
            with suppress(psutil.Error):
                total += sum(member.cpu_times()[:4])  # its own, and those of its finished children
    return total


def _to_accuracy(curves: dict[str, list[Curve]], cost: str, accuracy: float) -> dict[str, Any]:
    """What each design spends until it first has an accuracy, linear between evaluations, and TRL's cost over it."""
    spent = {}
    for design, seed_curves in curves.items():
        points = Curve(*np.stack(seed_curves, axis=1))  # each of shape (seeds, evaluations)
        targets = np.full(len(seed_curves), accuracy)
        spent[design] = first_reach(getattr(points, cost), points.accuracy, targets).tolist()
    return {
        design: {"cost": spread(sums), "ratio": spread(ratios(sums, spent["trl"]))} for design, sums in spent.items()
    }
