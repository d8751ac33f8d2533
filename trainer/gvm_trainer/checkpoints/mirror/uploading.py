"""Keeps the mirror up to date in the background, beside the training loop.

Each pass compares the run directory with the mirror and sends what is missing, so a pass that failed or was killed
needs no cleaning up. If checkpoints are written faster than the store takes them, some are left out. A
checkpoint that is newer than this run's is never deleted.
"""

import asyncio
import logging
import secrets
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from gvm_api.iteration import Mirror
from gvm_api.outages import Outage, backoff_seconds
from gvm_host.concurrency import in_background
from gvm_runs.directory import RunDirectory
from gvm_runs.disk.checksums import SUMS, sums_text
from gvm_runs.disk.storage import replace_text
from gvm_trainer.checkpoints import Checkpoints
from gvm_trainer.checkpoints.mirror import layout
from gvm_trainer.checkpoints.mirror.bucket import Bucket, MirrorError, retried
from gvm_trainer.checkpoints.mirror.fetching import OnProgress, fetch
from gvm_trainer.checkpoints.public_job import public_content

logger = logging.getLogger(__name__)

_EVERY_SECONDS = 30.0
"""How often records are sent between checkpoints."""

_Version = tuple[int, int]
"""Size and time of the last change."""


class TakenError(MirrorError):
    """Another run uses the mirror."""


