"""Fills a run directory without checkpoints from the mirror."""

import asyncio
import logging
from collections.abc import Mapping
from pathlib import Path

from pydantic.alias_generators import to_camel

from gvm_api import changes
from gvm_api.load import InvalidJobError, one_line, parse_job
from gvm_api.recorded import resuming
from gvm_api.run_directory import RunDirectory
from gvm_api.spec import GVMTrainingJob
from gvm_trainer.checkpoints import Checkpoints
from gvm_trainer.checkpoints.store import publish, unfinished
from gvm_trainer.checksums import damage
from gvm_trainer.mirror import layout
from gvm_trainer.mirror.bucket import Bucket, MirrorError
from gvm_trainer.storage import writing
from gvm_trainer.termination import InvalidInputError

logger = logging.getLogger(__name__)

_OWN_URL = "give each run its own url"
_PROBE = ".probe"
_MAY_DIFFER = (
    *changes.ANY_TIME,
    *changes.WHILE_SUSPENDED,
    *("allocator", "evaluation", "managed_by", "storage", "weight_sync"),
    *("algorithm.max_iterations", "learner.report_to", "rollout.colocate", "rollout.request_retries"),
    *("dataset.path", "dataset.sources", "reward.workers", "reward.worker_memory_gib"),
)
"""What does not make a job another one, besides time limits and concurrency. Prompts are compared by their content."""


async def restore(bucket: Bucket, job: GVMTrainingJob, run_dir: Path, checkpoints: Checkpoints) -> str:
    """Copy the mirror's records, its newest intact checkpoint and the best one, if it has any.

    Returns:
        What the user should know, or an empty string.

    Raises:
        InvalidInputError: the store refuses, or it holds another job's run, or only damaged checkpoints.
        MirrorError: the store fails. Starting from the beginning instead might repeat days of training.
        StorageError: the run directory cannot be written.
    """
    try:
        sizes = await bucket.sizes()
        await bucket.write(_PROBE, b"")  # keys that only read should not cost a whole run
        await bucket.delete([_PROBE])
        if not layout.complete_checkpoints(sizes):
            return ""
        await _check_same_job(bucket, job, sizes)
        return await _copy(bucket, RunDirectory(run_dir), checkpoints, sizes)
    except MirrorError as error:
        if error.is_lasting:
            raise InvalidInputError(f"{error}; check the url, and the credentials in learner.envFrom") from None
        raise


async def _check_same_job(bucket: Bucket, job: GVMTrainingJob, sizes: Mapping[str, int]) -> None:
    if "job.yaml" not in sizes:
        return
    text = (await bucket.read("job.yaml")).decode(errors="replace")
    try:
        started = parse_job(text, source=f"{bucket.url}/job.yaml", is_recorded=True)
    except InvalidJobError as error:
        raise InvalidInputError(f"spec.storage.mirror.url: {error.problems[0]}; repair it, or {_OWN_URL}") from error
    before, now = _identity(started), _identity(resuming(job, started))
    for field in (field for field in before | now if before.get(field) != now.get(field)):
        raise InvalidInputError(
            f"spec.storage.mirror.url: {bucket.url} holds a run whose {field} is {_shown(before, field)}, "
            f"not {_shown(now, field)}; change that back to continue the run, or {_OWN_URL}"
        )


def _shown(values: Mapping[str, object], field: str) -> str:
    return "unset" if values.get(field) is None else one_line(repr(values[field]), 100)


def _identity(job: GVMTrainingJob) -> dict[str, object]:
    """What a checkpoint belongs to. The job's name and its pods may differ, e.g. in another cluster."""
    found: dict[str, object] = {}
    for section, fields in job.spec.model_dump(mode="json", by_alias=False).items():
        for name, value in (fields or {}).items() if section not in _MAY_DIFFER else ():
            if f"{section}.{name}" not in _MAY_DIFFER and not name.endswith(("_seconds", "concurrency")):
                found[f"spec.{to_camel(section)}.{to_camel(name)}"] = value
    return found


async def _copy(bucket: Bucket, run: RunDirectory, checkpoints: Checkpoints, sizes: Mapping[str, int]) -> str:
    complete, faults = layout.complete_checkpoints(sizes), []
    kept = {run.job.name} if run.job.exists() else set()  # `gvm run` has written the job as it is now
    # First, because a run directory with a checkpoint is not restored again.
    for key in (key for key in sizes.keys() - kept if key == layout.OWNER or layout.is_record(key)):
        with writing(run.path / key):
            await bucket.download(key, sizes[key], run.path / key)
    for iteration in reversed(complete):
        if fault := await _copy_checkpoint(bucket, run, sizes, iteration):
            faults.append(fault)
            continue
        best = checkpoints.load(run.checkpoint(iteration)).best_iteration
        if checkpoints.keep_best and best is not None and best != iteration:
            missing = f"the best checkpoint, {run.checkpoint(best).name}, had not been uploaded"
            faults.append(await _copy_checkpoint(bucket, run, sizes, best) if best in complete else missing)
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
