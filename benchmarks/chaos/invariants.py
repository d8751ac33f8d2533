"""What must be true of a finished run, whatever was done to its processes."""

import json
import math
import sqlite3
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow.dataset as ds
from benchmarks.chaos.victims import left_of
from safetensors.numpy import load_file

from gvm_api.iteration import IterationRecord
from gvm_cli.records import local_runs

_HALF_DONE = (".writing-*", ".deleting-*", ".*.writing", "*.tmp", ".probe-*", "*.partial", ".restoring-*")


def faults(
    run_dir: Path,
    undisturbed: Path,
    *,
    temporary: Path,
    segments: set[str],
    tolerance: float = 0.0,
    is_repeatable: bool = True,
) -> list[str]:
    """The problems with a run; empty if all is well.

    Args:
        run_dir: directory of the disturbed run.
        undisturbed: directory of a run of the same job without disturbances.
        temporary: directory that its processes had for temporary files.
        segments: shared memory segments that they used.
        tolerance: largest absolute difference between the final weights of the two runs.
        is_repeatable: whether they must have the same samples and weights, and not only the same prompts.
    """
    return [
        *_of_records(run_dir, undisturbed, is_repeatable),
        *(_of_samples if is_repeatable else _of_prompts)(run_dir, undisturbed),
        *_of_weights(run_dir, undisturbed, tolerance if is_repeatable else math.inf),
        *_left(run_dir, temporary, segments),
    ]


def _of_records(run_dir: Path, undisturbed: Path, is_repeatable: bool) -> Iterator[str]:
    """Each iteration is recorded once, and lines, plans, samples and the ledger have the same counts and verdicts."""
    phase = local_runs.read_status(run_dir).phase
    if phase != "Succeeded":
        yield f"status.json says {phase}"
    lines, expected = local_runs.read_metrics(run_dir), local_runs.read_metrics(undisturbed)
    if (iterations := [line.iteration for line in lines]) != list(range(len(expected))):
        yield f"metrics.jsonl has iterations {iterations}"
        return
    for line, usual in zip(lines, expected, strict=True):
        if is_repeatable and _verdicts(line) != _verdicts(usual):
            yield f"iteration {line.iteration} has the verdicts {_verdicts(line)}, and undisturbed {_verdicts(usual)}"
    counts = {
        "metrics.jsonl": (lines[-1].samples_total, lines[-1].tokens_total),
        "samples/": _sampled(run_dir),
        "the ledger": _counted(run_dir),
    }
    if is_repeatable:
        counts["an undisturbed run"] = expected[-1].samples_total, expected[-1].tokens_total
    if len(set(counts.values())) > 1:
        yield "samples and tokens differ: " + ", ".join(f"{where} has {count}" for where, count in counts.items())
    plans = [json.loads(path.read_text()) for path in sorted((run_dir / "plans").glob("*.json"))]
    planned = sum(sum(plan["pilot_sizes"]) + sum(plan["sample_sizes"]) for plan in plans)
    if planned != lines[-1].samples_total:
        yield f"plans/ have {planned} samples, metrics.jsonl {lines[-1].samples_total}"


def _verdicts(line: IterationRecord) -> list[object]:
    return [line.accept_rate, *((score.accuracy, score.num_unjudged) for score in line.scores.values())]


def _sampled(run_dir: Path) -> tuple[int, int]:
    tokens = ds.dataset(sorted((run_dir / "samples").glob("*.parquet"))).to_table(columns=["num_tokens"])
    return tokens.num_rows, sum(tokens["num_tokens"].to_pylist())


def _counted(run_dir: Path) -> tuple[int, int]:
    database = sqlite3.connect(run_dir / "allocator.sqlite")
    totals = json.loads(database.execute("SELECT totals FROM jobs").fetchone()[0])
    database.close()
    return totals["numPilot"] + totals["numMain"], totals["numTokens"]


def _of_samples(run_dir: Path, undisturbed: Path) -> Iterator[str]:
    """Both runs have drawn the same tokens."""
    for expected in sorted((undisturbed / "samples").glob("*.parquet")):
        actual = run_dir / "samples" / expected.name
        if not actual.exists() or _tokens(actual) != _tokens(expected):
            yield f"samples/{expected.name} has other tokens than in an undisturbed run"
            return


def _of_prompts(run_dir: Path, undisturbed: Path) -> Iterator[str]:
    """Each iteration has considered the same prompts in both runs, and has all the samples that it planned."""
    for expected in sorted((undisturbed / "plans").glob("*.json")):
        file, samples = run_dir / "plans" / expected.name, run_dir / "samples" / f"{expected.stem}.parquet"
        if not (file.exists() and samples.exists()):
            yield f"{expected.stem} lacks its plan or its samples"
            return
        plan = json.loads(file.read_text())
        if plan["prompt_ids"] != json.loads(expected.read_text())["prompt_ids"]:
            yield f"plans/{file.name} has other prompts than in an undisturbed run"
        planned = Counter(dict(zip(plan["prompt_ids"], plan["sample_sizes"], strict=True)))
        if Counter(row["prompt_id"] for row in _tokens(samples)) != planned:
            yield f"samples/{samples.name} does not have the samples of its plan"


def _tokens(file: Path) -> list[dict[str, Any]]:
    columns = ["prompt_id", "stage", "index", "token_ids"]
    return ds.dataset(file).to_table(columns=columns).to_pylist()  # type: ignore[no-any-return]


def _of_weights(run_dir: Path, undisturbed: Path, tolerance: float) -> Iterator[str]:
    actual, expected = (path / "checkpoints" / "final" / "model.safetensors" for path in (run_dir, undisturbed))
    if not actual.exists():
        yield f"there is no {actual}"
        return
    weights = load_file(actual)
    apart = max(float(np.abs(weights[name] - weight).max()) for name, weight in load_file(expected).items())
    if not apart <= tolerance:  # NaN is a fault too
        yield f"the final weights differ by up to {apart:.2g} from those of an undisturbed run"


def _left(run_dir: Path, temporary: Path, segments: set[str]) -> Iterator[str]:
    for process in left_of(str(run_dir)):
        command = " ".join(process.cmdline()).replace(sys.executable, "python").replace(str(run_dir), "RUN_DIR")
        yield f"process {process.pid} is left: {command[:100]}"
    half_done = [path for pattern in _HALF_DONE for path in run_dir.rglob(pattern)]
    shared = [path for path in map(Path, segments) if path.exists()]
    for path in [*temporary.iterdir(), *half_done, *shared, *run_dir.glob("processes.json")]:
        yield f"{path} is left"
