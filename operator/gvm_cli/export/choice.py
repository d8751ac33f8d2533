"""Which of a run's models to export, and what the run has recorded about it."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from gvm_api.figures.early_stop import recorded_stop_message
from gvm_api.figures.evaluations import best_iteration
from gvm_api.iteration import IterationRecord
from gvm_api.run_directory import RunDirectory
from gvm_api.spec import JobSpec
from gvm_cli.records.run_directory import read_status


@dataclass(frozen=True, kw_only=True, slots=True)
class Chosen:
    """A model in a run directory."""

    iteration: int
    role: str
    """best, final, latest (of a run that has not finished), or empty if it was chosen by its number."""
    model: Path
    checkpoint: Path | None
    """None if only checkpoints/final is left."""


def choose(run: RunDirectory, spec: JobSpec, lines: Sequence[IterationRecord], asked: str | None) -> Chosen:
    """The model for `--checkpoint`: best, final or an iteration. By default the best if it was kept, else the final.

    The best is found in the records, because earlier releases and mirrors have no checkpoints/best.

    Raises:
        ValueError: the run has no such model.
    """
    kept, sets = run.find_checkpoints(), spec.evaluation.datasets
    best = best_iteration(lines, sets[0].name) if sets else None

    def of(iteration: int, role: str) -> Chosen:
        checkpoint = kept.get(iteration)
        model = run.final_model if checkpoint is None else checkpoint / "model"
        return Chosen(iteration=iteration, role=role, model=model, checkpoint=checkpoint)

    last = lines[-1].iteration if _has_finished(run, spec, lines) else None
    available = sorted({*kept, *([] if last is None else [last])})
    if not available:
        raise ValueError(f"{run.path}: has no checkpoint yet, so there is nothing to export")
    if asked in (None, "best") and best is not None and best in available:
        return of(best, "best")
    if asked in (None, "final"):
        return of(available[-1], "latest") if last is None else of(last, "final")
    if asked is not None and asked.isdecimal() and int(asked) in available:
        return of(int(asked), "")
    fault = f"{run.path} has no such checkpoint"
    if asked == "best":
        fault = "the run has no evaluation after training" if best is None else f"iteration {best} was not kept"
    raise ValueError(f"--checkpoint {asked}: {fault}; choose final, or an iteration: {', '.join(map(str, available))}")


def _has_finished(run: RunDirectory, spec: JobSpec, lines: Sequence[IterationRecord]) -> bool:
    """Whether checkpoints/final is the model of the last record. It is an older one while a run is trained further."""
    if not lines or not run.final_model.is_dir():
        return False
    has_ended = lines[-1].iteration >= spec.algorithm.max_iterations or bool(recorded_stop_message(spec, lines))
    phase = read_status(run.path).phase
    return phase == "Succeeded" or (phase == "Pending" and has_ended)  # a copy from a cluster has no status


def hub_commits(chosen: Chosen) -> Mapping[str, str] | None:
    """The commits of the models that the run took from the hub, by ID. None if the checkpoint does not say."""
    if chosen.checkpoint is None or checkpoint_format(chosen) < 3:
        return None
    file = chosen.checkpoint / "hub.json"
    return dict(json.loads(file.read_bytes())["commits"]) if file.exists() else {}


def checkpoint_format(chosen: Chosen) -> int:
    """See docs/run-directory.md. 0 for release 0.1.0, and if it is unknown."""
    return (
        0
        if chosen.checkpoint is None
        else int(json.loads((chosen.checkpoint / "loop.json").read_bytes()).get("format", 0))
    )
