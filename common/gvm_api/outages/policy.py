"""How long to wait for a service that fails. The caller makes the requests, and sleeps."""

import logging
import random
import time
from collections.abc import Callable

from gvm_api.outages.errors import Transient

logger = logging.getLogger(__name__)

DEADLINE_SECONDS = 1800
"""The default of `runPolicy.outageDeadlineSeconds`."""
FIRST_CONTACT_SECONDS = 60.0
"""The deadline for a service that has never worked, because its address is probably wrong."""

_FIRST_PAUSE_SECONDS, _LONGEST_PAUSE_SECONDS = 0.5, 30.0
_SAYS_LATER = (429, 503)


class OutageError(ConnectionError):
    """A service has been unavailable until the deadline. A restart of the learner may help."""


def backoff_seconds(num_failures: int) -> float:
    """The pause after this many failures in a row. It is random, because all pods of a job fail at the same time."""
    shortest = min(_FIRST_PAUSE_SECONDS * 2.0 ** min(num_failures - 1, 20), _LONGEST_PAUSE_SECONDS)
    return shortest * random.SystemRandom().uniform(1, 2)


class Outage:
    """The failures of one service since it last worked.

    Args:
        service: its name in messages.
        deadline_seconds: how long an outage may last.
        has_worked: whether the service has worked for this run before.
        on_trouble: called with a message after every failure, and with an empty string when the outage ends.
    """

    def __init__(
        self,
        service: str,
        *,
        deadline_seconds: float,
        has_worked: bool = False,
        on_trouble: Callable[[str], None] = lambda _: None,
    ) -> None:
        self.service, self.has_worked = service, has_worked
        self._deadline_seconds, self._on_trouble = deadline_seconds, on_trouble
        self.num_failures = 0
        self._since = self._paused_seconds = 0.0
        self._has_answered = False

    @property
    def seconds(self) -> float:
        """How long the current outage has lasted, with the pause that `failed` has just asked for."""
        return max(time.monotonic() - self._since, self._paused_seconds) if self.num_failures else 0.0

    def failed(self, cause: str, transient: Transient | None = None) -> float:
        """Note a failure. Returns the seconds to wait before the next attempt.

        Raises:
            OutageError: the deadline has passed.
        """
        transient = transient or Transient()
        if not self.num_failures:
            self._since, self._paused_seconds = time.monotonic(), 0.0
        self.num_failures += 1
        self._has_answered |= transient.status in _SAYS_LATER
        deadline = self._deadline_seconds
        if not (self.has_worked or self._has_answered):
            deadline = min(deadline, FIRST_CONTACT_SECONDS)
        seconds = self.seconds
        if seconds >= deadline:
            limit = " (runPolicy.outageDeadlineSeconds)" if deadline == self._deadline_seconds else ""
            raise OutageError(f"{self.service} has been unavailable for {deadline:g} s{limit}: {cause}")
        # The last attempt is made at the deadline.
        pause = min(max(backoff_seconds(self.num_failures), transient.retry_after_seconds), deadline - seconds)
        self._paused_seconds += pause
        message = f"{self.service} is unavailable, and the run waits up to {deadline:g} s for it: {cause}"
        logger.warning("%s; next attempt in %.0f s", message, pause)
        self._on_trouble(message)
        return pause

    def worked(self) -> None:
        """Note a success, which ends the outage."""
        if self.num_failures:
            logger.info("%s works again after %.0f s", self.service, time.monotonic() - self._since)
        self.has_worked = True
        self.end()

    def end(self) -> None:
        """Stop waiting, and withdraw the message."""
        if self.num_failures:
            self._on_trouble("")
        self.num_failures = 0
