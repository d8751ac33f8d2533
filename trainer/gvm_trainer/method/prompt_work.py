"""The work that sampling a prompt adds to an iteration, for decisions."""

from typing import NamedTuple, Self

import numpy as np
from numpy.typing import ArrayLike, NDArray

from gvm_api.cost import Sharing

Tokens = NDArray[np.float64]


class PromptWork(NamedTuple):
    """The prompt tokens that sampling each prompt adds, as arrays of one shape. A shared template adds none."""

    prefilled_once: Tokens
    """Read by a server for the prompt's first sample only."""
    prefilled_each: Tokens
    trained_once: Tokens
    """Read by an update once, if any of the prompt's responses is trained on."""
    trained_each: Tokens

    @classmethod
    def of(cls, lengths: ArrayLike, sharing: Sharing | None, shared: ArrayLike = 0) -> Self:
        """The work of prompts whose first `shared` tokens are computed for other prompts anyway."""
        length = np.asarray(lengths, dtype=np.float64)
        none = np.zeros_like(length)
        if sharing is None:
            return cls(length, none, none, length)
        block, common = sharing.block_size, np.minimum(shared, length - 1)
        cached, cached_anyway = (tokens // block * block if block else none for tokens in (length - 1, common))
        fits = length <= sharing.longest_trained
        return cls(cached - cached_anyway, length - cached, fits * (length - common), ~fits * length)

    def prefilled(self, num_samples: ArrayLike = 1) -> Tokens:
        """Tokens that the servers compute for this many samples, at least one."""
        return np.asarray(self.prefilled_once + self.prefilled_each * np.asarray(num_samples))

    def trained(self, num_responses: ArrayLike = 1) -> Tokens:
        """Prompt tokens that the learner computes for this many responses."""
        num = np.asarray(num_responses)
        return np.asarray(self.trained_once * (num > 0) + self.trained_each * num)
