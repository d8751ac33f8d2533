"""The work that sampling a prompt adds to an iteration, for decisions."""

from typing import NamedTuple, Self

import numpy as np
from numpy.typing import ArrayLike, NDArray

from gvm_api import wire
from gvm_api.cost import Prices, Sharing
from gvm_api.spec import JobSpec

Tokens = NDArray[np.float64]


class PromptWork(NamedTuple):
    """`wire.PromptWork` as arrays of one shape."""

    prefilled_once: Tokens
    prefilled_each: Tokens
    trained_once: Tokens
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


def sample_costs(
    spec: JobSpec, prices: Prices, lengths: ArrayLike, shared: ArrayLike = 0, *, rejected_share: float, width: int
) -> wire.SampleCosts:
    """What the allocator needs to know about the costs of prompts, see `PromptWork.of`."""
    whole = np.rint(lengths).astype(int)
    work = PromptWork.of(whole, prices.sharing, shared)._asdict()
    return wire.SampleCosts(
        prefilled=prices.prefilled,
        trained=prices.of(trained=1, prefilled=spec.algorithm.old_logprobs == "learner"),
        prompt_tokens=whole.tolist(),
        prompt_work=prices.sharing and wire.PromptWork(**{name: n.astype(int).tolist() for name, n in work.items()}),
        rejected_share=rejected_share,
        width=width,
    )
