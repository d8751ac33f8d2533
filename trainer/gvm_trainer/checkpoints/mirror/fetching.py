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


class Fetch:
    """The download of one checkpoint into the run directory.

    Args:
        sizes: the mirror's listing.
        records: keys of records that are to arrive with it.
    """

    def __init__(
        self, bucket: Bucket, run: RunDirectory, sizes: Mapping[str, int], iteration: int, records: Collection[str] = ()
    ) -> None:
        self._bucket, self._run, self._final, self._records = bucket, run, run.checkpoint(iteration), records
        self._sizes = {k: size for k, size in sizes.items() if layout.iteration_of(k) == iteration or k in records}
        self._prefix = self._final.relative_to(run.path).as_posix()
        self._staging = run.checkpoints / f"{_STAGING}{self._final.name}"

    async def run(self, on_progress: OnProgress = lambda *_: None) -> str:
        """Returns what is wrong with the checkpoint, or an empty string once it is in the run directory.

        Raises:
            MirrorError: the store fails.
            StorageError: the run directory cannot be written.
        """
        sums, downloaded = await self._bucket.read(f"{self._prefix}/{SUMS}"), self._staging / self._prefix
        is_continued = (downloaded / SUMS).is_file() and (downloaded / SUMS).read_bytes() == sums
        with writing(self._final, needed_bytes=sum(self._sizes.values())):
            discard_downloads(self._run, kept=self._staging if is_continued else None)
            downloaded.mkdir(parents=True, exist_ok=True)
            (downloaded / SUMS).write_bytes(sums)
            await self._download(partial(on_progress, "restoring"))
            fault = await asyncio.to_thread(damage, downloaded, partial(on_progress, "verifying"))
            if fault is None:
                await asyncio.to_thread(self._publish, downloaded)
            discard_downloads(self._run)
        if fault is not None and is_continued:  # a node that crashed may not have written what it had received
            return await self.run(on_progress)
        return "" if fault is None else f"checkpoint {self._final.name} in {self._bucket.url} is damaged ({fault})"

    async def _download(self, on_progress: Callable[[float], None]) -> None:
        total, done = sum(self._sizes.values()), 0

        def report(file_bytes: int) -> None:
            on_progress((done + file_bytes) / total)

        for key, size in self._sizes.items():
            file = self._staging / key
            if key in self._records and file.exists() and file.stat().st_size != size:
                file.unlink()  # it may have been replaced since
            await self._bucket.download(key, size, file, report)
            done += size

    def _publish(self, downloaded: Path) -> None:
        for key in self._records:  # first, because a checkpoint that is in its place is not restored again
            (self._run.path / key).parent.mkdir(parents=True, exist_ok=True)
            (self._staging / key).replace(self._run.path / key)
        publish(downloaded, self._final)


def discard_downloads(run: RunDirectory, *, kept: Path | None = None) -> None:
    """Delete what is left of unfinished downloads."""
    for folder in run.checkpoints.glob(f"{_STAGING}*"):
        if folder != kept:
            shutil.rmtree(folder)
