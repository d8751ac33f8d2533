"""Whether `evaluation.stop` ends a run. It follows from the best evaluation, so a resumed run decides the same."""

from collections.abc import Sequence
from pathlib import Path

from gvm_api.figures.summary import counted
from gvm_api.iteration import IterationRecord
from gvm_api.run_directory import RunDirectory
from gvm_api.spec import JobSpec

STOPPED = "stopped early"
"""Start of the message of such a run."""


def stop_message(spec: JobSpec, *, iteration: int, best_iteration: int | None, best_accuracy: float | None) -> str:
    """Why the run ends after this iteration, and which checkpoint is the best. Empty if it goes on."""
    stop, every = spec.evaluation.stop, spec.evaluation.every_iterations
    if stop is None or best_iteration is None or best_accuracy is None or iteration >= spec.algorithm.max_iterations:
        return ""
    if stop.at_accuracy is not None and best_accuracy >= stop.at_accuracy:
        why = f"accuracy has reached {stop.at_accuracy:g}"
    elif stop.patience is not None and iteration // every - best_iteration // every >= stop.patience:
        why = f"accuracy has not improved in {counted(stop.patience, 'evaluation')}"
    else:
        return ""
    best = RunDirectory(Path()).checkpoint(best_iteration) / "model"
    return (
        f"{STOPPED} after iteration {iteration}, because {why}; the best model is {best}, with {best_accuracy:.3f} on "
        f"{spec.evaluation.datasets[0].name}"
    )


def recorded_stop_message(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """`stop_message` after the last of a run's records."""
    if spec.evaluation.stop is None:
        return ""
    name = spec.evaluation.datasets[0].name
    scores = {
        line.iteration: score.accuracy for line in lines if line.iteration and (score := (line.eval or {}).get(name))
    }
    best = max(scores, key=lambda iteration: scores[iteration] or 0.0, default=None)
    if best is None:
        return ""
    return stop_message(spec, iteration=lines[-1].iteration, best_iteration=best, best_accuracy=scores[best])
