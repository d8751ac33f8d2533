"""The learner's side of `gvm eval`: the evaluation that a run has before training, and nothing else."""

import asyncio
import os
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from gvm_api.errors import InvalidInputError, SpecProblem
from gvm_api.trial import EVAL_LIMIT, EVAL_RUN, Evaluated, EvaluatedSet
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.evaluations import read_results
from gvm_runs.inputs import ModelOrigin, RunInputs
from gvm_runs.models import NoSuchModelError, RunModels, run_of_model
from gvm_tasks.prompts.prompt_set import PromptSet, remarks
from gvm_tasks.rewards.correctness import Correctness
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.process.termination import as_invalid_input
from gvm_trainer.records.inputs import earlier_training
from gvm_trainer.trials.eval_rows import EvalRows
from gvm_trainer.trials.steps import begin, say


async def eval(loop: TrainingLoop) -> None:
    """Write an `Evaluated` into the log.

    Raises:
        InvalidInputError: the model or the rows are not those that were asked for, or the reward has judged none of a
            set's responses.
    """
    state = await begin(loop)
    with as_invalid_input():
        rows = _rows(loop)
        iteration = _iteration(Path(loop.spec.model.path), rows.run)
        correctness = Correctness(loop.spec, trains=False)
        correctness.recall(rows.run.read_metrics().records if rows.run else ())
        held_out = await asyncio.to_thread(rows.choose, loop.evaluator.held_out)
        evaluator = replace(loop.evaluator, held_out=held_out, correctness=correctness)
        input_remarks = list(_remarks_on_inputs(loop.checkpointer.inputs, rows, evaluator.held_out))
    with loop.reporter.timed("sync", shown_as="first sync"):
        await loop.sync(state)
    scores = await evaluator.run(0)
    for name, score in scores.items():
        if score.unjudged_fraction == 1:
            raise InvalidInputError(
                "spec.reward", f"no response of {name} was judged ({score.unjudged_message})", "correct it"
            )
    results = read_results(RunDirectory(loop.checkpointer.run_dir), 0)
    sets = {
        name: EvaluatedSet(score=score, accuracies=results[name].accuracies, rewards=results[name].rewards)
        for name, score in scores.items()
    }
    training_remarks = remarks(loop.training, {})
    set_remarks = [remark for remark in remarks(loop.training, evaluator.held_out) if remark not in training_remarks]
    texts = tuple(map(str, (*input_remarks, *rows.remarks, *set_remarks)))
    say(Evaluated(sets=sets, iteration=iteration, remarks=texts))


def _rows(loop: TrainingLoop) -> EvalRows:
    run = trained_by = None
    if folder := os.environ.get(EVAL_RUN):
        trained_by = place[0] if (place := run_of_model(Path(loop.spec.model.path))) else None
        named = RunDirectory(Path(folder))
        run = named if named.job.exists() else trained_by  # in a cluster, only the model's volume is mounted
    limit = int(os.environ.get(EVAL_LIMIT, "0")) or None
    return EvalRows(spec=loop.spec, training=loop.training, run=run, trained_by=trained_by, limit=limit)


def _remarks_on_inputs(now: RunInputs, rows: EvalRows, sets: Mapping[str, PromptSet]) -> Iterator[SpecProblem]:
    recorded, path = (RunInputs.read(rows.run.path) if rows.run else None) or now, Path(now.model.path)
    yield from now.code_warnings(recorded)
    if recorded is not now:
        yield from earlier_training(recorded, sets)
    if path.resolve() == Path(recorded.model.path).resolve() and not now.model.has_weights_of(recorded.initial_model):
        yield SpecProblem("", f"{path} has other weights than when the run started from it")
    if rows.trained_by is None and (origin := ModelOrigin.read(path)) and origin.training != recorded.training:
        yield SpecProblem(
            "",
            f"{path} is from a run with other training data, so whether it was trained on these prompts cannot be "
            "checked",
            "give that run's directory in place of the job file",
        )


def _iteration(model: Path, run: RunDirectory | None) -> int | None:
    """The iteration of a model that a run has written. Refuses a final model that `run` has been trained beyond."""
    if run is None or (place := run_of_model(model.resolve())) is None or not place[0].path.samefile(run.path):
        return origin.iteration if (origin := ModelOrigin.read(model)) else None
    try:
        return RunModels(run, run.read_job().spec).choose(place[1]).iteration
    except NoSuchModelError as error:
        raise ValueError(f"--model {model}: {error}") from error
