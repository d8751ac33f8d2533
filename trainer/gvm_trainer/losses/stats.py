"""Sums over tokens that can be added over micro-batches and ranks, and their means."""

from dataclasses import dataclass, fields
from typing import Self

import torch
from torch import Tensor

from gvm_trainer.losses.importance import ImportanceWeights
from gvm_trainer.losses.terms import TokenScores, TokenTerms


@dataclass(frozen=True, kw_only=True, slots=True)
class LossStats:
    """Detached sums over response tokens. Each is a scalar tensor, so that nothing waits for the device.

    Example: two ranks' statistics are one after `all_reduce(stacked := stats.stacked())` and
    `LossStats.from_stacked(stacked).means()`.
    """

    num_tokens: Tensor
    clipped: Tensor
    """Tokens whose ratio is out of bounds in the direction of the advantage."""
    approx_kl: Tensor
    """KL(π_old, π), nats, by (ρ − 1) − log ρ"""
    entropy: Tensor
    """Entropy of the policy, in nats."""
    reference_kl: Tensor
    """KL(π, π_ref), nats, by the same estimator"""
    teacher_kl: Tensor
    """KL(π, π_teacher), nats: exact, or with a server by log π − log π_teacher"""
    importance_weight: Tensor
    """Truncated weights of learner over server; 1 per token if they are turned off."""
    importance_truncated: Tensor
    """Tokens whose weight is limited by the cap."""

    def stacked(self) -> Tensor:
        """The sums in one float64 tensor, in the order of the fields."""
        return torch.stack([getattr(self, field.name).double() for field in fields(self)])

    @classmethod
    def from_stacked(cls, sums: Tensor) -> Self:
        """The inverse of `stacked`."""
        return cls(**dict(zip((field.name for field in fields(cls)), sums, strict=True)))

    def means(self) -> dict[str, float]:
        """Means over tokens by name, and `num_tokens`. Zeros if there are no tokens."""
        num_tokens, *sums = self.stacked().tolist()
        names = [field.name for field in fields(self)][1:]
        means = {name: value / max(num_tokens, 1.0) for name, value in zip(names, sums, strict=True)}
        return {"num_tokens": num_tokens, **means}


def token_stats(scores: TokenScores, terms: TokenTerms, importance: ImportanceWeights | None = None) -> LossStats:
    """The statistics of a micro-batch."""
    log_ratio = terms.log_ratio.detach()
    zero = log_ratio.new_zeros((), dtype=torch.float64)
    num_tokens = zero + len(log_ratio)
    return LossStats(
        num_tokens=num_tokens,
        clipped=zero if terms.clipped is None else terms.clipped.sum(),
        approx_kl=(log_ratio.exp() - 1.0 - log_ratio).sum(),
        entropy=scores.entropy.sum(),
        reference_kl=zero,
        teacher_kl=zero,
        importance_weight=num_tokens if importance is None else importance.values.sum(),
        importance_truncated=zero if importance is None else importance.truncated.sum(),
    )
