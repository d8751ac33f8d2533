"""The loss of a micro-batch: the weighted terms of its tokens, and the KL penalty.

It is a sum, −Σ_a weight_a Σ_t term(a, t), so the total over micro-batches and ranks does not depend on how a mini-batch
is split.
"""

from abc import ABC, abstractmethod
from dataclasses import dataclass, field, replace
from typing import Literal

from torch import Tensor

from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.importance import ImportanceWeights, importance_weights
from gvm_trainer.losses.stats import LossStats, token_stats
from gvm_trainer.losses.terms import Clip, TokenLoss, TokenScores, bounded_log_ratio, sequence_means, weighted_sum


class AuxiliaryTerm(ABC):
    """What an optional method adds to the objective."""

    @abstractmethod
    def with_advantages(self, scores: TokenScores, batch: TrainingBatch) -> TrainingBatch:
        """The batch with the advantages that the formula should use."""

    @abstractmethod
    def add_to(
        self, loss: Tensor, stats: LossStats, scores: TokenScores, batch: TrainingBatch
    ) -> tuple[Tensor, LossStats]:
        """The formula's loss and statistics with this term added."""


@dataclass(frozen=True, kw_only=True, slots=True)
class PolicyLoss:
    """A loss with its settings."""

    formula: TokenLoss
    clip: Clip = field(default_factory=Clip)
    kl_coefficient: float = 0.0
    """Weight of the KL divergence from the reference policy, multiplied by each sample's weight."""
    importance_cap: float = 0.0
    """Largest weight of a token when correcting for the server's probabilities; 0 turns the correction off."""
    old_logprobs: Literal["learner", "rollout"] = "learner"
    """Whether the old log-probabilities in batches are the server's or the learner's."""
    mask_mismatch_above: float | None = None
    """See `masked`."""
    auxiliary: AuxiliaryTerm | None = None

    def __call__(
        self, scores: TokenScores, batch: TrainingBatch, reference_logprobs: Tensor | None = None
    ) -> tuple[Tensor, LossStats]:
        """The micro-batch's summed loss, and detached statistics. A KL penalty needs `reference_logprobs` [R]."""
        if self.kl_coefficient > 0.0 and reference_logprobs is None:
            raise ValueError("kl_coefficient is not 0: give reference_logprobs")
        if (masked := self.masked(scores, batch)) is not None:
            batch = replace(batch, weights=batch.weights * ~masked[batch.rows])
        if self.auxiliary is not None:
            batch = self.auxiliary.with_advantages(scores, batch)
        terms = self.formula.terms(scores, batch, self.clip)
        importance = self._importance(scores, batch)
        values = terms.values if importance is None else terms.values * importance.values
        loss, stats = -weighted_sum(values, batch), token_stats(scores, terms, importance)
        if self.auxiliary is not None:
            loss, stats = self.auxiliary.add_to(loss, stats, scores, batch)
        if reference_logprobs is None:
            return loss, stats
        k3 = _reference_kl(scores.logprobs, reference_logprobs)
        return loss + self.kl_coefficient * weighted_sum(k3, batch), replace(stats, reference_kl=k3.detach().sum())

    def masked(self, scores: TokenScores, batch: TrainingBatch) -> Tensor | None:
        """Which samples [B] are left out, because |mean_t log π_learner/π_server| is too large. None without a limit.

        π_learner is π_old if the learner has computed it, and otherwise the current policy. Stored responses are off
        policy by design, and stay. The mean does not grow with the length, as a sum would.
        """
        if self.mask_mismatch_above is None:
            return None
        learner = batch.old_logprobs if self.old_logprobs == "learner" else scores.logprobs
        mismatch = sequence_means(bounded_log_ratio(learner, batch.rollout_logprobs), batch).abs()
        return (mismatch > self.mask_mismatch_above) & ~batch.is_replayed

    def _importance(self, scores: TokenScores, batch: TrainingBatch) -> ImportanceWeights | None:
        if not self.importance_cap:
            return None
        uses_old_logprobs = self.formula.has_ratio or self.old_logprobs == "learner"
        learner = batch.old_logprobs if uses_old_logprobs else scores.logprobs
        return importance_weights(learner, batch.rollout_logprobs, self.importance_cap)


def _reference_kl(logprobs: Tensor, reference_logprobs: Tensor) -> Tensor:
    """Each token's r − 1 − log r, with r = π_ref(y_t)/π(y_t).

    An estimate of KL(π, π_ref) with low variance that is never negative: "k3" in J. Schulman, Approximating KL
    Divergence (joschu.net/blog/kl-approx.html, 2020); equation 4 of arXiv 2402.03300. As in GRPO it is differentiated
    directly, so its expected gradient is that of KL(π_ref, π), which has the same minimum.
    """
    log_ratio = bounded_log_ratio(reference_logprobs, logprobs)
    return log_ratio.exp() - 1.0 - log_ratio
