"""Lets the loop go on while a checkpoint is written, flushed and committed."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from pathlib import Path
from typing import Any

from gvm_runs.disk.checksums import Sums
from gvm_runs.disk.storage import folder_bytes
from gvm_trainer.checkpoints.store import Checkpoints, LoopState

Begin = Callable[[Path], Coroutine[Any, Any, Future[Sums]]]
"""Writes or copies everything that training would change. Returns a future that is done once all files are written."""

SMALL_BYTES = 2**27
"""A model of up to this size is saved quickly, so the loop waits for its checkpoint."""


class BackgroundSave:
    """Saves one checkpoint at a time. If the loop fails meanwhile, the process finishes it before it ends."""

    def __init__(self) -> None:
        self._saving: asyncio.Task[None] | None = None
        self.seconds = 0.0
        """How long the last complete checkpoint took."""

    async def start(
        self, checkpoints: Checkpoints, state: LoopState, begin: Begin, *, on_saved: Callable[[], None]
    ) -> None:
        """Return as soon as training may go on. Raises like `finish`, also for the checkpoint before."""
        await self.finish()
        loop, is_copied = asyncio.get_running_loop(), asyncio.Event()

        def write(directory: Path) -> Sums:
            written = asyncio.run_coroutine_threadsafe(begin(directory), loop).result()
            if folder_bytes(directory / "model") > SMALL_BYTES:
                loop.call_soon_threadsafe(is_copied.set)
            return written.result()

        async def save() -> None:
            begun = time.monotonic()
            await asyncio.to_thread(checkpoints.save, state, write)
            self.seconds = time.monotonic() - begun
            on_saved()

        self._saving = asyncio.create_task(save())
        self._saving.add_done_callback(lambda _: is_copied.set())
        await is_copied.wait()
        self.check()

    def check(self) -> None:
        """Raise like `finish` if the checkpoint has failed by now."""
        if self._saving is not None and self._saving.done():
            self._saving.result()

    async def finish(self) -> None:
        """Wait until the checkpoint is committed.

        Raises:
            StorageError: it cannot be written. Nothing of it is left.
        """
        if self._saving is not None:
            await self._saving
