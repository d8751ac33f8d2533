"""The tokens that a constraint allowed at the scored positions of a micro-batch, as tensors.

A set takes a bit for each token of the vocabulary, and is only expanded for the logits that exist at the moment.
"""

from dataclasses import dataclass, replace
from typing import Self

import numpy as np
import torch
from torch import Tensor

from gvm_tasks.datatypes.constraint import ANY, AllowedTokens, bits_of
from gvm_trainer.losses.transfer import send


@dataclass(frozen=True, slots=True)
class TokenMasks:
    """M sets of tokens from a vocabulary of V, and which of them applies at each position."""

    sets: Tensor
    """[M, ⌈V/8⌉ or more] uint8, as `compress_set` describes. The last one has all tokens."""
    indices: Tensor
    """[…] int64: the set of each position."""

    @classmethod
    def of(cls, allowed: AllowedTokens) -> Self | None:
        """The masks of positions at which no token was forced. None if all tokens were allowed everywhere."""
        if not allowed.sets:
            return None
        sets = [bits_of(each) for each in allowed.sets]
        everything = np.full_like(sets[0], 0xFF)
        indices = np.where(allowed.indices == ANY, len(sets), allowed.indices)
        return cls(torch.from_numpy(np.stack([*sets, everything])), torch.from_numpy(indices).long())

    def to(self, device: torch.device | str) -> Self:
        """The same masks on another device."""
        return replace(self, sets=send(self.sets, device), indices=send(self.indices, device))

    def split(self, num_parts: int) -> list[Self]:
        """The positions [R] in parts, as `Tensor.tensor_split` divides them."""
        return [replace(self, indices=part) for part in self.indices.tensor_split(num_parts)]

    def at(self, positions: Tensor) -> Self:
        """The masks at some of the positions [R]. The position R stands for padding, and allows all tokens."""
        padded = torch.nn.functional.pad(self.indices, (0, 1), value=len(self.sets) - 1)
        return replace(self, indices=padded[positions])

    @property
    def is_constrained(self) -> Tensor:
        """[…] bool: the positions at which some token was not allowed."""
        return self.indices != len(self.sets) - 1

    def excludes(self, token_ids: Tensor) -> Tensor:
        """[…, C] bool: whether each of the tokens [C] was not allowed at each position."""
        bits = (1 << (token_ids % 8)).to(torch.uint8)
        return self.sets[self.indices[..., None], token_ids // 8].bitwise_and_(bits) == 0

    def applied_to(self, logits: Tensor) -> Tensor:
        """Logits […, V] in which excluded tokens have the probability 0.

        They get the lowest finite number, because entropies and divergences would multiply −∞ by that 0.
        """
        vocabulary = torch.arange(logits.shape[-1], device=logits.device)
        return logits.masked_fill(self.excludes(vocabulary), torch.finfo(logits.dtype).min)
