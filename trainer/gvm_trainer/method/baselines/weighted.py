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
from numpy.typing import NDArray

from gvm_trainer.allocation.saved_arrays import FloatArray

FIRST_NORM_RATIO = 8.0
"""Squared gradient of a rejected response over that of an accepted one, until it has been measured. It is about 2.5 on
SmolLM2 and up to 40 on the small examples. Assuming too much costs little, whereas too little can ruin an iteration."""


class Responses(NamedTuple):
    """Judged responses that were trained on, the oldest first."""

    rewards: FloatArray
    """On the common scale."""
    is_accepted: NDArray[np.bool_]
    shares: FloatArray
    """The responses' weights. They sum to 1 for a prompt, or to 1 on average if some were dropped at random."""
    measured: FloatArray
    """‖s‖²"""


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

    @property
    def norm_ratio(self) -> float | None:
        """ρ. None without accepted responses."""
        return self.rejected.square / self.accepted.square if self.accepted.square else None

    def baseline(self, rate: float) -> float:
        """b for a response with this expected rate. If only one kind has been seen, that is the rate itself."""
        accepted, rejected = rate * self.accepted.square, (1 - rate) * self.rejected.square
        if not self.accepted.square or not self.rejected.square:
            return rate
        share = accepted / (accepted + rejected)
        return share * self.accepted.reward + (1 - share) * self.rejected.reward


UNFITTED = WeightedFit(Moments(1.0, 1.0), Moments(FIRST_NORM_RATIO, 0.0))


def fit_weighted(responses: Responses) -> WeightedFit:
    """The fit on these responses. Its baselines lie within their rewards, so it cannot diverge."""

    def moments(is_accepted: bool) -> Moments:
        shares = responses.shares * (responses.is_accepted == is_accepted)
        squares = shares * responses.measured
        if not squares.any():
            return Moments(0.0, 0.0)
        return Moments(float(squares.sum() / shares.sum()), float(np.average(responses.rewards, weights=squares)))

    return WeightedFit(moments(True), moments(False))
