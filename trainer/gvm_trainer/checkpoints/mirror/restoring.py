"""Compares the run directory with the mirror at every start. The newest intact checkpoint wins."""

import asyncio
import logging
import secrets
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from gvm_api.errors import InvalidInputError
from gvm_api.load import parse_job
from gvm_api.outages import Outage, OutageError
from gvm_api.spec import GVMTrainingJob
from gvm_runs.directory import RunDirectory
from gvm_runs.disk.checksums import SUMS, sums_text
from gvm_runs.disk.storage import replace_text
from gvm_runs.inputs import RunInputs, pins_of_checkpoint
from gvm_runs.pins import RunPins
from gvm_trainer.checkpoints import Checkpoints, LoopState
from gvm_trainer.checkpoints.identity import JOB, RUN_ID, Identity, run_id
from gvm_trainer.checkpoints.migrations.examples import ORIGIN, comparable
from gvm_trainer.checkpoints.mirror import layout
from gvm_trainer.checkpoints.mirror.bucket import Bucket, MirrorError, retried
from gvm_trainer.checkpoints.mirror.fetching import OnProgress, discard_downloads, fetch

logger = logging.getLogger(__name__)


_REFUSAL = {"field": "spec.storage.mirror.url", "fix": "give each run its own url"}
_PROBE = ".probe"
_NUM_POLLS, _POLL_SECONDS = 15, 5.0
"""Polling lasts longer than two heartbeats of a run that is uploading."""


async def restore(
    bucket: Bucket,
    job: GVMTrainingJob,
    inputs: RunInputs,
    run_dir: Path,
    checkpoints: Checkpoints,
    outage: Outage,
    on_progress: OnProgress,
) -> str:
    """Copy the mirror's newest intact checkpoint with the records, if it is newer than those in the run directory.

    The best checkpoint follows during training, see `Uploader`.

    Returns:
        What the user should know, or an empty string.

    Raises:
        InvalidInputError: the mirror holds another job's run. Or there is no checkpoint on the volume, and the store
            refuses, or has only damaged ones.
        OutageError: the store has a newer checkpoint or the only one, or may have, and fails until the deadline.
        StorageError: the run directory cannot be written.
    """
    attempts = _Restore(bucket, job, inputs, RunDirectory(run_dir), checkpoints, outage, on_progress)
    try:
        return await retried(attempts.run, outage, unless=lambda error: error.is_lasting and not attempts.has_access)
    except (MirrorError, OutageError) as error:
        if checkpoints.latest() is not None and not attempts.has_seen_newer:
            return f"{error}; the run continues from its volume, although the mirror may have a newer checkpoint"
        if isinstance(error, MirrorError):
            raise _no_access(error) from None
        raise


async def pins_in_mirror(bucket: Bucket, outage: Outage) -> RunPins | None:
    """The pins of the mirror's newest checkpoint that has readable ones. None if there is no such checkpoint.

    Raises:
        InvalidInputError: the store refuses.
        OutageError: it fails until the deadline.
    """
    return await _from_newest(bucket, outage, pins_of_checkpoint, "loop.json", ORIGIN)


async def job_in_mirror(bucket: Bucket, outage: Outage) -> GVMTrainingJob | None:
    """The job that wrote the mirror's newest checkpoint. Returns and raises like `pins_in_mirror`."""

    def parse(content: bytes) -> GVMTrainingJob:
        return parse_job(content.decode(), source=JOB, is_recorded=True, skips_unknown=True)

    return await _from_newest(bucket, outage, parse, JOB)


async def _from_newest[T](bucket: Bucket, outage: Outage, parse: Callable[..., T], *files: str) -> T | None:
    """Parse these files of the newest checkpoint in which the first is intact. Each of the others may be None."""

    async def attempt() -> T | None:
        sizes = await bucket.sizes()
        for iteration in reversed(layout.complete_checkpoints(sizes)):
            keys = [f"checkpoints/iteration-{iteration:06}/{file}" for file in files]
            if keys[0] in sizes:
                contents = [await bucket.read(key) if key in sizes else None for key in keys]
                with suppress(ValueError):  # `restore` reports the damage
                    return parse(*contents)
        return None

    try:
        return await retried(attempt, outage, unless=lambda error: error.is_lasting)
    except MirrorError as error:
        raise _no_access(error) from None


def _no_access(error: MirrorError) -> InvalidInputError:
    return InvalidInputError(
        "spec.storage.mirror", error.cause, "check the url, and the credentials in learner.envFrom"
    )


