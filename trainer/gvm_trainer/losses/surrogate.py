"""min(ρA, clip(ρ, 1 − ε_low, 1 + ε_high)A), ρ = π/π_old: PPO's clipped surrogate (arXiv 1707.06347, equation 7)."""

import torch
from torch import Tensor

from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.terms import Clip, TokenLoss, TokenScores, TokenTerms, bounded_log_ratio


def surrogate_terms(scores: TokenScores, batch: TrainingBatch, clip: Clip) -> TokenTerms:
    """The terms of all tokens, with separate bounds for increases and decreases."""
    log_ratio = bounded_log_ratio(scores.logprobs, batch.old_logprobs)
    return clipped_terms(log_ratio.exp(), log_ratio, batch, clip)


def clipped_terms(ratio: Tensor, log_ratio: Tensor, batch: TrainingBatch, clip: Clip) -> TokenTerms:
    """The clipped terms for any `ratio` [R]. `log_ratio` is always the per-token one."""
    unclipped = ratio * batch.advantages
    bounded = ratio.clamp(1.0 - clip.low, 1.0 + clip.high) * batch.advantages
    return TokenTerms(torch.minimum(unclipped, bounded), log_ratio, (unclipped > bounded).detach())


SURROGATE = TokenLoss(surrogate_terms, has_ratio=True)
