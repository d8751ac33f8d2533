"""Extracts from finished runs what a comparison needs, a few kilobytes each, so that readers can repeat it.

    python -m benchmarks.kept_runs runs/gvm-* runs/uniform-* records
    gvm compare records/*

The result is a run directory: job.yaml, status.json, and metrics.jsonl with accuracy, budget, times and error.
"""

import argparse
import json
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

from gvm_api.status import JobStatus

FIGURES = (
    "iteration",
    "step",
    "eval",
    "elapsed_seconds",
    "seconds",
    "learning_rate",
    "num_samples_pilot",
    "num_samples_main",
    "samples_total",
    "tokens_generated_pilot",
    "tokens_generated_main",
    "tokens_total",
    "accept_rate",
    "predicted_error",
    "predicted_error_uniform",
    "realised_variance",
    "realised_variance_uniform",
    "policy_version",
)


def keep(run_dir: Path, folder: Path) -> Path:
    """Copy a run into a directory, under its own name.

    Raises:
        ValueError: it has not finished, or was already copied.
    """
    status = JobStatus.model_validate_json((run_dir / "status.json").read_text(), extra="ignore")
    if status.phase != "Succeeded":
        raise ValueError(f"{run_dir} is {status.phase}; keep runs that have succeeded")
    kept = folder / run_dir.name
    if kept.exists():
        raise ValueError(f"{kept} exists; remove it, or give another folder")
    lines = [json.loads(line) for line in (run_dir / "metrics.jsonl").read_text().splitlines()]
    kept.mkdir(parents=True)
    shutil.copy(run_dir / "job.yaml", kept)
    said = {"phase": status.phase, "startTime": status.start_time, "restarts": status.restarts}
    (kept / "status.json").write_text(json.dumps(said) + "\n")
    with (kept / "metrics.jsonl").open("w") as file:
        for line in lines:
            known = {name: line[name] for name in FIGURES if line.get(name) is not None}
            file.write(json.dumps(known) + "\n")
    return kept


def main(arguments: Sequence[str] | None = None) -> None:
    """Extract the given runs."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("runs", nargs="+", type=Path, metavar="RUN_DIR", help="files among them are passed over")
    parser.add_argument("folder", type=Path)
    options = parser.parse_args(arguments)
    try:
        for run_dir in (path for path in options.runs if path.is_dir()):
            print(keep(run_dir, options.folder))
    except (OSError, ValueError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
