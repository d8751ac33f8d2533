"""The token baseline in the loss: a control variate over all tokens that the policy could have drawn.

Q_tv predicts the reward if token t is v, from what came before, and V_t = Σ_v π(v) Q_tv. Both are without gradient.

    term_t = formula(ρ_t, advantage r − V_t) + Σ_v π(v) Q_tv − ρ_t·(Q_{t,y_t} − V_t)

The last two parts have the same expected gradient, whatever Q is and also off policy, so they cancel on average, and
the objective is the formula's own, including its clip. At ρ = 1 the sampled token keeps only r − Q: what Q can foresee,
such as that unlikely tokens tend to be mistakes, comes from the exact sum and has no noise.

Q differs only among the NUM_LIKELY most likely tokens, and is the same for all others, so the sum has that many terms
at any size of the vocabulary. Sums over earlier tokens enter as logarithms, so that features have the same range for
ten tokens and for ten thousand. Tokens outside the loss mask, such as a tool's results, are in neither.

Shapes: B sequences with R tokens in the loss mask, K likely tokens, F = NUM_TOKEN_FEATURES.
"""

from typing import NamedTuple

import torch
from torch import Tensor

from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.terms import TokenScores, bounded_log_ratio

NUM_LIKELY = 32
NUM_EXAMPLES = 16
"""Tokens of each response that the fit sees."""

_RAREST = -9.0
"""Log-probability below which tokens are not told apart. All that are not among the likely ones count as this rare."""
_MAX_RATIO = 5.0
"""As in the dual clip, a token whose probability has risen further has no gradient, because it could be arbitrary."""


class ControlVariate(NamedTuple):
    """What the token baseline changes in the loss, [R] each."""

    values: Tensor
    """V, without gradient."""
    exact: Tensor
    """Has the gradient of Σ_v π(v) Q_v, and the value 0."""
    sampled: Tensor
    """Has the gradient of ρ·(Q_y − V), and the value 0."""


def control_variate(scores: TokenScores, batch: TrainingBatch) -> ControlVariate:
    """The parts for scores with likely tokens. They are 0 for samples without a token baseline."""
    assert scores.likely is not None, "the head was asked for them"
    with torch.no_grad():
        parameters = batch.token_baselines.to(scores.likely)[batch.rows]
        low, span, intercept = parameters[:, :3].unbind(dim=1)
        prefix = prefix_features(scores, batch.scored_lengths)
        prefix_weights, token_weights = parameters[:, 3:].tensor_split([prefix.shape[1]], dim=1)
        drawn = _drawn_logprobs(scores)[:, None]
        candidates = torch.cat([drawn, torch.full_like(drawn, _RAREST), scores.likely], dim=1)
        odds = (token_features(candidates, scores.entropy[:, None]) * token_weights[:, None]).sum(dim=2)
        odds += (intercept + (prefix * prefix_weights).sum(dim=1))[:, None]
        Q = low[:, None] + span[:, None] * odds.sigmoid()
        q_drawn, q_others, q_likely = Q[:, 0], Q[:, 1], Q[:, 2:]
    exact = (scores.likely.exp() * (q_likely - q_others[:, None])).sum(dim=1)
    values = q_others + exact.detach()
    ratio = bounded_log_ratio(scores.logprobs, batch.old_logprobs).exp().clamp(max=_MAX_RATIO)
    return ControlVariate(values, exact - exact.detach(), (ratio - ratio.detach()) * (q_drawn - values))


@torch.no_grad()
def prefix_features(scores: TokenScores, lengths: Tensor) -> Tensor:
    """[R, 6] what is known before each token, for sequences with `lengths` [B] tokens in the loss mask.

    log(1 + Σ) over the earlier tokens of 1, of their `_rarity` and of their entropy; and the entropy here.
    """
    entropy = scores.entropy[:, None]
    per_token = torch.cat([torch.ones_like(entropy), _rarity(scores.logprobs), entropy], dim=1).double()
    sums = torch.nn.functional.pad(per_token, (0, 0, 1, 0)).cumsum(dim=0)
    starts = (lengths.cumsum(0) - lengths).repeat_interleave(lengths).to(sums.device)
    return torch.cat([(sums[:-1] - sums[starts]).log1p().to(entropy), entropy], dim=1)


def token_features(logprobs: Tensor, entropy: Tensor) -> Tensor:
    """Features […, 4] of tokens with these log-probabilities […]: `_rarity`, and surprise times entropy."""
    rarity = _rarity(logprobs)
    return torch.cat([rarity, rarity[..., :1] * entropy[..., None]], dim=-1)


@torch.no_grad()
def examples(scores: TokenScores, lengths: Tensor) -> Tensor:
    """[B, NUM_EXAMPLES, F + 1] float32: the features of some sampled tokens of each sequence, and their weights.

    A token matters by ‖∇ log π‖² with respect to the logits, 1 − 2π(y) + Σπ², which is near 0 for most. The examples
    lie at even steps of its running sum, and share the sequence's total.
    """
    assert scores.likely is not None, "the head was asked for them"
    drawn = token_features(_drawn_logprobs(scores), scores.entropy)
    features = torch.cat([prefix_features(scores, lengths), drawn], dim=1)
    noise = (1 - 2 * scores.logprobs.exp() + scores.likely.exp().square().sum(dim=1)).clamp(min=0.0)
    sums = torch.nn.functional.pad(noise.double(), (1, 0)).cumsum(dim=0)
    ends = lengths.cumsum(0).to(sums.device)
    starts = ends - lengths.to(sums.device)
    step = (sums[ends] - sums[starts])[:, None] / NUM_EXAMPLES
    points = sums[starts, None] + step * (torch.arange(NUM_EXAMPLES, device=sums.device) + 0.5)
    chosen = torch.searchsorted(sums[1:], points, right=True).clamp(max=len(features))
    features = torch.nn.functional.pad(features, (0, 0, 0, 1))  # for a last sequence without any weight
    return torch.cat([features[chosen].float(), step.expand_as(points)[..., None].float()], dim=2)


def _drawn_logprobs(scores: TokenScores) -> Tensor:
    """The log-probabilities of the sampled tokens, as Q sees them."""
    assert scores.is_likely is not None, "the head was asked for them"
    return scores.logprobs.where(scores.is_likely, _RAREST)


def _rarity(logprobs: Tensor) -> Tensor:
    """[…, 3]: the surprise −log π, and two smooth steps, at probabilities of 8 % and 2 %."""
    surprise = -logprobs.clamp(min=_RAREST)
    return torch.stack([surprise, (2 * (surprise - 2.5)).sigmoid(), (2 * (surprise - 4.0)).sigmoid()], dim=-1)
