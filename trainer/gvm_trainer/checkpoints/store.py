"""Checkpoints: model, optimiser, random states, prompt order, estimates and ledger, committed atomically.

A checkpoint is written under a temporary name, flushed to disk and renamed, so a directory with a final name was
complete once. Checksums show whether it still is. A damaged one is renamed and never used.
docs/run-directory.md describes its files.
"""

import asyncio
import errno
import json
import logging
import shutil
import threading
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated, Any, Self

from pydantic import Field, ValidationError, field_serializer

from gvm_api.base import Contract
from gvm_api.errors import InvalidInputError
from gvm_api.iteration import IterationRecord
from gvm_api.wire import Snapshot
from gvm_runs.directory import RunDirectory, flush
from gvm_runs.disk.checksums import Sums, write_sums
from gvm_runs.disk.storage import StorageError, folder_bytes, writing
from gvm_runs.verdicts.good_models import GoodModels
from gvm_trainer.allocation.journal import JournalEntry
from gvm_trainer.checkpoints.identity import record_identity
from gvm_trainer.checkpoints.migrations.checksums import damage
from gvm_trainer.checkpoints.migrations.formats import FORMAT
from gvm_trainer.checkpoints.migrations.loop_state import upgraded_loop_state
from gvm_trainer.checkpoints.saved_batch import SavedBatch, SavedPlan
from gvm_trainer.checkpoints.shared_volume import SHARE_IT, missing_files

logger = logging.getLogger(__name__)

_LOOP, _DAMAGED = "loop.json", ".damaged"


class LoopState(Contract):
    """The state of the loop after an iteration."""

    format: Annotated[int, Field(le=FORMAT)] = 0
    """Version of the whole checkpoint, which `Checkpoints.save` sets. See `FORMAT`."""
    iteration: int
    step: int
    samples_total: int
    tokens_total: int
    elapsed_seconds: float
    best_iteration: int | None
    prompt_order: dict[str, Any]
    data_checksum: str = ""
    """`PromptSet.checksum` of the training prompts, which `prompt_order` and the allocator refer to."""
    metrics_line: IterationRecord
    """The iteration's record, because a crash can happen between writing the checkpoint and metrics.jsonl."""
    allocator: Snapshot
    allocator_journal: tuple[JournalEntry, ...] = ()
    """The changes that follow the snapshot. Only a checkpoint that was written during a stop has any."""
    sampled: tuple[SavedBatch, ...] = ()
    planned: tuple[SavedPlan, ...] = ()
    """See `OpenIterations`."""
    sampled_task: str | None = None
    """`IterationRecord.task` of the `sampled` iterations. After a change, it is not that of `metrics_line`."""

    @classmethod
    def read(cls, text: str) -> Self:
        """The loop.json of any release up to this one. Raises ValueError if it is damaged, or from a later one."""
        return cls.model_validate_json(json.dumps(upgraded_loop_state(json.loads(text))))

    @field_serializer("metrics_line")
    def _as_in_the_file(self, record: IterationRecord) -> dict[str, Any]:
        return record.figures()


