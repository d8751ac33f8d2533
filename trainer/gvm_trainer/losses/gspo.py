"""min(sA, clip(s)A), s = exp(mean_t log ρ_t): GSPO clips a response as a whole (arXiv 2507.18071, equations 5 and 7).

Each token carries s, with its own gradient only (equations 13 and 14). With `weights: sequence_mean` the sum over a
response is then the paper's term, in value and gradient.
"""

from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.surrogate import clipped_terms
from gvm_trainer.losses.terms import Clip, TokenLoss, TokenScores, TokenTerms, bounded_log_ratio, sequence_means


def gspo_terms(scores: TokenScores, batch: TrainingBatch, clip: Clip) -> TokenTerms:
    """The terms of all tokens."""
    log_ratio = bounded_log_ratio(scores.logprobs, batch.old_logprobs)
    ratio = (sequence_means(log_ratio, batch)[batch.rows] + (log_ratio - log_ratio.detach())).exp()
    return clipped_terms(ratio, log_ratio, batch, clip)


GSPO = TokenLoss(gspo_terms, has_ratio=True)
