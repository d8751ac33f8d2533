"""`algorithm.baseline: weighted`: the one number per response that gives (r − b)·s the least variance.

    b = E[r‖s‖²]/E‖s‖² = (p·G₊·r₊ + q·G₋·r₋)/(p·G₊ + q·G₋)

p is the rate that is expected of the response, and s its score ∇ log π. G₊ and G₋ are the mean ‖s‖² of accepted and of
rejected responses, and r₊ and r₋ their mean rewards, weighted by ‖s‖². With rewards of 0 and 1 this is p/(p + ρq),
where ρ = G₋/G₊: RAFT's 0 if rejected responses are far noisier, and p if they are not. The norms are those of the
head's gradient, from `engine.sketches`.

Source: Weaver and Tao, The Optimal Reward Baseline for Gradient-Based Reinforcement Learning (2001).
"""

from typing import NamedTuple

import numpy as np

from gvm_trainer.baselines.base import FIRST_NORM_RATIO, Baseline, Responses


class Moments(NamedTuple):
    """The moments of either the accepted or the rejected responses; 0 if there are none."""

    square: float
    """G = E‖s‖²"""
    reward: float
    """E[r‖s‖²]/G"""


class WeightedFit(NamedTuple):
    """The moments of both kinds of responses."""

    accepted: Moments
    rejected: Moments

    def baseline(self, rate: float) -> float:
        """b for a response with this expected rate. If only one kind has been seen, that is the rate itself."""
        accepted, rejected = rate * self.accepted.square, (1 - rate) * self.rejected.square
        if not self.accepted.square or not self.rejected.square:
            return rate
        share = accepted / (accepted + rejected)
        return share * self.accepted.reward + (1 - share) * self.rejected.reward


_UNFITTED = WeightedFit(Moments(1.0, 1.0), Moments(FIRST_NORM_RATIO, 0.0))


def fit_weighted(responses: Responses) -> WeightedFit:
    """The fit on responses for which `measured` [B] is ‖s‖²."""

    def moments(is_accepted: bool) -> Moments:
        shares = responses.shares * (responses.is_accepted == is_accepted)
        squares = shares * responses.measured
        if not squares.any():
            return Moments(0.0, 0.0)
        return Moments(float(squares.sum() / shares.sum()), float(np.average(responses.rewards, weights=squares)))

    return WeightedFit(moments(True), moments(False))


class Weighted(Baseline[WeightedFit]):
    """One number per response. It lies within the rewards that were seen, so it cannot diverge."""

    name = "weighted"

    def _compute_fit(self, responses: Responses) -> WeightedFit:
        return fit_weighted(responses)

    def _value(self, rate: float) -> float:
        return (self.fit or _UNFITTED).baseline(rate)

    def _figures(self, fit: WeightedFit) -> dict[str, float | None]:
        return {"norm_ratio": fit.rejected.square / fit.accepted.square if fit.accepted.square else None}