class Checkpoints:
    """The checkpoints of one run directory, on the leader."""

    def __init__(self, run_dir: Path, *, keep_last: int, keep_best: bool) -> None:
        self._run = RunDirectory(run_dir)
        self.root = self._run.checkpoints
        self.keep_last, self.keep_best = keep_last, keep_best
        self.best: int | None = None
        self.good: GoodModels | None = None
        """The verdict on the run's models, once it has records."""
        self.until: int | None = None
        """The iteration to which the run is about to go back. Later checkpoints no longer count."""
        self.remaining: list[int] = []
        """The iterations that the last `prune` has left."""
        self.linked: int | None = None
        """The iteration whose model checkpoints/best is."""
        self._held: set[int] = set()
        self._pruning = threading.Lock()

    def latest(self) -> Path | None:
        """The newest checkpoint. Call `set_damaged_aside` first to make sure that it is complete."""
        iterations = self.iterations()
        return self._run.checkpoint(iterations[-1]) if iterations else None

    @property
    def next_iteration(self) -> int:
        """The next iteration to run; 0 is the evaluation before training."""
        iterations = self.iterations()
        return iterations[-1] + 1 if iterations else 0

    def check(self) -> None:
        """Check that there is a checkpoint to resume from, unless there are none at all. Changes nothing.

        Raises:
            InvalidInputError: all of them are damaged, or the newest intact one cannot be loaded.
        """
        faults = []
        for path in reversed(self._run.find_checkpoints().values()):
            if (fault := damage(path)) is None:
                self.load(path)
                return
            faults.append(f"checkpoint {path.name} is damaged ({fault})")
        if faults:
            raise InvalidInputError(
                "",
                f"{self.root.absolute()}: {'; '.join(faults)}, and there is no intact one to resume from",
                "restore one from a copy, or start anew with gvm run FILE --new",
            )

    def set_damaged_aside(self, on_progress: Callable[[float], None] = lambda _: None) -> str:
        """Rename damaged checkpoints, so that `latest` is complete. Returns a message about them, if there are any.

        Unfinished ones are deleted, because their space may be needed.

        Raises:
            InvalidInputError: all of them are damaged, and the user has to decide whether to start over.
        """
        _remove_incomplete(self.root)
        faults: list[str] = []
        for iteration in reversed(self.iterations()):
            path = self._run.checkpoint(iteration)
            fault = damage(path, on_progress)
            if fault is None:
                return f"{'; '.join(faults)}; the run continues from {path.name}" if faults else ""
            aside = path.with_name(path.name + _DAMAGED)
            if aside.exists():
                _delete(aside)
            path.rename(aside)
            faults.append(f"checkpoint {path.name} is damaged ({fault}) and kept as {aside.name}")
        left = sorted(path.name for path in self.root.glob(f"*{_DAMAGED}"))
        if left:
            reasons = "; ".join(faults) or f"damaged checkpoints are kept ({', '.join(left)})"
            raise InvalidInputError(
                "",
                f"{self.root.absolute()}: {reasons}, and there is no intact one to resume from",
                f"repair one and restore its name, or remove the {_DAMAGED} directories to start from the beginning",
            )
        return ""

    def load(self, path: Path) -> LoopState:
        """Read the loop's state from a complete checkpoint.

        Raises:
            InvalidInputError: it is from a later release, or it is damaged and has no checksums.
        """
        try:
            text = (path / _LOOP).read_text()
            return LoopState.read(text)
        except (FileNotFoundError, ValueError) as error:
            version = json.loads(text).get("format") if isinstance(error, ValidationError) else None
            if isinstance(version, int) and version > FORMAT:
                raise InvalidInputError(
                    "",
                    f"{path} is from a later release (format {version}, and this release reads up to {FORMAT})",
                    "continue the run with that release",
                ) from error
            raise InvalidInputError(
                "",
                f"{path / _LOOP} is missing or damaged",
                f"remove {path} to continue from the previous checkpoint ({str(error).splitlines()[0]})",
            ) from error

    def save(self, state: LoopState, write: Callable[[Path], Sums | None]) -> Path:
        """Commit a checkpoint. `write(directory)` adds all but the loop's state, and returns the checksums it knows.

        Raises:
            StorageError: it cannot be written, or one of the known files is not there. Nothing of it is left.
        """

        def write_all(directory: Path) -> None:
            sums = write(directory) or {}
            if missing := missing_files(sums):
                lost = f"another node has written {missing[0].relative_to(directory)}, which is not in {directory}"
                raise StorageError(errno.ENOENT, f"spec.storage: the checkpoint is incomplete: {lost}; {SHARE_IT}")
            record_identity(self._run.path, directory)
            (directory / _LOOP).write_text(state.model_copy(update={"format": FORMAT}).model_dump_json())
            write_sums(directory, sums)

        latest = self.latest()
        needed_bytes = None if latest is None else folder_bytes(latest)
        final = _commit(self._run.checkpoint(state.iteration), write_all, needed_bytes=needed_bytes)
        self.prune(state.best_iteration)
        return final

    def iterations(self) -> list[int]:
        """The iterations that have a checkpoint, ascending."""
        return [at for at in self._run.find_checkpoints() if self.until is None or at <= self.until]

    def prune(self, best: int | None) -> None:
        """Delete all checkpoints except those that are held or `kept`."""
        self.best = best
        with self._pruning:
            iterations = self.iterations()
            linked = best if self.good is None else self.good.best(iterations)
            self._link_best(linked if self.keep_best and linked in iterations else None)
            for iteration in set(iterations) - self.kept(iterations) - self._held:
                self.delete(iteration)
            self.remaining = sorted(self.kept(self.iterations()))

    def delete(self, iteration: int) -> None:
        """Delete one checkpoint."""
        _delete(self._run.checkpoint(iteration))

    def _link_best(self, best: int | None) -> None:
        """Make checkpoints/best a relative link to this iteration's model, so that the run directory can be moved."""
        link = self._run.best_model
        temporary, self.linked = link.with_name(".linking-best"), None
        try:
            if link.is_dir() and not link.is_symlink():  # the user's own, or a copy of the run has followed the link
                link.rename(link.with_name("best.earlier"))
            temporary.unlink(missing_ok=True)
            if best is None:
                link.unlink(missing_ok=True)
            else:
                temporary.symlink_to(Path(self._run.checkpoint(best).name, "model"))
                temporary.replace(link)
            self.linked = best
        except OSError as error:  # some volumes have no links
            logger.warning("%s cannot be written (%s); the best checkpoint is that of iteration %s", link, error, best)

    def kept(self, iterations: Sequence[int]) -> set[int]:
        """The iterations whose checkpoints the job wants to keep. `iterations` must be ascending."""
        best = {0, self.best} if self.keep_best else set()  # 0 is from sft
        kept = {*iterations[-self.keep_last :], *(iteration for iteration in iterations if iteration in best)}
        return kept if self.good is None else kept | self.good.to_keep(iterations, kept)

    @asynccontextmanager
    async def held(self, iteration: int) -> AsyncIterator[bool]:
        """Keep a checkpoint from being deleted during the block. Yields whether it still exists."""

        def hold() -> bool:
            with self._pruning:
                self._held.add(iteration)
                return self._run.checkpoint(iteration).exists()

        try:
            yield await asyncio.to_thread(hold)
        finally:
            self._held.discard(iteration)


