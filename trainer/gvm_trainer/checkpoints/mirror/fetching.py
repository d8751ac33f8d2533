"""Downloads one checkpoint from the mirror. What has arrived is kept, also if the process is killed."""

import asyncio
import shutil
from collections.abc import Callable, Collection, Mapping
from functools import partial
from pathlib import Path

from gvm_runs.directory import RunDirectory
from gvm_runs.disk.checksums import SUMS
from gvm_runs.disk.storage import writing
from gvm_trainer.checkpoints.migrations.checksums import damage
from gvm_trainer.checkpoints.mirror import layout
from gvm_trainer.checkpoints.mirror.bucket import Bucket
from gvm_trainer.checkpoints.store import publish

OnProgress = Callable[[str, float], None]
"""Gets a stage, and its completed fraction."""

_STAGING = ".restoring-"


async def fetch(
    bucket: Bucket,
    run: RunDirectory,
    sizes: Mapping[str, int],
    iteration: int,
    records: Collection[str] = (),
    on_progress: OnProgress = lambda *_: None,
) -> str:
    """Bring a checkpoint into the run directory. Returns what is wrong with it, or an empty string once it is there.

    `sizes` is the mirror's listing, and `records` are the keys of records that are to arrive with the checkpoint.

    Raises:
        MirrorError: the store fails.
        StorageError: the run directory cannot be written.
    """
    final = run.checkpoint(iteration)
    prefix, staging = final.relative_to(run.path).as_posix(), run.checkpoints / f"{_STAGING}{final.name}"
    wanted = {key: size for key, size in sizes.items() if layout.iteration_of(key) == iteration or key in records}
    sums, downloaded, total = await bucket.read(f"{prefix}/{SUMS}"), staging / prefix, sum(wanted.values())
    is_continued = (downloaded / SUMS).is_file() and (downloaded / SUMS).read_bytes() == sums

    def report(bytes_before: int, file_bytes: int) -> None:
        on_progress("restoring", (bytes_before + file_bytes) / total)

    def put_in_place() -> None:
        for key in records:  # first, because a checkpoint that is in its place is not restored again
            (run.path / key).parent.mkdir(parents=True, exist_ok=True)
            (staging / key).replace(run.path / key)
        publish(downloaded, final)

    with writing(final, needed_bytes=total):
        discard_downloads(run, kept=staging if is_continued else None)
        downloaded.mkdir(parents=True, exist_ok=True)
        (downloaded / SUMS).write_bytes(sums)
        done = 0
        for key, size in wanted.items():
            if key in records and (staging / key).exists() and (staging / key).stat().st_size != size:
                (staging / key).unlink()  # it may have been replaced since
            await bucket.download(key, size, staging / key, partial(report, done))
            done += size
        if (fault := await asyncio.to_thread(damage, downloaded, partial(on_progress, "verifying"))) is None:
            await asyncio.to_thread(put_in_place)
        discard_downloads(run)
    if fault is not None and is_continued:  # a node that crashed may not have written what it had received
        return await fetch(bucket, run, sizes, iteration, records, on_progress)
    return "" if fault is None else f"checkpoint {final.name} in {bucket.url} is damaged ({fault})"


def discard_downloads(run: RunDirectory, *, kept: Path | None = None) -> None:
    """Delete what is left of unfinished downloads."""
    for folder in run.checkpoints.glob(f"{_STAGING}*"):
        if folder != kept:
            shutil.rmtree(folder)
