"""ρ·A·log π, without the tokens whose probability has moved too far along their advantage: DPPO's probability mask.

Clipping bounds the ratio, so it stops a token that rose from 0.010 to 0.013, and lets one fall from 0.99 to 0.80. DPPO
bounds the difference π − π_server instead. Older samples differ most in their rare tokens, which thus keep their
gradient. The difference is always measured from the policy that drew the token: a π_old that the learner has computed
equals π in an iteration's first update, however old the sample is.

Source: arXiv 2602.04879, with the binary total variation. Like verl, we take the bounds from the clip range.
"""

import torch

from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.terms import Clip, TokenLoss, TokenScores, TokenTerms, bounded_log_ratio

_MAX_RATIO = 20.0
"""The mask lets the ratio of a rare token grow without limit. This is verl's cap."""


def dppo_terms(scores: TokenScores, batch: TrainingBatch, clip: Clip) -> TokenTerms:
    """The terms of all tokens."""
    log_ratio = bounded_log_ratio(scores.logprobs, batch.old_logprobs)
    moved = scores.logprobs.detach().exp() - batch.rollout_logprobs.exp()
    is_masked = torch.where(batch.advantages > 0, moved > clip.high, (batch.advantages < 0) & (moved < -clip.low))
    weights = log_ratio.detach().exp().clamp(max=_MAX_RATIO) * ~is_masked
    return TokenTerms(weights * batch.advantages * scores.logprobs, log_ratio, is_masked)


DPPO = TokenLoss(dppo_terms, has_ratio=True)