def write_final(run_dir: Path, write: Callable[[Path], None]) -> Path:
    """Write checkpoints/final, the trained model."""
    return _commit(RunDirectory(run_dir).final_model, write)


def _commit(final: Path, write: Callable[[Path], None], *, needed_bytes: int | None = None) -> Path:
    """Let `write` fill a directory, and rename it once everything is on disk. Replaces an existing one."""
    temporary = final.with_name(f".writing-{final.name}")
    try:
        with writing(final, needed_bytes=needed_bytes):
            _remove_incomplete(final.parent)
            temporary.mkdir(parents=True)
            write(temporary)
            publish(temporary, final)
    finally:  # after `writing` has explained a failure, while the disk was still full
        shutil.rmtree(temporary, ignore_errors=True)
    return final


def publish(temporary: Path, final: Path) -> None:
    """Give a directory its name, once everything is on disk. Replaces an existing one."""
    for path in [*temporary.rglob("*"), temporary]:
        flush(path)
    # Deleting takes time, in which a crash would leave neither of the two.
    replaced = final.rename(final.with_name(f".deleting-{final.name}")) if final.exists() else None
    temporary.rename(final)
    flush(final.parent)
    if replaced is not None:
        shutil.rmtree(replaced)


def _delete(directory: Path) -> None:
    # Renamed first: a half-deleted directory must not look like a checkpoint.
    renamed = directory.with_name(f".deleting-{directory.name}")
    directory.rename(renamed)
    shutil.rmtree(renamed)


def _remove_incomplete(root: Path) -> None:
    """Remove incomplete directories that a crash left behind."""
    for leftover in [*root.glob(".writing-*"), *root.glob(".deleting-*")]:
        shutil.rmtree(leftover)
