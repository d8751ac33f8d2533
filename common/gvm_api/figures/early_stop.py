"""Whether a run ends before maxIterations. It follows from the records, so a resumed run decides the same."""

from collections.abc import Sequence
from pathlib import Path

from gvm_api.figures.best import best_of
from gvm_api.figures.evaluations import values_of
from gvm_api.figures.health.collapse import find_collapse
from gvm_api.figures.wording import counted
from gvm_api.iteration import IterationRecord
from gvm_api.run_directory import RunDirectory
from gvm_api.spec import JobSpec


def stop_reason(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """Why `evaluation.stop` ends the run after these records, e.g. "accuracy has reached 0.5". Empty if it goes on."""
    evaluation, stop = spec.evaluation, spec.evaluation.stop
    if stop is None or (best := best_of(lines, evaluation)) is None:
        return ""
    iteration, every = lines[-1].iteration, evaluation.every_iterations
    if iteration >= spec.algorithm.max_iterations:
        return ""
    metric, target = (
        ("mean reward", stop.at_reward) if evaluation.metric == "reward" else ("accuracy", stop.at_accuracy)
    )
    if target is not None and best.value >= target:
        return f"{metric} has reached {target:g}"
    # A tie is no improvement, or a plateau would never end the run.
    if stop.patience is not None and iteration // every - best.iterations[0] // every >= stop.patience:
        return f"{metric} has not improved in {counted(stop.patience, 'evaluation')}"
    return ""


def recorded_stop_message(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """Why the run ends early after the last of these records, and which model to use. Empty if it goes on."""
    return collapse_stop_message(spec, lines) or score_stop_message(spec, lines)


def collapse_stop_message(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """The message if `learner.stopOnCollapse` ends the run."""
    if not spec.learner.stop_on_collapse or find_collapse(spec, lines) is None:
        return ""
    last, model = lines[-1], "no checkpoint is from before that"
    if last.iteration >= spec.algorithm.max_iterations:
        return ""
    if last.last_good_checkpoint is not None:
        model = f"the last good model is {RunDirectory(Path()).checkpoint(last.last_good_checkpoint) / 'model'}"
    return f"stopped early after iteration {last.iteration}, because the model has collapsed; {model}"


def score_stop_message(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """`stop_reason` as a sentence that also names the best checkpoint."""
    if not (reason := stop_reason(spec, lines)) or (best := best_of(lines, spec.evaluation)) is None:
        return ""
    # Releases before 0.6.0, whose scores have no fingerprint, only kept the first model of a tie.
    saved = {line.iteration for line in lines if any(score.fingerprint for score in line.scores.values())}
    model = RunDirectory(Path()).checkpoint(best.latest_among(saved) or best.iterations[0]) / "model"
    name = spec.evaluation.datasets[0].name
    after_sft = values_of(lines, name, spec.evaluation.metric).get(0) if spec.sft else None
    return (
        f"stopped early after iteration {lines[-1].iteration}, because {reason}; the best model is {model}, with "
        f"{best.value:.3f} on {name}{'' if after_sft is None else f' (SFT alone: {after_sft:.3f})'}"
    )


def has_ended(spec: JobSpec, lines: Sequence[IterationRecord]) -> bool:
    """Whether the last of these records is that of the job's last iteration."""
    if not lines:
        return False
    return lines[-1].iteration >= spec.algorithm.max_iterations or bool(recorded_stop_message(spec, lines))
