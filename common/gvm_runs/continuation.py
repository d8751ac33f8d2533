"""Whether a job may continue the run in its directory and has anything to train, for commands and learner."""

import json
import shlex
from collections.abc import Sequence

from gvm_api import names
from gvm_api.errors import SpecError
from gvm_api.iteration import IterationRecord
from gvm_api.job_file.changes import Change, differences
from gvm_api.job_file.copies import is_hidden
from gvm_api.job_file.resolution import check_fits, resolve
from gvm_api.load import InvalidJobError, one_line
from gvm_api.migrations.continuing import is_succession
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.spec.affects import Affects
from gvm_runs.adjustments import is_adjustable, is_asked_for
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.cadence import Cadence
from gvm_runs.history import History, changes_text, learning_changes
from gvm_runs.inputs import RunInputs
from gvm_runs.models import RunModels
from gvm_runs.rewind import run_arguments
from gvm_runs.verdicts.early_stop import stop_reason
from gvm_runs.verdicts.good_models import GoodModels

STOP_AGAIN = "change it, or remove it with --set evaluation.stop=null"
_STOP_ON_COLLAPSE = "spec.learner.stopOnCollapse"


def length_obstacle(spec: JobSpec, *, iteration: int, name: str) -> SpecError | None:
    """An error unless the job has more iterations than the run `name` has done."""
    if (most := spec.algorithm.max_iterations) > iteration:
        return None
    fix = f"raise it, e.g. with --set algorithm.maxIterations={2 * iteration or 20}"
    return SpecError("spec.algorithm.maxIterations", f"is {most}, and {name} has done {iteration}", fix)


def collapse_obstacle(name: str, checkpoint: int | None = None) -> SpecError:
    """The error for a run that `learner.stopOnCollapse` has ended. `checkpoint` is the last good one, if known."""
    return SpecError(
        _STOP_ON_COLLAPSE,
        f"would end {name} at once, because its model has collapsed",
        f"go back with gvm resume --iteration {'N' if checkpoint is None else checkpoint} and a lower "
        "learner.learningRate, or go on regardless with --set learner.stopOnCollapse=false",
    )


def obstacle(spec: JobSpec, run: RunDirectory, inputs: RunInputs | None, *, name: str) -> SpecError | None:
    """Why the job would train nothing after the run's last checkpoint. None if it would, or may.

    `inputs` are the job's, as far as they are known. Scores on an evaluation set that has changed stop no run.
    """
    iteration = max(run.find_checkpoints(), default=0)
    if error := length_obstacle(spec, iteration=iteration, name=name):
        return error
    lines = [line for line in RunModels(run, spec).saved_lines if line.iteration <= iteration]
    if (models := GoodModels(spec, lines)).ends_run:
        return collapse_obstacle(name, models.newest_good(run.find_checkpoints()) or 0)
    if (why := stop_reason(spec, lines)) and _has_current_score(spec, lines, inputs):
        return SpecError("spec.evaluation.stop", f"would end {name} at once, because {why}", STOP_AGAIN)
    return None


def _has_current_score(spec: JobSpec, lines: Sequence[IterationRecord], inputs: RunInputs | None) -> bool:
    is_due = Cadence.measured(spec, lines).evaluates_after(lines[-1].iteration)
    if is_due and not lines[-1].scores:  # the learner makes up for it first
        return False
    name = spec.evaluation.datasets[0].name
    score = next(line.scores[name] for line in reversed(lines) if name in line.scores)
    data = inputs.evaluation.get(name) if inputs else None
    return data is None or score.fingerprint in (None, data.fingerprint)


def history_to_resume(job: GVMTrainingJob, run: RunDirectory) -> History:
    """The history of the run's last checkpoint. Raises like `History.read`."""
    try:
        recorded = run.read_job()
    except InvalidJobError:  # the checkpoints have their own copies; without those, the job is taken as it is
        recorded = job
    return History.read(run, recorded, until=max(run.find_checkpoints()))


