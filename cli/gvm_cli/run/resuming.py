"""Whether a run can continue with a job's inputs and length, and what a new length means."""

from pathlib import Path

from gvm_api.errors import SpecProblem
from gvm_api.job_file.changes import Change, differences
from gvm_api.load import InvalidJobError
from gvm_api.paths import with_value
from gvm_api.spec import GVMTrainingJob, JobSpec, ModelSpec
from gvm_api.spec.affects import Affects
from gvm_api.spec.job import MODEL_PATHS
from gvm_cli.records.local_runs import changes, check_same_job, job_to_resume, read_status
from gvm_host.model_fingerprint import describe_model
from gvm_host.model_folder import base_of
from gvm_runs.adjustments import LEARNING_RATE, changes_scores, is_adjustable
from gvm_runs.continuation import history_to_resume, length_obstacle, obstacle
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import ModelInput, RunInputs
from gvm_runs.rewind import due_rewind
from gvm_trainer.engine.learning_rate import learning_rate


def is_path_of_input(change: Change) -> bool:
    """Whether only the content at the new path, which the learner compares, can tell if the run stays the same."""
    is_path = change.field.endswith(".path") and change.affects in (Affects.INPUTS, Affects.SCORING)
    return is_path and bool(change.before and change.now)


def check_same_inputs(
    job: GVMTrainingJob, run: RunDirectory, *, is_asked_to_resume: bool, is_recorded_job: bool = False
) -> GVMTrainingJob:
    """`check_same_job`, with inputs that may have moved. Local models are compared before any server loads them.

    Raises:
        ValueError: the job or a model differs.
    """
    from gvm_trainer.checkpoints import inputs  # needs the learner's packages

    same: set[str] = set()
    if run.find_checkpoints() and (recorded := RunInputs.read(run.path)) is not None:
        local = {field: described for field, model in job.spec.models.items() if (described := _if_local(model))}
        now = recorded.with_models(local)
        inputs.check_inputs(job.spec, recorded, now)  # the learner gives the warnings
        same = inputs.same_models(recorded, now) & local.keys()

    def is_allowed(change: Change) -> bool:
        if change.field == LEARNING_RATE:
            return is_recorded_job
        if is_adjustable(change.field):
            return is_asked_to_resume or not _is_former_value(change.field, job, run)
        if change.field in MODEL_PATHS:
            return change.field in same
        # Whoever edits a job file while its old data is still there probably wants a new run.
        return is_path_of_input(change) and (is_asked_to_resume or not Path(change.before).expanduser().exists())

    return check_same_job(job, run.path, is_allowed, is_recorded_job=is_recorded_job)


def _is_former_value(field: str, job: GVMTrainingJob, run: RunDirectory) -> bool:
    """Whether the run has had the job's value before. Its file has then probably been left behind, not edited."""
    former = history_to_resume(job, run).jobs if run.find_checkpoints() else []
    return any(all(change.field != field for change in differences(each.spec, job.spec)) for each in former)


def _if_local(model: ModelSpec) -> ModelInput | None:
    folder, _ = base_of(model.path) or (model.path, None)
    return describe_model(model) if Path(folder).is_dir() else None


def recorded_prompts(job: GVMTrainingJob, run: RunDirectory) -> str:
    """The checksum of the run's training prompts. Empty if it has none, or if a changed field is the better reason."""
    if not run.find_checkpoints() or (recorded := RunInputs.read(run.path)) is None:
        return ""
    fields = {change.field for change in changes(job, job_to_resume(run.path)) if not is_adjustable(change.field)}
    return recorded.training if fields <= {"spec.dataset.path"} else ""


def check_length(job: GVMTrainingJob, run: RunDirectory) -> list[SpecProblem]:
    """Refuse to continue a run that would end without training, and return the warnings about its new length.

    Raises:
        InvalidJobError: it has reached maxIterations, or an early stop still holds.
    """
    spec, before, iteration, error = job.spec, run.read_job().spec, max(run.find_checkpoints(), default=None), None
    if rewind := due_rewind(job, run):
        iteration, error = rewind.iteration, length_obstacle(spec, iteration=rewind.iteration, name="that checkpoint")
    elif read_status(run.path).has_finished:
        # Only the learner can tell whether the user's code has been edited, after which the scores no longer count.
        has_code = (inputs := RunInputs.read(run.path)) is not None and bool(inputs.code)
        judged = with_value(spec, "evaluation.stop", None) if has_code or changes_scores(spec, before) else spec
        error = obstacle(judged, run, None, name=str(run.path))
    if error:
        raise InvalidJobError([error.problem])
    return [] if iteration is None else schedule_warnings(spec, before, iteration=iteration)


def schedule_warnings(spec: JobSpec, before: JobSpec, *, iteration: int) -> list[SpecProblem]:
    """Say what another length does to a decaying learning rate after this iteration."""
    position = iteration * spec.algorithm.updates_per_iteration
    before = before.model_copy(update={"learner": spec.learner})  # a new rate is no surprise
    old, new = (learning_rate(version, num_updates=position, position=position) for version in (before, spec))
    if old == new or iteration >= spec.algorithm.max_iterations:
        return []
    reason = (
        f"{spec.learner.learning_rate_schedule} now ends after iteration {spec.algorithm.max_iterations} instead of "
        f"{before.algorithm.max_iterations}, so the learning rate jumps from {old:.3g} to {new:.3g}; the result will "
        "differ from that of a run that had this length from the start"
    )
    return [SpecProblem("spec.learner.learningRateSchedule", reason)]
