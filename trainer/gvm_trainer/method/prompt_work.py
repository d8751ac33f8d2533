"""Forecasts how many prompt tokens the servers prefill, and the learner computes, if a prompt is sampled.

vLLM's prefix cache holds whole blocks of tokens, and never a prompt's last token. So a prompt's whole blocks are
prefilled once, and the rest for each sample. The learner computes a prompt once for all its responses, if it is short
enough to be shared in a micro-batch. A prefix that other prompts have too, such as a system prompt, adds no work.

Example: a prompt has 100 tokens, of which 40 are the system prompt, and a block has 16. Its first 96 tokens can be
cached, and 32 of those already are. So four samples prefill 64 + 4·4 = 80 tokens, and training on them computes
100 − 40 = 60 prompt tokens.
"""

from typing import NamedTuple, Self

import numpy as np
from numpy.typing import ArrayLike, NDArray

from gvm_api.cost import Sharing

Tokens = NDArray[np.float64]


class PromptWork(NamedTuple):
    """The prompt tokens that sampling each prompt adds, as arrays of one shape. A shared template adds none."""

    prefilled_once: Tokens
    """Prefilled for the prompt's first sample, and then found in the prefix cache."""
    prefilled_each: Tokens
    """Prefilled for every sample."""
    trained_once: Tokens
    """Computed once by the learner, if any of the prompt's responses is trained on."""
    trained_each: Tokens
    """Computed for every response that is trained on."""

    @classmethod
    def of(cls, lengths: ArrayLike, sharing: Sharing | None, shared: ArrayLike = 0) -> Self:
        """The work of prompts whose first `shared` tokens are computed for other prompts anyway.

        Without `sharing`, a prompt is prefilled once, and computed again for each response that is trained on.
        """
        length = np.asarray(lengths, dtype=np.float64)
        none = np.zeros_like(length)
        if sharing is None:
            return cls(length, none, none, length)
        block, prefix = sharing.block_size, np.minimum(shared, length - 1)
        cached, already_cached = (tokens // block * block if block else none for tokens in (length - 1, prefix))
        learner_shares = length <= sharing.longest_trained
        return cls(
            prefilled_once=cached - already_cached,
            prefilled_each=length - cached,
            trained_once=learner_shares * (length - prefix),
            trained_each=~learner_shares * length,
        )

    def prefilled(self, num_samples: ArrayLike = 1) -> Tokens:
        """Tokens that the servers compute for this many samples, at least one."""
        return np.asarray(self.prefilled_once + self.prefilled_each * np.asarray(num_samples))

    def trained(self, num_responses: ArrayLike = 1) -> Tokens:
        """Prompt tokens that the learner computes for this many responses."""
        num = np.asarray(num_responses)
        return np.asarray(self.trained_once * (num > 0) + self.trained_each * num)
