"""Turns what similar prompts predict into each prompt's prior, as far as it has proved true. Pure.

A Beta prior has a mean and a strength a + b. A weak prior says that prompts of this kind are solved always or never,
so that a group is rarely mixed whatever the mean. With ℓ for the log odds of the mean and s for the log strength:

    ℓ = ℓ₀ + shift₁ + trust₁ · (predicted ℓ − ℓ₀)        s = s₀ + shift₂ + trust₂ · (predicted s − s₀)

ℓ₀ and s₀ are those of the source's prior. The four numbers are fitted to how well they forecast each new result, so
predictions that say nothing lose their trust, and all prompts get the same prior again.
"""

from collections.abc import Sequence
from typing import NamedTuple, Self

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.select.fitting import Fitted, beta_binomial

_LEAST_RATE = 0.01
"""No prediction is closer to 0 or 1, so that a few results of its own can overrule it."""
_STRENGTHS = (0.05, 20.0)


class Predictions(NamedTuple):
    """What is predicted of m prompts without their own results, shape (m,) each. NaN where nothing is."""

    rates: FloatArray
    disagreements: FloatArray
    """The probability that of two samples, one is accepted and the other rejected: E 2p(1 − p)."""

    @classmethod
    def of(cls, rates: Sequence[float | None], disagreements: Sequence[float | None]) -> Self | None:
        """From a request, in which either sequence may be empty. None if no rate is predicted."""
        predicted = np.array(rates, dtype=np.float64)
        if np.isnan(predicted).all():
            return None
        return cls(predicted, np.array(disagreements or [None] * len(rates), dtype=np.float64))

    def subset(self, indices: IntArray) -> Predictions:
        """The predictions for the prompts at these indices."""
        return Predictions(self.rates[indices], self.disagreements[indices])


class PredictionTrust(Fitted):
    """The four numbers: shift and trust of the log odds, then of the log strength."""

    START = np.array([0.0, 0.5, 0.0, 0.5])
    START_PRECISION = np.eye(4) / 0.5**2
    LIMITS = np.array([(-3.0, 3.0), (0.0, 1.5), (-3.0, 3.0), (0.0, 1.5)])

    def priors(self, source_prior: FloatArray, predictions: Predictions) -> FloatArray:
        """Each prompt's a and b before its own results, shape (2, m). `source_prior` has the shape (2,)."""
        return _priors(self.mean, source_prior, _features(source_prior, predictions))[0]

    def refit(
        self,
        source_prior: FloatArray,
        predictions: Predictions,
        *,
        counts: FloatArray,
        results: FloatArray,
        policy_version: int,
    ) -> PredictionTrust:
        """The trust after new `results`. `counts` is what forecasts add to the priors. Both have the shape (2, m)."""
        features = _features(source_prior, predictions)

        def log_likelihood(weights: FloatArray) -> tuple[float, FloatArray]:
            priors, derivatives = _priors(weights, source_prior, features)
            likelihood, slopes = beta_binomial(priors + counts, results)
            return likelihood, (derivatives * slopes).sum(axis=1)

        return self._after(log_likelihood, policy_version)


def _features(source_prior: FloatArray, predictions: Predictions) -> FloatArray:
    """What the four weights multiply, shape (4, m). 0 where there is no prediction."""
    a, b = source_prior
    rates = np.clip(predictions.rates, _LEAST_RATE, 1.0 - _LEAST_RATE)
    # Under a Beta distribution of strength c, E p(1 − p) is c/(c + 1) of what its mean would give.
    least, most = (strength / (strength + 1.0) for strength in _STRENGTHS)
    within = np.clip(predictions.disagreements / (2.0 * rates * (1.0 - rates)), least, most)
    is_predicted = ~np.isnan(rates)
    odds, strengths = rates / (1.0 - rates), within / (1.0 - within)
    features: FloatArray = np.array([is_predicted, np.log(odds * b / a), is_predicted, np.log(strengths / (a + b))])
    return np.where(np.isnan(features), 0.0, features)


def _priors(weights: FloatArray, source_prior: FloatArray, features: FloatArray) -> tuple[FloatArray, FloatArray]:
    """a and b, shape (2, m), and their derivatives by the weights, shape (4, 2, m)."""
    a, b = source_prior
    terms = weights[:, None] * features
    odds, strength = a / b * np.exp(terms[:2].sum(axis=0)), (a + b) * np.exp(terms[2:].sum(axis=0))
    priors = strength * np.array([odds, np.ones_like(odds)]) / (1.0 + odds)
    by_log_odds = np.array([[1.0], [-1.0]]) * priors.prod(axis=0) / strength
    return priors, features[:, None] * np.array([by_log_odds, by_log_odds, priors, priors])