def check_settings(job: GVMTrainingJob, run: RunDirectory) -> None:
    """Refuse a job that would continue the run with other settings for learning, as when it is created again.

    `job` is as it would run, with the recorded values in its unset fields. The run's directory may be empty.

    Raises:
        SpecError: the message names the differences, and the command for each way on.
    """
    if not run.find_checkpoints():
        return
    try:
        started = run.read_job().spec
    except InvalidJobError:  # the checkpoints have their own copies, which are compared when they are loaded
        return
    changes = [change for change in differences(started, job.spec) if change.affects is Affects.LEARNING]
    if not (changes := [each for each in changes if not is_asked_for(job, each.field)]):
        check_fits(job.spec, started)
        return
    resume = f"gvm resume {run_arguments(job, run)}"
    ways = [f"to continue it as it was: {resume} {' '.join(_setting(each.field, each.before) for each in changes)}"]
    if all(is_adjustable(change.field) for change in changes):
        ways.append(f"to continue with what is new: {resume} {' '.join(_setting(c.field, c.now) for c in changes)}")
    else:
        ways.append(f"to train its model with other settings, {route_through_export(run_arguments(job, run))}")
    ways.append(f"to start anew, {_ways_to_start_anew(job, run)}")
    found = one_line(", ".join(f"{change.field} {change.values}" for change in changes), 300)
    raise SpecError(changes[0].field, f"the job would continue a run that has {found}", "; ".join(ways))


def route_through_export(arguments: str) -> str:
    """How to go on from a run's model with settings that the run cannot take. `arguments` name the run."""
    return f"write it with gvm export {arguments} FOLDER, and make that the model.path of a new run"


def _setting(field: str, value: object) -> str:
    text = "ITS_FORMER_VALUE" if is_hidden(value) else value if isinstance(value, str) else json.dumps(value)
    return f"--set {shlex.quote(field.removeprefix('spec.') + '=' + text)}"


def check_continuation(job: GVMTrainingJob, run: RunDirectory, inputs: RunInputs) -> None:
    """Refuse a job that would pass off the result of other settings as its own, because it has nothing left to train.

    What depends on the user's code is only decided once `inputs` has its checksum.

    Raises:
        SpecError: the message names the differences and the ways on.
    """
    checkpoints = run.find_checkpoints()
    if not checkpoints or (end := obstacle(job.spec, run, inputs, name="the existing run")) is None:
        return
    iteration = max(checkpoints)
    before = RunInputs.read(checkpoints[iteration]) or inputs
    has_stopped = job.spec.algorithm.max_iterations > iteration
    has_collapsed = end.field == _STOP_ON_COLLAPSE
    if has_stopped and not has_collapsed and inputs.code_warnings(before):
        return  # the scores that stopped the run may no longer count
    trained = history_to_resume(job, run).job
    changes = learning_changes(trained.spec, resolve(job, trained).spec)
    changes = [change for change in changes if not is_succession(change.field, change.before)]
    changes = [change for change in changes if before is inputs or not _has_same_weights(change, before, inputs)]
    # Files can also change under a job that only has to write its final model.
    edited = _edited_inputs(before, inputs) if RunModels(run, trained.spec).has_finished else []
    if not (differences := ", ".join(filter(None, [changes_text(changes), *edited]))):
        return
    if has_collapsed:
        raise end
    fix = f"to start anew, {_ways_to_start_anew(job, run)}"
    if before.training == inputs.training:
        setting = "evaluation.stop=null" if has_stopped else f"algorithm.maxIterations={2 * iteration or 20}"
        fix += f"; to continue that run, use gvm resume {run_arguments(job, run)} --set {setting}"
    reason = f"{end.reason}, so nothing would be trained with what has changed ({one_line(differences, 300)})"
    raise SpecError(end.field, reason, fix)


def _has_same_weights(change: Change, before: RunInputs, now: RunInputs) -> bool:
    old, new = before.models.get(change.field), now.models.get(change.field)
    return old is not None and new is not None and old.has_weights_of(new)


def _edited_inputs(before: RunInputs, now: RunInputs) -> list[str]:
    edited = []
    if not (before.model.has_weights_of(now.model) or (before.model.is_pinned and now.model.is_pinned)):
        edited.append("the weights of model.path")
    if before.sft != now.sft:
        edited.append("the examples of sft")
    if now.code and now.code_warnings(before):
        edited.append("the code of the reward or the environment")
    return edited


def _ways_to_start_anew(job: GVMTrainingJob, run: RunDirectory) -> str:
    name, storage = job.metadata.name, job.spec.storage
    is_shared = storage.existing_claim or storage.volume
    ways = f"give the job another name, or delete the job and the folder {name} on its volume"
    if run.status.exists():
        ways = "use gvm run FILE --new"
    elif not is_shared:
        objects = f"gvmjob/{name} pvc/{names.run_claim(name)} -n {job.metadata.namespace}"
        ways = f"give the job another name, or delete it with its checkpoints: kubectl delete {objects}"
    return ways if storage.mirror is None else f"{ways}, and choose another storage.mirror.url"
