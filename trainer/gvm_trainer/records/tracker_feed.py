"""Sends a run's values to one tracker from a thread, so that a slow or failing tracker never holds up training.

While the tracker fails, the values are kept, and it is opened again after every iteration.
"""

import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple, Protocol

from gvm_api.errors import SpecError
from gvm_api.keys import without_keys
from gvm_api.load import one_line
from gvm_api.wording import counted
from gvm_tasks.workers.credentials import redacted, secrets

logger = logging.getLogger(__name__)

_MAX_QUEUED = 10_000
"""Most iterations that are queued for a tracker. Beyond that the oldest are dropped."""


class Entry(NamedTuple):
    """The values of one iteration."""

    figures: Mapping[str, float]
    iteration: int
    time: float
    """Unix time."""


class TrackerRun(Protocol):
    """An open run in a tracker. Its methods may block, and raise anything."""

    is_new: bool
    """Whether it has just been created, instead of being continued."""

    def send(self, entry: Entry) -> None:
        """Write one iteration's values."""

    def finish(self, *, has_succeeded: bool) -> None:
        """Flush, and end the run."""


class Feed:
    """One tracker, which never fails once it exists.

    Args:
        name: the tracker's name in `learner.reportTo`.
        open_run: opens the run. Raises SpecError if the tracker refuses its settings.
        earlier: the iterations before this learner's, which a new run gets first.
        on_trouble: called after every attempt with what went wrong, or with an empty string.
        may_refuse: whether to pass on a SpecError of the first attempt.
    """

    def __init__(
        self,
        name: str,
        open_run: Callable[[], TrackerRun],
        *,
        earlier: Callable[[], Iterable[Entry]],
        on_trouble: Callable[[str], None],
        may_refuse: bool,
    ) -> None:
        self._name, self._open_run, self._earlier, self._on_trouble = name, open_run, earlier, on_trouble
        self._run: TrackerRun | None = None
        self._backlog: deque[Entry] = deque()
        self._waiting: deque[Entry] = deque(maxlen=_MAX_QUEUED)
        self._is_closing, self._wakeup = False, threading.Event()
        try:
            self._open()
        except Exception as error:  # third-party clients raise all kinds of exceptions
            if may_refuse and isinstance(error, SpecError):
                raise
            self._note_failure(error)
        self._thread = threading.Thread(target=self._keep_sending, name=name, daemon=True)
        self._thread.start()

    def log(self, figures: Mapping[str, float], iteration: int) -> None:
        """Queue one iteration's values."""
        self._waiting.append(Entry(figures, iteration, time.time()))
        self._wakeup.set()

    def close(self, *, has_succeeded: bool) -> None:
        """Send what is left, and end the run."""
        self._is_closing = True
        self._wakeup.set()
        self._thread.join()  # `Trackers.close` has the deadline
        self._send(then=lambda run: run.finish(has_succeeded=has_succeeded))
        if num_lost := len(self._backlog) + len(self._waiting):
            logger.warning("%s lacks %s; metrics.jsonl has all", self._name, counted(num_lost, "iteration"))

    def _keep_sending(self) -> None:
        while self._wakeup.wait():
            self._wakeup.clear()
            if self._is_closing:
                return
            self._send()

    def _open(self) -> TrackerRun:
        run = self._open_run()
        if run.is_new:
            self._backlog = deque(self._earlier())
        self._run = run
        return run

    def _send(self, then: Callable[[TrackerRun], None] = lambda _: None) -> None:
        try:
            run = self._run or self._open()
            for entries in (self._backlog, self._waiting):
                while entries:
                    run.send(entries[0])
                    entries.popleft()
            then(run)
        except Exception as error:  # noqa: BLE001  # as above
            self._run = None
            self._note_failure(error)
        else:
            self._on_trouble("")

    def _note_failure(self, error: Exception) -> None:
        cause = f"{error.reason}; {error.fix}" if isinstance(error, SpecError) else error_text(error)
        self._on_trouble(f"{self._name} fails, so its values are kept and it is tried again: {cause}")


def error_text(error: Exception) -> str:
    """A tracker's error in one line, without the key that it may quote."""
    return one_line(without_keys(redacted(str(error), secrets()))) or type(error).__name__
