"""What an agent gets once its episode has reached a limit: empty turns, and at last a refusal.

A game takes an empty turn for a forfeited move, and soon ends by its own rules, with the score so far. An exception in
its place would lose that score. The refusal ends the agents that would ask for ever.
"""

import time

_MOST_EMPTY_TURNS = 64


class Overtime:
    """Counts the requests of one episode beyond its limit. It lasts at most `seconds`, since each may cost a call."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._begun: float | None = None
        self._num_turns = 0

    def grants_turn(self) -> bool:
        """Whether one more request gets an empty turn."""
        now = time.monotonic()
        self._begun = now if self._begun is None else self._begun
        self._num_turns += 1
        return self._num_turns <= _MOST_EMPTY_TURNS and now - self._begun <= self._seconds
