"""Takes a run back to an earlier checkpoint, by moving everything that came after it to abandoned/ID.

An ordinary resume then takes optimiser, allocator and metrics back. The learner may be killed at any point. `check`
moves nothing. `begin` records the job with its request, and from then on every start calls `finish` until it is done.
"""

import asyncio
import logging
import re
import shutil
from functools import partial
from pathlib import Path

from gvm_api import yaml_format
from gvm_api.errors import InvalidInputError
from gvm_api.outages import Outage
from gvm_api.spec import GVMTrainingJob
from gvm_runs.directory import RunDirectory, flush
from gvm_runs.disk.checksums import SUMS
from gvm_runs.disk.storage import replace_text, writing
from gvm_runs.history import HISTORY, History
from gvm_runs.rewind import Rewind
from gvm_trainer.checkpoints.migrations.checksums import damage
from gvm_trainer.checkpoints.mirror import layout
from gvm_trainer.checkpoints.mirror.bucket import Bucket, retried
from gvm_trainer.checkpoints.mirror.fetching import fetch
from gvm_trainer.process.termination import as_invalid_input

logger = logging.getLogger(__name__)

_UNFINISHED, _NEXT_HISTORY = ".moving-", ".next-history.json"
_COPIED = ("job.yaml", "metrics.jsonl", "inputs.json", HISTORY)
"""Records that the run goes on with. With their copies, the commands can read abandoned/ID as a run."""
_NUMBERED = re.compile(r"(?:plans/|samples/|previews/|evaluations/|checkpoints/iteration-)([0-9]+)")
_OF_THE_END = re.compile(r"checkpoints/final(/|$)|latest_samples\.json|report\.html")
_OF_TRACKERS = re.compile(r"tensorboard(/|$)|(wandb|mlflow)-id$")
"""Without these, each tracker starts a new run, and keeps the abandoned one as it is."""


async def check(rewind: Rewind, run: RunDirectory, bucket: Bucket | None) -> None:
    """Make sure that the run directory has the checkpoint, intact.

    Raises:
        InvalidInputError: the checkpoint is missing or damaged.
        MirrorError: only the mirror may have it, and fails.
    """
    checkpoint, fault = run.checkpoint(rewind.iteration), None
    if checkpoint.exists():
        fault = await asyncio.to_thread(damage, checkpoint)
    elif bucket is not None and rewind.iteration in layout.complete_checkpoints(sizes := await bucket.sizes()):
        fault = await fetch(bucket, run, sizes, rewind.iteration)
    if fault:
        raise InvalidInputError.wrapping(rewind.unusable(fault))
    with as_invalid_input():
        rewind.check(run.find_checkpoints())


def begin(job: GVMTrainingJob, rewind: Rewind, run: RunDirectory) -> None:
    """Copy the records, and commit the run to going back."""
    history = History(job)
    if run.checkpoint(rewind.iteration).exists():
        with as_invalid_input():
            history = History.read(run, run.read_job(), until=rewind.iteration).followed_by(job, after=rewind.iteration)
    folder = _unfinished_folder(rewind, run)
    with writing(folder):
        folder.mkdir(parents=True, exist_ok=True)
        for name in _COPIED:
            if (run.path / name).exists():
                flush(shutil.copyfile(run.path / name, folder / name))
    replace_text(folder / _NEXT_HISTORY, history.to_json())
    replace_text(run.job, yaml_format.dump(job.model_dump(mode="json", exclude_none=True)))


def unfinished(run: RunDirectory) -> Rewind | None:
    """The request that `begin` has committed the run to, unless `finish` is done with it."""
    if not any(run.abandoned.glob(f"{_UNFINISHED}*")):
        return None
    with as_invalid_input():
        rewind = Rewind.of(run.read_job())
    return rewind if rewind is not None and _unfinished_folder(rewind, run).exists() else None


async def finish(rewind: Rewind, run: RunDirectory, bucket: Bucket | None, outage: Outage) -> None:
    """Move the later iterations away, in the mirror too, which would otherwise restore them.

    Raises:
        OutageError: the mirror fails until the deadline.
    """
    if bucket is not None:
        await retried(partial(_move_in_mirror, rewind, run, bucket), outage)
    with writing(run.abandoned):
        await asyncio.to_thread(_move_on_volume, rewind, run)
    logger.info("went back to iteration %d; the later ones are in %s", rewind.iteration, run.abandoned / rewind.id)


def delete_abandoned_checkpoints(run: RunDirectory) -> None:
    """Leave only the records in abandoned/."""
    with writing(run.abandoned):
        for checkpoints in list(run.abandoned.glob("*/checkpoints")):
            shutil.rmtree(checkpoints)


def _unfinished_folder(rewind: Rewind, run: RunDirectory) -> Path:
    return run.abandoned / f"{_UNFINISHED}{rewind.id}"


def _is_abandoned(path: str, rewind: Rewind) -> bool:
    if numbered := _NUMBERED.match(path):
        return int(numbered[1]) > rewind.iteration
    return bool(_OF_THE_END.match(path) or _OF_TRACKERS.match(path))


def _move_on_volume(rewind: Rewind, run: RunDirectory) -> None:
    folder = _unfinished_folder(rewind, run)
    if (folder / _NEXT_HISTORY).exists():
        (folder / _NEXT_HISTORY).replace(run.path / HISTORY)
    if run.best_model.is_symlink():  # the resume links it again
        run.best_model.unlink()
    for parent in (run.path, run.checkpoints, run.plans, run.samples, run.previews, run.evaluations):
        # The final model goes first, because a run that has only that one left does not resume.
        for path in sorted(parent.glob("*"), key=lambda path: (path == run.final_model, path), reverse=True):
            name = path.relative_to(run.path).as_posix()
            if _is_abandoned(name, rewind):
                (folder / name).parent.mkdir(exist_ok=True)
                path.rename(folder / name)
    flush(run.checkpoints)
    folder.rename(run.abandoned / rewind.id)
    flush(run.abandoned)


async def _move_in_mirror(rewind: Rewind, run: RunDirectory, bucket: Bucket) -> None:
    sizes, folder = await bucket.sizes(), f"{run.abandoned.name}/{rewind.id}"
    # Without its checksums, a checkpoint is no longer restored.
    moved = sorted((key for key in sizes if _is_abandoned(key, rewind)), key=lambda key: not key.endswith(SUMS))
    for key in (*(sizes.keys() & _COPIED), *moved):
        is_deleted = rewind.deletes_checkpoints and key.startswith("checkpoints/")
        if not is_deleted and f"{folder}/{key}" not in sizes:
            await bucket.copy(key, sizes[key], f"{folder}/{key}")
    await bucket.delete(moved)
