"""Identifies the run that wrote a checkpoint. Every resume checks its copies of job.yaml, inputs.json and run-id.

A job only takes a checkpoint of another run if nothing differs that changes what is learned. For its own run,
`continuation.check_settings` has compared it with the settings that the run last accepted.
"""

import secrets
from dataclasses import dataclass
from pathlib import Path

from gvm_api.errors import InvalidInputError, SpecProblem, joined
from gvm_api.job_file import changes
from gvm_api.load import InvalidJobError, parse_job
from gvm_api.spec import GVMTrainingJob
from gvm_api.spec.affects import Affects
from gvm_api.spec.job import MODEL_PATHS, POLICY_PATH
from gvm_runs.adjustments import is_asked_for
from gvm_runs.directory import replace_file
from gvm_runs.history import HISTORY
from gvm_runs.inputs import RunInputs
from gvm_trainer.checkpoints.inputs import OTHER_EXAMPLES, RESTORE, check_inputs, replaced_models, same_models
from gvm_trainer.checkpoints.migrations.examples import ORIGIN, comparable
from gvm_trainer.checkpoints.migrations.unrecorded import UNRECORDED, may_have_moved
from gvm_trainer.checkpoints.public_job import public_content
from gvm_trainer.process.termination import as_invalid_input

JOB, RUN_ID = "job.yaml", "run-id"

_SFT = (
    "spec.sft",
    *(f"spec.sft.{name}" for name in ("steps", "batchSize", "learningRate", "contextFields", "reasoningField")),
)
_NEVER_CHANGES = (POLICY_PATH, "spec.algorithm.seed", *_SFT)


@dataclass(frozen=True, kw_only=True, slots=True)
class Identity:
    """The job that wrote a checkpoint."""

    place: str
    """Names the checkpoint, or the folder that has it, in messages."""
    job_text: str
    """The recorded job file. Empty if the job is unknown."""
    is_same_run: bool
    """Whether the checkpoint belongs to the run directory that is about to resume."""
    inputs_text: str = ""
    """The checkpoint's record of the inputs. Empty if it has none."""
    inputs: RunInputs | None = None
    """The inputs as they are now, if they are to be compared."""

    def check(self, job: GVMTrainingJob, *, field: str, fix: str) -> str:
        """Returns a warning if the job continues its run with other settings or inputs.

        Raises:
            InvalidInputError: the checkpoint is another job's. The message begins with `field`, and ends with `fix`.
                Or see `check_inputs`.
        """
        differences = self.differences(job, field=field, fix=fix)
        for name, difference in differences.items():
            if name in _NEVER_CHANGES or not (self.is_same_run or is_asked_for(job, name)):  # the volume may be empty
                raise InvalidInputError(
                    field,
                    f"{self.place} holds a run whose {name} is {difference}",
                    f"change that back to continue the run, or {fix}",
                )
        warnings = []
        if differences:
            changed = ", ".join(differences)
            warnings.append(SpecProblem("", f"the run continues with other settings than it had: {changed}"))
        if self.inputs is not None:
            recorded = self._recorded_inputs()
            # A run finds its own examples in an edited file, see `resumed_examples`.
            has_examples = recorded is not None and recorded.sft and self.inputs.sft and self.is_same_run
            if recorded is not None and recorded.sft != self.inputs.sft and not has_examples:
                raise InvalidInputError("spec.sft", OTHER_EXAMPLES, RESTORE)
            with as_invalid_input():
                warnings += check_inputs(job.spec, recorded, self.inputs) if recorded else [UNRECORDED]
        return joined(warnings)

    def differences(self, job: GVMTrainingJob, *, field: str, fix: str) -> dict[str, str]:
        """By field, the recorded value and the job's, as in "0, not 7". Raises like `check`."""
        if not self.job_text:
            return {}
        try:
            started = parse_job(self.job_text, source=f"{self.place}/{JOB}", is_recorded=True, skips_unknown=True)
        except InvalidJobError as error:
            raise InvalidInputError(field, error.problems[0], f"repair it, or {fix}") from error
        changed = changes.differences(started.spec, job.spec)
        models = [change for change in changed if change.field in MODEL_PATHS]
        settings = {change.field: change.values for change in changed if change.affects is Affects.LEARNING}
        return self._model_differences(models) | settings  # prompts and known rates are compared when they are loaded

    def _model_differences(self, paths: list[changes.Change]) -> dict[str, str]:
        if self.inputs is None or (recorded := self._recorded_inputs()) is None:
            return {change.field: change.values for change in paths if not may_have_moved(change.before, change.now)}
        changed = {path.field: path.values for path in paths if path.field not in same_models(recorded, self.inputs)}
        replaced = {} if self.is_same_run else replaced_models(recorded, self.inputs)
        return changed | {field: f"a model with other weights than {path!r} has" for field, path in replaced.items()}

    def _recorded_inputs(self) -> RunInputs | None:
        try:
            return RunInputs.model_validate_json(self.inputs_text, extra="ignore")
        except ValueError:  # there is none, or the checkpoint's checksums will show that it is damaged
            return None


def record_identity(run_dir: Path, checkpoint: Path) -> None:
    """Copy the run's job, history, inputs and ID into a checkpoint that is being written, without the job's keys."""
    if not (run_dir / JOB).exists():
        return
    if not run_id(run_dir):
        replace_file(run_dir / RUN_ID, secrets.token_hex(16))
    for name in (JOB, HISTORY, RunInputs.FILE, RUN_ID):
        if (run_dir / name).exists():
            (checkpoint / name).write_bytes(public_content(run_dir / name))


def check_identity(job: GVMTrainingJob, inputs: RunInputs, run_dir: Path, checkpoint: Path) -> str:
    """See `Identity.check`. From now on the run directory has the checkpoint's ID."""
    checkpoint_run_id = run_id(checkpoint)
    # A checkpoint without an ID has no copy of the job either, so the run directory's counts.
    folder = checkpoint if checkpoint_run_id else run_dir
    identity = Identity(
        place=str(folder),
        job_text=_text(folder / JOB),
        is_same_run=checkpoint_run_id in ("", run_id(run_dir)),
        inputs_text=_text(checkpoint / RunInputs.FILE),
        inputs=comparable(inputs, _text(checkpoint / ORIGIN)),
    )
    if not checkpoint_run_id:
        try:
            parse_job(identity.job_text, source=JOB, is_recorded=True, skips_unknown=True)
        except InvalidJobError:
            return ""  # such a run continues with the job as it is now
    warning = identity.check(
        job, field="spec.storage", fix="start anew with gvm run FILE --new, or as a job with another name"
    )
    if not identity.is_same_run:
        replace_file(run_dir / RUN_ID, checkpoint_run_id)
    return warning


def run_id(folder: Path) -> str:
    """The ID in a run directory or a checkpoint. Empty if it has none."""
    return _text(folder / RUN_ID).strip()


def _text(file: Path) -> str:
    return file.read_text(encoding="utf-8", errors="replace") if file.exists() else ""
