"""Fills a run directory without checkpoints from the mirror."""

import asyncio
import logging
import secrets
from collections.abc import Mapping
from pathlib import Path

from gvm_api.load import InvalidJobError, one_line, parse_job
from gvm_api.recorded import resuming
from gvm_api.run_directory import RunDirectory
from gvm_api.spec import GVMTrainingJob
from gvm_trainer.checkpoints import Checkpoints
from gvm_trainer.checkpoints.store import publish, unfinished
from gvm_trainer.checksums import damage
from gvm_trainer.mirror import layout
from gvm_trainer.mirror.bucket import Bucket, MirrorError
from gvm_trainer.storage import replace_text, writing
from gvm_trainer.termination import InvalidInputError

logger = logging.getLogger(__name__)

_OWN_URL = "give each run its own url"


async def restore(bucket: Bucket, job: GVMTrainingJob, run_dir: Path, checkpoints: Checkpoints) -> str:
    """Take the mirror over, and copy its records, its newest intact checkpoint and the best one, if it has any.

    Returns:
        What the user should know, or an empty string.

    Raises:
        InvalidInputError: the store refuses, or it holds another job's run, or only damaged checkpoints.
        MirrorError: the store fails. Starting from the beginning instead might repeat days of training.
        StorageError: the run directory cannot be written.
    """
    try:
        sizes = await bucket.sizes()
        if layout.complete_checkpoints(sizes):
            await _check_same_job(bucket, job, sizes)
        owner = secrets.token_hex(16)
        replace_text(run_dir / layout.OWNER, owner)
        await bucket.write(layout.OWNER, owner.encode())
        return await _copy(bucket, RunDirectory(run_dir), checkpoints, sizes)
    except MirrorError as error:
        if error.is_lasting:
            raise InvalidInputError(f"{error}; check the url, and the credentials in learner.envFrom") from None
        raise


async def _check_same_job(bucket: Bucket, job: GVMTrainingJob, sizes: Mapping[str, int]) -> None:
    """The prompts are compared when the checkpoint is loaded."""
    if "job.yaml" not in sizes:
        return
    text = (await bucket.read("job.yaml")).decode(errors="replace")
    try:
        started = parse_job(text, source=f"{bucket.url}/job.yaml", is_recorded=True)
    except InvalidJobError as error:
        raise InvalidInputError(f"spec.storage.mirror.url: {error.problems[0]}; repair it, or {_OWN_URL}") from error
    before, now = _identity(started), _identity(resuming(job, started))
    for field in (field for field in now if before[field] != now[field]):
        raise InvalidInputError(
            f"spec.storage.mirror.url: {bucket.url} holds a run whose {field} is {one_line(repr(before[field]), 100)}, "
            f"not {one_line(repr(now[field]), 100)}; change that back to continue the run, or {_OWN_URL}"
        )


def _identity(job: GVMTrainingJob) -> dict[str, object]:
    """What a checkpoint belongs to. The job's name and its pods may differ, e.g. in another cluster."""
    sections = job.spec.model_dump(mode="json", include={"model", "algorithm", "allocation"})
    del sections["algorithm"]["maxIterations"]
    return {f"spec.{section}.{name}": value for section, fields in sections.items() for name, value in fields.items()}


async def _copy(bucket: Bucket, run: RunDirectory, checkpoints: Checkpoints, sizes: Mapping[str, int]) -> str:
    complete, faults = layout.complete_checkpoints(sizes), []
    if not complete:
        return ""
    # First, because a run directory with a checkpoint is not restored again. The job is recorded as it is now.
    for key in filter(layout.is_record, sizes.keys() - {run.job.name}):
        with writing(run.path / key):
            await bucket.download(key, sizes[key], run.path / key)
    for iteration in reversed(complete):
        if fault := await _copy_checkpoint(bucket, run, sizes, iteration):
            faults.append(fault)
            continue
        best = checkpoints.load(run.checkpoint(iteration)).best_iteration
        if checkpoints.keep_best and best is not None and best != iteration and best in complete:
            faults.append(await _copy_checkpoint(bucket, run, sizes, best))
        logger.info("restored %s from %s", run.checkpoint(iteration).name, bucket.url)
        told = "; ".join(filter(None, faults))
        return told and f"{told}; the run continues from {run.checkpoint(iteration).name}"
    raise InvalidInputError(
        f"spec.storage.mirror: {'; '.join(faults)}, and there is no intact one to resume from; repair one, or choose "
        "another url to start from the beginning"
    )


async def _copy_checkpoint(bucket: Bucket, run: RunDirectory, sizes: Mapping[str, int], iteration: int) -> str:
    """Returns what is wrong with it, or an empty string once it is in the run directory."""
    final = run.checkpoint(iteration)
    own = {key: size for key, size in sizes.items() if layout.iteration_of(key) == iteration}
    with writing(final, needed_bytes=sum(own.values())), unfinished(final) as temporary:
        for key, size in own.items():
            await bucket.download(key, size, temporary / (run.path / key).relative_to(final))
        if (fault := await asyncio.to_thread(damage, temporary)) is not None:
            return f"checkpoint {final.name} in {bucket.url} is damaged ({fault})"
        await asyncio.to_thread(publish, temporary, final)
    return ""
