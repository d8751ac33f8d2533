"""Whether a run ends before maxIterations. It follows from the records, so a resumed run decides the same."""

from collections.abc import Collection, Sequence
from pathlib import Path

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.spec import JobSpec
from gvm_api.spec.reward import reaches
from gvm_api.status import DefaultModel
from gvm_api.wording import counted
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.cadence import USUAL_INTERVAL
from gvm_runs.figures.evaluations import scores_of, values_of, without_inconclusive
from gvm_runs.migrations import saved_despite_tie
from gvm_runs.verdicts.best import best_of
from gvm_runs.verdicts.good_models import GoodModels


def stop_reason(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """Why `evaluation.stop` ends the run after these records, e.g. "accuracy has reached 0.5". Empty if it goes on."""
    evaluation, stop = spec.evaluation, spec.evaluation.stop
    if stop is None or (best := best_of(lines, evaluation)) is None:
        return ""
    if lines[-1].iteration >= spec.algorithm.max_iterations:
        return ""
    metric = "mean reward" if evaluation.metric == "reward" else "accuracy"
    target = stop.at_reward if evaluation.metric == "reward" else stop.at_accuracy
    if target is not None and reaches(best.value, target):
        return f"{metric} has reached {target:g}"
    # A tie is no improvement, or a plateau would never end the run. The collapse guard's evaluations do not count, and
    # the count begins again after a change of the settings.
    since = max([best.iterations[0], *(line.iteration for line in lines if line.eval_replaced)])
    every = evaluation.every_iterations or USUAL_INTERVAL
    comparable = scores_of(without_inconclusive(lines), evaluation.datasets[0].name)
    regular = [iteration for iteration in comparable if iteration > since and iteration % every == 0]
    if stop.patience is not None and len(regular) >= stop.patience:
        return f"{metric} has not improved in {counted(stop.patience, 'evaluation')}"
    return ""


def recorded_stop_message(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """Why the run ends early after the last of these records, and which model to use. Empty if it goes on."""
    return collapse_stop_message(spec, lines, GoodModels(spec, lines)) or score_stop_message(spec, lines)


def default_model(models: GoodModels, checkpoints: Collection[int]) -> DefaultModel | None:
    """`GoodModels.default` as the status shows it."""
    if (default := models.default(checkpoints)) is None:
        return None
    score = default.score or EvaluationScore()
    return DefaultModel(iteration=default.iteration, accuracy=score.accuracy, reward=score.reward_mean)


def collapse_stop_message(spec: JobSpec, lines: Sequence[IterationRecord], models: GoodModels) -> str:
    """The message if `learner.stopOnCollapse` ends the run."""
    if not models.ends_run or (iteration := lines[-1].iteration) >= spec.algorithm.max_iterations:
        return ""
    kept = models.recorded_checkpoints
    model = good_model_text(default_model(models, kept), models.why_none_is_good(kept))
    return f"stopped early after iteration {iteration}, because the model has collapsed; {model}"


def good_model_text(model: DefaultModel | None, why_none: str) -> str:
    """What is left of a run that has gone wrong, as a clause."""
    if model is None:
        return f"there is no good model, because {why_none}"
    path = RunDirectory(Path()).checkpoint(model.iteration) / "model"
    return f"the best good model is {path}, with {model.scores}" if model.scores else f"the last good model is {path}"


def score_stop_message(spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """`stop_reason` as a sentence that also names the best checkpoint."""
    if not (reason := stop_reason(spec, lines)) or (best := best_of(lines, spec.evaluation)) is None:
        return ""
    stopped = f"stopped early after iteration {lines[-1].iteration}, because {reason}"
    if shortfall := GoodModels(spec, lines).shortfall(best.iteration):
        return f"{stopped}; {shortfall}"
    iteration = best.latest_among(saved_despite_tie(lines)) or best.iterations[0]
    model = RunDirectory(Path()).checkpoint(iteration) / "model"
    name = spec.evaluation.datasets[0].name
    after_sft = values_of(lines, name, spec.evaluation.metric).get(0) if spec.sft else None
    return (
        f"{stopped}; the best model is {model}, with "
        f"{best.value:.3f} on {name}{'' if after_sft is None else f' (SFT alone: {after_sft:.3f})'}"
    )


def has_ended(spec: JobSpec, lines: Sequence[IterationRecord]) -> bool:
    """Whether the last of these records is that of the job's last iteration."""
    if not lines:
        return False
    is_last = lines[-1].iteration >= spec.algorithm.max_iterations
    return is_last or GoodModels(spec, lines).ends_run or bool(stop_reason(spec, lines))
