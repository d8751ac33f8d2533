"""Finds the pins of the run that a learner is about to begin or resume, before anything depends on them."""

import asyncio
import os
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

from gvm_api.job_file.resolution import as_learner_continues
from gvm_api.outages import Outage
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.trial import EVAL_RUN, TRIAL
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import pins_of_evaluation, pins_of_run
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_trainer.checkpoints.mirror.bucket import connect
from gvm_trainer.checkpoints.mirror.restoring import job_in_mirror, pins_in_mirror


def find_pins(spec: JobSpec, run_dir: Path, mirror_outage: Callable[[], AbstractContextManager[Outage]]) -> RunPins:
    """The pins in the run's checkpoint, or in its mirror if the volume was lost. A new run has none yet.

    Raises:
        InvalidInputError, OutageError: see `pins_in_mirror`.
    """
    if os.environ.get(TRIAL) == "eval":
        evaluated_run = os.environ.get(EVAL_RUN)
        return pins_of_evaluation(spec, Path(evaluated_run) if evaluated_run else None)
    recorded = pins_of_run(RunDirectory(run_dir))
    if recorded is None and spec.storage.mirror is not None:
        with mirror_outage() as outage:
            recorded = asyncio.run(pins_in_mirror(connect(spec.storage.mirror), outage))
    return recorded or NEW_RUN


def with_mirrored_settings(
    job: GVMTrainingJob, run_dir: Path, mirror_outage: Callable[[], AbstractContextManager[Outage]]
) -> GVMTrainingJob:
    """The job as it continues a run that only its mirror has. Raises like `find_pins`."""
    if job.spec.storage.mirror is None or RunDirectory(run_dir).find_checkpoints():
        return job
    with mirror_outage() as outage:
        started = asyncio.run(job_in_mirror(connect(job.spec.storage.mirror), outage))
    return job if started is None else as_learner_continues(job, started)
