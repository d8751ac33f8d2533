"""Finds the checkpoint from which a learner starts: the newest intact one, the mirror's, or one to go back to."""

import asyncio
from functools import partial
from pathlib import Path

from gvm_api.errors import InvalidInputError
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.status import LearnerCondition
from gvm_runs.continuation import check_continuation
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import RunInputs
from gvm_runs.rewind import Rewind, due_rewind
from gvm_trainer.checkpoints import Checkpoints, rewinding
from gvm_trainer.checkpoints.identity import check_identity
from gvm_trainer.checkpoints.migrations.examples import ORIGIN, comparable
from gvm_trainer.checkpoints.mirror.bucket import connect
from gvm_trainer.checkpoints.mirror.restoring import restore
from gvm_trainer.checkpoints.mirror.uploading import Uploader
from gvm_trainer.process.termination import as_invalid_input
from gvm_trainer.records.startup import Startup


async def prepare(
    job: GVMTrainingJob, run_dir: Path, checkpoints: Checkpoints, startup: Startup, inputs: RunInputs
) -> str:
    """Make `checkpoints.latest` the newest intact checkpoint on the volume or in the mirror. Returns any warning.

    If `gvm resume` has asked for an earlier checkpoint, `latest` is that one, but nothing moves before `go_back`.

    Raises:
        InvalidInputError: the checkpoint is another job's, all checkpoints are damaged, or the mirror is unusable.
            Or see `check_continuation` and `rewinding.check`.
        OutageError: the mirror is needed, and fails.
    """
    with as_invalid_input():
        bucket = None if job.spec.storage.mirror is None else connect(job.spec.storage.mirror)
    run, all_damaged = RunDirectory(run_dir), None
    outage, checkpoints.until = startup.mirror_outage(run_dir), None
    if interrupted := rewinding.unfinished(run):
        await rewinding.finish(interrupted, run, bucket, outage)
    try:
        notes = [await asyncio.to_thread(checkpoints.set_damaged_aside, partial(startup.stage, "verifying"))]
    except InvalidInputError as error:
        all_damaged, notes = error, ["all checkpoints were damaged, so the run continues from the mirror"]
    if (checkpoint := checkpoints.latest()) is not None:
        notes.append(check_identity(job, inputs, run_dir, checkpoint))
    if bucket is not None:
        notes.append(await restore(bucket, job, inputs, run_dir, checkpoints, outage, startup.stage))
    if all_damaged is not None and checkpoints.latest() is None:
        raise all_damaged
    if inputs.sft and (checkpoint := checkpoints.latest()) is not None:
        inputs = comparable(inputs, (checkpoint / ORIGIN).read_text())
    with as_invalid_input():
        rewind = due_rewind(job, run)
        if rewind is None:
            await asyncio.to_thread(check_continuation, job, run, inputs)
    if rewind is not None:
        await rewinding.check(rewind, run, bucket)
        checkpoints.until = rewind.iteration
    return "; ".join(dict.fromkeys(filter(None, notes)))


async def go_back(job: GVMTrainingJob, run_dir: Path, checkpoints: Checkpoints, startup: Startup) -> None:
    """Do what `gvm resume` has asked for. Call it once nothing else can refuse the job.

    Raises:
        OutageError: the mirror fails.
    """
    if (rewind := Rewind.of(job)) is None:
        return
    run = RunDirectory(run_dir)
    if checkpoints.until is not None:
        bucket = None if job.spec.storage.mirror is None else connect(job.spec.storage.mirror)
        rewinding.begin(job, rewind, run)
        await rewinding.finish(rewind, run, bucket, startup.mirror_outage(run_dir))
        checkpoints.until = None
    if rewind.deletes_checkpoints:
        await asyncio.to_thread(rewinding.delete_abandoned_checkpoints, run)


def uploader_of(
    spec: JobSpec, run_dir: Path, checkpoints: Checkpoints, troubles: dict[LearnerCondition, str]
) -> Uploader | None:
    """The uploader for the job's mirror, or None if it has none. `troubles` gets the result of each upload."""
    if spec.storage.mirror is None:
        return None
    bucket, on_trouble = connect(spec.storage.mirror), partial(troubles.__setitem__, "Mirrored")
    return Uploader(
        bucket, run_dir, checkpoints, on_trouble=on_trouble, deadline_seconds=spec.run_policy.outage_seconds
    )
