"""The clipped surrogate for advantages of either sign, with a second bound if A < 0.

    min(ρA, clip(ρ)A) for A ≥ 0 and max(min(ρA, clip(ρ)A), cA) for A < 0
Sources: arXiv 2402.03300, equation 3; dual clip, arXiv 1912.09729, equation 5.
"""

import torch

from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.surrogate import surrogate_terms
from gvm_trainer.losses.terms import Clip, TokenLoss, TokenScores, TokenTerms


def dual_clip_terms(scores: TokenScores, batch: TrainingBatch, clip: Clip) -> TokenTerms:
    """The terms of all tokens."""
    values, log_ratio, clipped = surrogate_terms(scores, batch, clip)
    assert clipped is not None, "the surrogate has a bound"
    floor = clip.dual * batch.advantages
    is_floored = (batch.advantages < 0.0) & (values < floor)
    return TokenTerms(torch.where(is_floored, floor, values), log_ratio, clipped | is_floored)


DUAL_CLIP = TokenLoss(dual_clip_terms, has_ratio=True)