@dataclass(eq=False)
class Uploader:
    """Uploads one run directory, and downloads the best and the good checkpoints if only the mirror has them."""

    bucket: Bucket
    run_dir: Path
    checkpoints: Checkpoints
    on_trouble: Callable[[str], None]
    """Called after every pass with what went wrong, or with an empty string."""
    deadline_seconds: float
    """How long `finish` waits for a failing store. Training never waits for it."""

    def __post_init__(self) -> None:
        self._run = RunDirectory(self.run_dir)
        self._due, self._one_pass = asyncio.Event(), asyncio.Lock()
        self._has_begun = False
        self._taken: TakenError | None = None
        self._damaged: set[int] = set()
        self._sizes: dict[str, int] = {}
        """The files in the mirror."""
        self._sent: dict[str, _Version] = {}
        """Versions of the local files that are known to match the mirror's copies."""
        self._num_bytes, self._trouble = 0, ""

    def state(self) -> Mirror:
        """The figures for an iteration's record."""
        newest = max(layout.complete_checkpoints(self._sizes), default=None)
        return Mirror(iteration=newest, bytes_uploaded=self._num_bytes, message=self._trouble or None)

    @asynccontextmanager
    async def in_background(self) -> AsyncIterator[None]:
        """Upload during the block, from the first `wake` on."""

        async def follow() -> None:
            await self._due.wait()
            num_failures = 0
            while True:
                self._due.clear()
                try:
                    await self._upload_pass()
                    num_failures = 0
                except MirrorError:  # reported by the pass
                    num_failures += 1
                pause = backoff_seconds(num_failures) if num_failures else _EVERY_SECONDS
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._due.wait(), pause)

        async with in_background(follow()):
            yield

    def wake(self) -> None:
        """Start a pass now, or after the current one."""
        self._due.set()

    def check(self) -> None:
        """Raise TakenError if another run claimed the mirror before the first upload. A restart compares the runs."""
        if self._taken is not None and not self._has_begun:
            raise self._taken

    async def mirrored(self) -> list[int]:
        """The iterations whose checkpoints the mirror has. If it fails, there are none, and `on_trouble` is told."""
        try:
            return layout.complete_checkpoints(await self.bucket.sizes())
        except MirrorError as error:
            self._report_trouble(str(error))
            return []

    async def fetch(self, iteration: int, on_progress: OnProgress) -> str:
        """Download a checkpoint now, in one attempt. Returns why that failed, or an empty string."""
        try:
            sizes = await self.bucket.sizes()
            if iteration not in layout.complete_checkpoints(sizes):
                return "its checkpoint is neither on the volume nor in the mirror"
            return await fetch(self.bucket, self._run, sizes, iteration, on_progress=on_progress)
        except MirrorError as error:
            return str(error)

    async def flush(self) -> None:
        """Upload what is missing now, in one attempt. A failure goes to `on_trouble`."""
        with suppress(MirrorError):
            await self._upload_pass()

    async def finish(self) -> None:
        """Return once everything is in the mirror, including the trained model.

        Raises:
            TakenError: another run has taken the mirror over.
            OutageError: the store fails until the deadline.
        """
        outage = Outage("the mirror", deadline_seconds=self.deadline_seconds, has_worked=True)

        async def attempt() -> None:
            num_before = self._num_bytes
            try:
                await self._upload_pass(is_last=True)
            finally:
                if self._num_bytes > num_before:  # the upload may take longer than the deadline
                    outage.worked()

        await retried(attempt, outage, unless=lambda error: isinstance(error, TakenError))

    async def _upload_pass(self, *, is_last: bool = False) -> None:
        async with self._one_pass:
            try:
                await self._send_all(is_last=is_last)
            except OSError as error:
                failure = MirrorError(f"{self.run_dir} cannot be used: {error}")
                self._report_trouble(str(failure))
                raise failure from error
            except MirrorError as error:
                self._report_trouble(str(error))
                raise
            self._report_trouble("")

    def _report_trouble(self, trouble: str) -> None:
        self._trouble = trouble
        self.on_trouble(trouble)

    async def _send_all(self, *, is_last: bool) -> None:
        await self._check_owner()
        on_volume = await asyncio.to_thread(self._run.find_checkpoints)
        if not on_volume:
            await self._send_records()
        for iteration in reversed(on_volume):
            is_needed = is_last or iteration in (max(on_volume), *self._wanted(list(on_volume)))
            if self._due.is_set() and not is_needed:
                continue  # a newer one goes first
            async with self.checkpoints.held(iteration) as is_there:
                if is_there:
                    await self._send_records()  # first, so that each checkpoint in the mirror has its records
                    await self._send_folder(on_volume[iteration])
                    await self._prune(max(on_volume))
        await self._fetch_wanted()
        if is_last:
            await self._send_folder(self._run.final_model)
            await asyncio.to_thread(self.checkpoints.prune, self.checkpoints.best)
            await self._prune(max(on_volume, default=0))

    def _wanted(self, iterations: list[int]) -> set[int]:
        """Which of these checkpoints the run keeps for their model, and not for being among the newest."""
        checkpoints = self.checkpoints
        best = {checkpoints.best} if checkpoints.keep_best and checkpoints.best is not None else set()
        if checkpoints.good is None:
            return best
        return best | checkpoints.good.to_keep(iterations, ()) & checkpoints.kept(iterations)

    async def _fetch_wanted(self) -> None:
        """Fetch the `_wanted` checkpoints that only the mirror has."""
        checkpoints = self.checkpoints
        mirrored = {at for at in layout.complete_checkpoints(self._sizes) if at < checkpoints.next_iteration}
        wanted = self._wanted(sorted({*mirrored, *checkpoints.iterations()}))
        for iteration in mirrored & wanted - {*self._damaged, *checkpoints.iterations()}:
            if fault := await fetch(self.bucket, self._run, self._sizes, iteration):
                role = "best" if iteration == checkpoints.best else "good"
                logger.warning("the %s checkpoint is not restored: %s", role, fault)
                self._damaged.add(iteration)
            await asyncio.to_thread(lambda: checkpoints.prune(checkpoints.best))

    async def _check_owner(self) -> None:
        """List the mirror, and make sure that it is this run's."""
        file, sizes = self.run_dir / layout.OWNER, await self.bucket.sizes()
        owner = await self.bucket.read_text(layout.OWNER, sizes)
        is_ours, complete = layout.is_owner(self.run_dir, owner), layout.complete_checkpoints(sizes)
        is_behind = bool(complete) and complete[-1] >= self.checkpoints.next_iteration
        if not is_ours and (owner or is_behind):
            fix = f"delete {layout.OWNER} there to let this one replace the other's records and checkpoints"
            if is_behind:
                fix = f"restart this one to continue from the newer checkpoint of iteration {complete[-1]}"
            self._taken = TakenError(
                f"another run has begun or continued in {self.bucket.url}, so this one uploads nothing; give each "
                f"run its own url, or {fix}"
            )
            raise self._taken
        if not is_ours:
            self._sent = {}  # another run may have replaced those files
        if is_ours and not self._has_begun:  # an iteration's files are written once, and most have been sent
            files = await asyncio.to_thread(_versions, layout.records, self.run_dir)
            once = {key: stamp for key, stamp in files.items() if "/" in key and not self._was_replaced(key)}
            self._sent = {key: stamp for key, stamp in once.items() if sizes.get(key) == stamp[0]}
        if not (is_ours and self._has_begun):  # a new ID ends the uploads of the run that this one was restored from
            new_owner = secrets.token_hex(16)
            replace_text(file, f"{new_owner}\n{owner}")  # both, because the next line may fail
            await self.bucket.write(layout.OWNER, new_owner.encode())
        self._has_begun, self._sizes = True, sizes
        if not complete:
            await self.bucket.write(layout.HEARTBEAT, secrets.token_hex(16).encode())
            self._sizes[layout.HEARTBEAT] = 0

    def _was_replaced(self, key: str) -> bool:
        """Whether a file is that of a repeated evaluation, which may well have the size of the earlier one."""
        return key.startswith("evaluations/") and self._run.replaced_evaluation(Path(key), 1).exists()

    async def _send_records(self) -> None:
        for key, version in (await asyncio.to_thread(_versions, layout.records, self.run_dir)).items():
            if self._is_sent(key, version):
                continue
            path = self.run_dir / key
            if path.suffix == ".parquet":
                await self.bucket.upload(key, path)
            else:  # it may grow meanwhile
                await self.bucket.write(key, await asyncio.to_thread(public_content, path))
            self._record_sent(key, version)

    async def _send_folder(self, folder: Path) -> None:
        """Send a checkpoint or the trained model. In the mirror it has no checksums until it is complete."""
        prefix = f"{folder.relative_to(self.run_dir).as_posix()}/"
        marker, sums = prefix + SUMS, (await asyncio.to_thread(sums_text, folder)).encode()
        if marker in self._sizes and await self.bucket.read(marker) == sums:
            return
        files = await asyncio.to_thread(_versions, _files, folder)
        files.pop(SUMS, None)
        await self._delete(key for key in self._sizes if key.startswith(prefix) and key[len(prefix) :] not in files)
        for name, version in files.items():
            if not self._is_sent(prefix + name, version):
                await self.bucket.upload(prefix + name, folder / name)
                self._record_sent(prefix + name, version)
        if folder == self._run.checkpoint(0) and (await asyncio.to_thread(sums_text, folder)).encode() != sums:
            return  # sft has replaced its checkpoint meanwhile, so the files may be from both
        await self.bucket.write(marker, sums)
        self._record_sent(marker, (len(sums), 0))

    async def _prune(self, newest: int) -> None:
        """Keep as many complete checkpoints as the run directory does, and all that are newer."""
        complete = [iteration for iteration in layout.complete_checkpoints(self._sizes) if iteration <= newest]
        if newest in complete:
            old = set(range(newest)) - {*self.checkpoints.kept(complete), *self._run.find_checkpoints()}
            await self._delete(k for k in self._sizes if layout.iteration_of(k) in old or k == layout.HEARTBEAT)

    async def _delete(self, keys: Iterable[str]) -> None:
        ordered = sorted(keys, key=lambda key: not key.endswith(SUMS))
        for key in ordered:
            del self._sizes[key]
            self._sent.pop(key, None)
        await self.bucket.delete(ordered)

    def _is_sent(self, key: str, version: _Version) -> bool:
        return key in self._sizes and self._sent.get(key) == version

    def _record_sent(self, key: str, version: _Version) -> None:
        self._sizes[key], self._sent[key] = version[0], version
        self._num_bytes += version[0]


def _files(folder: Path) -> dict[str, Path]:
    return {path.relative_to(folder).as_posix(): path for path in sorted(folder.rglob("*")) if path.is_file()}


def _versions(find: Callable[[Path], dict[str, Path]], folder: Path) -> dict[str, _Version]:
    stats = {name: path.stat() for name, path in find(folder).items()}
    return {name: (stat.st_size, stat.st_mtime_ns) for name, stat in stats.items()}
