"""The request to stop, which a rank gets as SIGTERM after Ctrl-C, a suspension or an eviction.

It ends the process at once, except within `deferred`, where the loop has time to write a checkpoint.
"""

import asyncio
import logging
import os
import signal
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import NoReturn

logger = logging.getLogger(__name__)


_POLL_SECONDS = 0.1
_requested = threading.Event()
_announcements: list[Callable[[], None]] = []
"""The `announce` callback of each open `deferred` block."""


class StoppedError(Exception):
    """Work was abandoned because the process has been asked to stop."""


def listen(wait_for_other_ranks: Callable[[], object]) -> None:
    """Turn SIGTERM into a request to stop. Call this in the main thread.

    torchrun and Kubernetes also send SIGTERM to the survivors of a failed rank, which cannot write a checkpoint and may
    hang in a collective call. So the process ends at once if `wait_for_other_ranks` raises a RuntimeError.
    """
    # Python runs handlers in the main thread, which may be blocked in a collective call. The pipe is written at once.
    signals, wakeup = os.pipe()
    os.set_blocking(wakeup, False)
    signal.set_wakeup_fd(wakeup)
    signal.signal(signal.SIGTERM, lambda *_: None)
    signal.siginterrupt(signal.SIGTERM, False)

    def watch() -> None:
        while os.read(signals, 1)[0] != signal.SIGTERM:
            pass
        request()
        try:
            wait_for_other_ranks()
        except RuntimeError as error:
            logger.warning("another rank has ended or was not asked to stop, so this one ends now: %s", error)
            end_process()

    threading.Thread(target=watch, name="stop", daemon=True).start()


def request() -> None:
    """Ask this process to stop."""
    _requested.set()
    announcements = list(_announcements)
    if not announcements:
        end_process()
    for announce in announcements:
        announce()


def is_requested() -> bool:
    """Whether this process has been asked to stop."""
    return _requested.is_set()


def end_process() -> NoReturn:
    """Exit without cleaning up, with the code that shells report for SIGTERM."""
    os._exit(128 + signal.SIGTERM)


@contextmanager
def deferred(announce: Callable[[], None] = lambda: None) -> Iterator[None]:
    """Keep running during the block if a stop is requested. `announce` is then called in another thread."""
    _announcements.append(announce)
    try:
        yield
    finally:
        _announcements.remove(announce)


async def interruptible[T](work: Awaitable[T], *, when: Callable[[], bool] = lambda: True) -> T:
    """The result of `work`, which is cancelled as soon as a stop is requested and `when` returns True.

    Raises:
        StoppedError: it was cancelled, or has failed at such a time, as it may if its peers are stopped too.
    """
    task = asyncio.ensure_future(work)
    try:
        while not task.done() and not (is_requested() and when()):
            await asyncio.wait([task], timeout=_POLL_SECONDS)
        if not task.done() or (task.exception() and is_requested() and when()):
            raise StoppedError
        return task.result()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