@dataclass(slots=True)
class _Restore:
    bucket: Bucket
    job: GVMTrainingJob
    inputs: RunInputs
    files: RunDirectory
    checkpoints: Checkpoints
    outage: Outage
    on_progress: OnProgress
    has_access: bool = False
    has_seen_newer: bool = False

    async def run(self) -> str:
        sizes = await self.bucket.sizes()
        if not self.has_access:
            await self.bucket.write(_PROBE, b"")  # detects read-only credentials before the run starts
            await self.bucket.delete([_PROBE])
            self.has_access = self.outage.has_worked = True
        owner = await self.bucket.read_text(layout.OWNER, sizes)
        is_ours, complete = layout.is_owner(self.files.path, owner), layout.complete_checkpoints(sizes)
        newer = [iteration for iteration in complete if iteration >= self.checkpoints.next_iteration]
        self.has_seen_newer |= bool(newer)
        if newer:
            warning = await self._fetch(newer, sizes, is_ours=is_ours)
        elif complete:
            warning = (await self._identity(complete[-1], sizes, is_ours=is_ours)).check(self.job, **_REFUSAL)
        else:
            warning = "" if is_ours else await self._replace_other_job(sizes)
        discard_downloads(self.files)
        if complete and not owner:
            await self.bucket.write(layout.OWNER, (owner := secrets.token_hex(16)).encode())
        if owner and not is_ours:  # the first upload then takes the mirror over
            replace_text(self.files.path / layout.OWNER, owner)
        return warning

    async def _fetch(self, newer: list[int], sizes: Mapping[str, int], *, is_ours: bool) -> str:
        before, notes = self.checkpoints.latest(), []
        records = {key for key in sizes if layout.is_record(key)}
        if self.files.job.exists():  # `gvm run` has written the job as it is now
            records.discard(JOB)
        for iteration in reversed(newer):
            changed = (await self._identity(iteration, sizes, is_ours=is_ours)).check(self.job, **_REFUSAL)
            if fault := await fetch(self.bucket, self.files, sizes, iteration, records, self._report_progress):
                notes.append(fault)
                continue
            restored = self.files.checkpoint(iteration)
            logger.info("restored %s from %s", restored.name, self.bucket.url)
            if restored_id := run_id(restored):
                replace_text(self.files.path / RUN_ID, restored_id)
            await self._delete_superseded(sizes)
            if before is not None:
                notes.append(f"the mirror has a newer checkpoint than the volume's {before.name}")
            best, on_volume = self.checkpoints.load(restored).best_iteration, self.files.find_checkpoints()
            if self.checkpoints.keep_best and best not in (None, *on_volume, *layout.complete_checkpoints(sizes)):
                notes.append(f"the best checkpoint, iteration-{best:06}, had not been uploaded")
            if notes:
                notes.append(f"the run continues from {restored.name}")
            return "; ".join(filter(None, [*notes, changed]))
        if before is None:
            raise InvalidInputError(
                "spec.storage.mirror",
                f"{'; '.join(notes)}, and there is no intact one to resume from",
                "repair one, or choose another url to start from the beginning",
            )
        return f"{'; '.join(notes)}; the run continues from {before.name}"

    def _report_progress(self, stage: str, fraction: float) -> None:
        self.outage.worked()
        self.on_progress(stage, fraction)

    async def _delete_superseded(self, sizes: Mapping[str, int]) -> None:
        """Older checkpoints that the run has written anew elsewhere must not replace those in the mirror."""
        for iteration, path in list(self.files.find_checkpoints().items())[:-1]:
            mirrored_sums = await self.bucket.read_text(f"checkpoints/{path.name}/{SUMS}", sizes)
            if mirrored_sums and mirrored_sums != await asyncio.to_thread(sums_text, path):
                await asyncio.to_thread(self.checkpoints.delete, iteration)

    async def _identity(self, iteration: int, sizes: Mapping[str, int], *, is_ours: bool) -> Identity:
        folder = f"checkpoints/{self.files.checkpoint(iteration).name}"
        if mirrored_id := await self.bucket.read_text(f"{folder}/{RUN_ID}", sizes):
            key, is_same_run = f"{folder}/{JOB}", mirrored_id == run_id(self.files.path)
            if not is_same_run:
                await self._check_prompts(folder, sizes)
        else:  # the job is then only recorded beside the checkpoints
            key, is_same_run = JOB, is_ours
        return Identity(
            place=self.bucket.url,
            job_text=await self.bucket.read_text(key, sizes),
            inputs=comparable(self.inputs, await self.bucket.read_text(f"{folder}/{ORIGIN}", sizes)),
            inputs_text=await self.bucket.read_text(f"{folder}/{RunInputs.FILE}", sizes),
            is_same_run=is_same_run,
        )

    async def _check_prompts(self, folder: str, sizes: Mapping[str, int]) -> None:
        """Two runs that differ only in their prompts must not replace each other's records and checkpoints."""
        if (latest := self.checkpoints.latest()) is None:
            return
        try:
            mirrored = LoopState.read(await self.bucket.read_text(f"{folder}/loop.json", sizes))
        except ValueError:  # reported when the checkpoint is fetched or loaded
            return
        local = self.checkpoints.load(latest)
        is_comparable = mirrored.format == local.format  # another release may read the same rows differently
        if is_comparable and mirrored.data_checksum != local.data_checksum:
            raise InvalidInputError(
                _REFUSAL["field"], f"{self.bucket.url} holds a run with other prompts", _REFUSAL["fix"]
            )

    async def _replace_other_job(self, sizes: Mapping[str, int]) -> str:
        """Another job that has no checkpoint yet keeps the mirror if it is still running."""
        other_job = Identity(
            place=self.bucket.url,
            job_text=await self.bucket.read_text(JOB, sizes),
            inputs=self.inputs,
            inputs_text=await self.bucket.read_text(RunInputs.FILE, sizes),
            is_same_run=False,
        )
        if not other_job.differences(self.job, **_REFUSAL):
            return ""
        before = (sizes, await self.bucket.read_text(layout.HEARTBEAT, sizes))
        for poll in range(_NUM_POLLS):
            self.on_progress("waiting for another job in the mirror", poll / _NUM_POLLS)
            await asyncio.sleep(_POLL_SECONDS)
            now = await self.bucket.sizes()
            if (now, await self.bucket.read_text(layout.HEARTBEAT, now)) != before:
                other_job.check(self.job, **_REFUSAL)
        return f"{self.bucket.url} has the records of another job, which ended without a checkpoint; they are replaced"
