"""Input and output of the per-token formulas, and the bounds that they share."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from torch import Tensor
from torch.nn.functional import pad

from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.transfer import send

# e^20 is far outside any clip range. Without a limit, a diverging ratio becomes inf, and inf · 0 is NaN.
_MAX_LOG_RATIO = 20.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Clip:
    """Bounds of the importance ratio."""

    low: float = 0.2
    """ε in the lower bound 1 − ε. With 1 there is no lower bound."""
    high: float = 0.2
    """ε in the upper bound 1 + ε."""
    dual: float = 3.0
    """c > 1: if A < 0, the ratio counts at most c times."""
    cap: float = 5.0
    """CISPO's only bound."""


class TokenScores(NamedTuple):
    """The policy's probabilities of the response tokens.

    logprobs: [R] log π(token | prefix), nats, float32 or wider, differentiable.
    entropy: [R] entropy of the same distribution, nats, without gradient.
    divergence: [R] KL divergence from another model at the token's position, differentiable; None unless requested.
    """

    logprobs: Tensor
    entropy: Tensor
    divergence: Tensor | None = None


class TokenTerms(NamedTuple):
    """The contribution of each response token to the objective, [R], with its origin.

    `values` is differentiable. `log_ratio` is log π/π_old. `clipped` tells which tokens are limited by a bound; None if
    there is no bound.
    """

    values: Tensor
    log_ratio: Tensor
    clipped: Tensor | None


class TokenLoss(NamedTuple):
    """A formula for the objective of each token. It takes the advantages as given."""

    terms: Callable[[TokenScores, TrainingBatch, Clip], TokenTerms]
    has_ratio: bool
    """Whether it contains π/π_old, and therefore needs old log-probabilities."""


def bounded_log_ratio(numerator: Tensor, denominator: Tensor) -> Tensor:
    """Logarithm of the ratio of two probabilities, limited to ±20."""
    return (numerator - denominator).clamp(-_MAX_LOG_RATIO, _MAX_LOG_RATIO)


def sequence_means(values: Tensor, batch: TrainingBatch) -> Tensor:
    """Each sequence's mean [B] of values [R], without gradient; 0 if it has no tokens."""
    sums = pad(values.detach().double(), (1, 0)).cumsum(dim=0)  # index_add would be in any order on GPUs
    lengths = send(batch.scored_lengths, values.device)
    ends = lengths.cumsum(0)
    return ((sums[ends] - sums[ends - lengths]) / lengths.clamp(min=1)).to(values.dtype)


def weighted_sum(values: Tensor, batch: TrainingBatch) -> Tensor:
    """Σ_a weight_a Σ_t values[a, t], values [R]."""
    return (values * batch.weights).sum()
