"""A·log π(y_t): the objective of RAFT, which has no ratio."""

from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.terms import Clip, TokenLoss, TokenScores, TokenTerms, bounded_log_ratio


def likelihood_terms(scores: TokenScores, batch: TrainingBatch, _: Clip) -> TokenTerms:
    """The terms of all tokens. The ratio is only needed for the statistics."""
    return TokenTerms(scores.logprobs * batch.advantages, bounded_log_ratio(scores.logprobs, batch.old_logprobs), None)


LIKELIHOOD = TokenLoss(likelihood_terms, has_ratio=False)
