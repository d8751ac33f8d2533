"""How many samples fit a server's KV cache. More would wait in the server, where no other server could take them."""

import math

from gvm_trainer.rollouts.stream import FEWEST_ROWS

_MARGIN = 1.25
"""A few waiting samples are better than an idle cache."""
_MEMORY = 1000
"""Number of recent samples that the estimate follows."""


class CacheRoom:
    """Estimates from finished samples how much of the cache a running one holds.

    A response of n tokens runs for n steps, and holds n / 2 tokens on average. Its prompt counts half, because the
    samples of one prompt share it.

    Example:
        With 370,000 tokens and responses of 12,000, `num_samples` is 78.
    """

    def __init__(self, *, most: int) -> None:
        self.most = most
        self._steps = self._token_steps = 0.0
        self.cache_tokens: int | None = None
        """Size of a server's cache. None if it is unknown."""

    def add(self, *, num_prompt: int, num_response: int) -> None:
        """Record the lengths of a sample."""
        self._steps += num_response - self._steps / _MEMORY
        self._token_steps += num_response * (num_prompt + num_response) / 2 - self._token_steps / _MEMORY

    @property
    def num_samples(self) -> int:
        """Samples to request from one server at the same time."""
        if not (self.cache_tokens and self._token_steps):
            return self.most
        fitting = math.ceil(_MARGIN * self.cache_tokens * self._steps / self._token_steps)
        return min(self.most, max(fitting, 2 * FEWEST_ROWS))
