"""With `allocation.cost: total`, a baseline only trains on as many rejected responses as pay for themselves. Pure.

Most rejected responses have the same reward r₀. With the baseline r₀ these *plain* ones have no gradient and need no
training, as in RAFT. A better baseline removes noise, but then they have to be trained on. In between, each is kept at
random with probability κ and weight 1/κ, and the baseline b shrinks to r₀ + α·(b − r₀). Any κ and α are unbiased.

Let C be what b − r₀ subtracts from a sample's gradient. The noise of a sample, and its cost, are

    N − 2αX + α²(Y + Y₀/κ)    N = E‖(r − r₀)s‖², X = E⟨(r − r₀)s, C⟩, Y₀ and Y = E‖C‖² on plain and other responses
    c + κ·c₀                  c₀ is the cost of training on plain responses, c everything else

The best α leaves N − X²/(Y + Y₀/κ). A run makes the most progress for its cost if the product of mean noise and mean
cost is least. One price λ of noise per cost then holds for all prompts, and κ = (X·√(Y₀/(λc₀)) − Y₀)/Y.
"""

from functools import lru_cache
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from gvm_api.cost import Prices

Floats = NDArray[np.float64]

LEAST_KEPT = 0.02
"""Smallest κ, so that the run notices if the baseline begins to pay."""

FIRST_NORM_RATIO = 8.0
"""Squared gradient of a rejected response over that of an accepted one, until it has been measured. It is about 2.5 on
SmolLM2 and up to 40 on the small examples. Assuming too much costs little, whereas too little can ruin an iteration."""

_TRIED_PRICES = np.geomspace(0.05, 20.0, 41)
"""Values of λ, as multiples of noise per cost at κ = 1."""


class Thinning(NamedTuple):
    """κ and α as functions of a prompt's p̂."""

    plain_reward: float
    """r₀"""
    accepted: Floats
    """N, X, Y, Y₀, c and c₀ of accepted responses."""
    rejected: Floats
    price: float = 0.0
    """λ"""

    def at(self, accept_rates: Floats | float, scales: Floats | float = 1.0) -> tuple[Floats, Floats]:
        """κ and α for prompts whose advantages are multiplied by `scales`."""
        _, X, Y, Y0, _, c0 = self._terms(accept_rates, scales)
        with np.errstate(divide="ignore", invalid="ignore"):
            best = (np.abs(X) * np.sqrt(Y0 / (self.price * c0)) - Y0) / Y
            kept = np.where(c0 > 0, np.clip(np.nan_to_num(best), LEAST_KEPT, 1.0), 1.0)
            return kept, np.where(Y0 > 0, (Y + Y0) / (Y + Y0 / kept), 1.0)

    def noise_and_cost(self, accept_rates: Floats, scales: Floats) -> tuple[Floats, Floats]:
        """The noise and the cost of one sample of each prompt."""
        N, X, Y, Y0, c, c0 = self._terms(accept_rates, scales)
        kept, _ = self.at(accept_rates, scales)
        return N - X**2 / np.maximum(Y + Y0 / kept, np.finfo(float).tiny), c + kept * c0

    def _terms(self, accept_rates: Floats | float, scales: Floats | float) -> Floats:
        terms = np.multiply.outer(self.accepted, accept_rates) + np.multiply.outer(self.rejected, 1 - accept_rates)
        terms[:4] *= scales**2
        return np.asarray(terms)


class Observed(NamedTuple):
    """B responses, at least one of them rejected, whose gradients are sums of M independent terms."""

    rewards: Floats
    is_accepted: NDArray[np.bool_]
    shares: Floats
    """How many responses each stands for."""
    accept_rates: Floats
    scales: Floats
    lengths: NDArray[np.int64]
    """[B, 3] the tokens that each adds: of its prompt in prefill and in training, and its own."""
    squares: Floats
    """[B, M] squared norms of the terms' scores."""
    baselines: Floats | None = None
    """[B, M] b of each term; None if it is one number for each prompt."""


def fit_thinning(observed: Observed, prices: Prices) -> Thinning:
    """The rule with the least product of noise and cost on these responses."""
    values, inverse = np.unique(observed.rewards[~observed.is_accepted], return_inverse=True)
    plain_reward = float(values[np.bincount(inverse, observed.shares[~observed.is_accepted]).argmax()])
    is_plain = ~observed.is_accepted & (observed.rewards == plain_reward)
    above = observed.rewards[:, None] - plain_reward
    control = 1.0 if observed.baselines is None else observed.baselines - plain_reward
    N, X, Y = ((observed.squares * factor).sum(axis=1) for factor in (above**2, above * control, control**2))
    prefilled, prompt, response = observed.lengths.T
    sampling, training = response + prices.prefilled * prefilled, prices.trained * (prompt + response)
    terms = np.stack([N, X, Y * ~is_plain, Y * is_plain, sampling + training * ~is_plain, training * is_plain])
    accepted, rejected = (
        np.average(terms[:, mask], axis=1, weights=observed.shares[mask]) if mask.any() else np.zeros(len(terms))
        for mask in (observed.is_accepted, ~observed.is_accepted)
    )

    def totals(price: float) -> Floats:
        rule = Thinning(plain_reward, accepted, rejected, price)
        return np.asarray(np.stack(rule.noise_and_cost(observed.accept_rates, observed.scales)) @ observed.shares)

    noise, cost = totals(0.0)
    # Many prices can give these prompts the same κ, so the one that also suits others is taken from the result.
    noise, cost = min(map(totals, _TRIED_PRICES * max(noise, 0.0) / cost), key=np.prod)
    return Thinning(plain_reward, accepted, rejected, float(max(noise, 0.0) / cost))


@lru_cache(maxsize=1024)
def first_thinning(accept_rate: float, prices: Prices) -> Thinning:
    """The rule before anything is measured: for rewards of 0 and 1, and equal lengths."""
    ones = np.ones(2)
    observed = Observed(
        rewards=np.array([1.0, 0.0]),
        is_accepted=np.array([True, False]),
        shares=ones,
        accept_rates=accept_rate * ones,
        scales=ones,
        lengths=np.ones((2, 3), np.int64),
        squares=np.array([[1.0], [FIRST_NORM_RATIO]]),
    )
    return fit_thinning(observed, prices)
