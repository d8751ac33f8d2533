"""min(ρ, cap)·A·log π, without gradient through ρ: CISPO limits a token's weight, but never takes its gradient away.

Source: arXiv 2506.13585, equations 4 and 5, without a lower bound, as in its experiments.
"""

from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.terms import Clip, TokenLoss, TokenScores, TokenTerms, bounded_log_ratio


def cispo_terms(scores: TokenScores, batch: TrainingBatch, clip: Clip) -> TokenTerms:
    """The terms of all tokens."""
    log_ratio = bounded_log_ratio(scores.logprobs, batch.old_logprobs)
    ratio = log_ratio.detach().exp()
    return TokenTerms(ratio.clamp(max=clip.cap) * batch.advantages * scores.logprobs, log_ratio, ratio > clip.cap)


CISPO = TokenLoss(cispo_terms, has_ratio=True)
