"""`algorithm.baseline: token`: the fit of Q, the reward to expect after a token. `losses.control_variate` uses it.

    Q = low + span·σ(a₀ + a₁·log(p̂/q̂) + b·features)

with the rate p̂ that is expected of the response, and the range of the rewards that were seen.
 It is a ridge logistic regression of the reward on sampled tokens, each
weighted by how much it adds to the gradient's noise. The weights add up to the effective number of responses,
because all tokens of a response share one reward: long responses must not make a fit look better known than it is.
"""

from dataclasses import replace
from typing import NamedTuple

import numpy as np

from gvm_trainer.baselines.base import FIRST_NORM_RATIO, Baseline, DivergedError, Responses, log_odds
from gvm_trainer.baselines.thinning import Floats
from gvm_trainer.datatypes.samples import NUM_TOKEN_FEATURES, TokenBaseline, TrainingSample
from gvm_trainer.estimator.logistic import most_likely, sigmoid

_RIDGE, _RIDGE_OF_CONSTANT = 1.0, 1e-3

_WORSE_BY, _STANDARD_ERRORS = 1.5, 3.0
"""A fit has diverged if its squared error on new responses is this multiple of a constant's, and not by chance."""


class TokenFit(NamedTuple):
    """The fitted parameters of Q."""

    low: float
    span: float
    coefficients: Floats
    """a₀, a₁ and b"""
    mean: float
    """The best constant in place of Q."""
    explained: float | None = None
    """The share of that constant's squared error that Q removes, on the responses that it was fitted on."""

    def predict(self, responses: Responses) -> Floats:
        """Q [B, M] of the responses' measured tokens."""
        return self.low + self.span * sigmoid(_rows(responses) @ self.coefficients)


_UNFITTED = TokenFit(0.0, 1.0, np.array([-np.log(FIRST_NORM_RATIO), 1.0] + [0.0] * NUM_TOKEN_FEATURES), mean=0.5)
"""Q = p̂/(p̂ + ρq̂)"""


def fit_token(responses: Responses) -> TokenFit:
    """The fit on responses for which `measured` is `control_variate.examples`.

    Raises:
        DivergedError: the regression does not converge.
    """
    rewards, weights = responses.rewards, _weights(responses)
    low, span, start = float(rewards.min()), float(np.ptp(rewards)), np.zeros(2 + NUM_TOKEN_FEATURES)
    if not span or not weights.any():
        return TokenFit(low, span, start, mean=low + span / 2)
    weights *= responses.shares.sum() ** 2 / (responses.shares**2).sum() / weights.sum()
    successes = weights * (rewards[:, None] - low) / span
    ridge = np.diag([_RIDGE_OF_CONSTANT] + [_RIDGE] * (len(start) - 1))
    posterior = most_likely(_rows(responses).reshape(-1, len(start)), weights.ravel(), successes.ravel(), start, ridge)
    if posterior is None:
        raise DivergedError("its regression does not converge")
    fit = TokenFit(low, span, posterior[0], mean=float(np.average(rewards, weights=weights.sum(axis=1))))
    fit_error, constant_error = (errors.sum() for errors in squared_errors(fit, responses))
    return fit._replace(explained=float(1 - fit_error / constant_error) if constant_error else None)


def squared_errors(fit: TokenFit, responses: Responses) -> tuple[Floats, Floats]:
    """Each response's weighted squared error [B]: of Q, and of the best constant."""
    weights, rewards = _weights(responses), responses.rewards[:, None]
    fit_errors, constant_errors = (
        (weights * (rewards - prediction) ** 2).sum(axis=1) for prediction in (fit.predict(responses), fit.mean)
    )
    return fit_errors, constant_errors


def _rows(responses: Responses) -> Floats:
    """The regression's design matrix [B, M, 2 + F]."""
    features = responses.measured[..., :-1]
    ones = np.ones((*features.shape[:2], 1))
    return np.concatenate([ones, ones * log_odds(responses.accept_rates)[:, None, None], features], axis=2)


def _weights(responses: Responses) -> Floats:
    """The regression's weights [B, M]."""
    return np.asarray(responses.shares[:, None] * responses.measured[..., -1])


class Token(Baseline[TokenFit]):
    """One number for every token that the policy could have drawn."""

    name = "token"

    def _compute_fit(self, responses: Responses) -> TokenFit:
        return fit_token(responses)

    def _check(self, fit: TokenFit, new: Responses) -> None:
        fit_errors, constant_errors = squared_errors(fit, new)
        excess = fit_errors - _WORSE_BY * constant_errors
        # If all responses have the same reward, a constant is hard to beat, and both errors are too small to matter.
        is_large = fit_errors.sum() > 0.01 * fit.span**2 * _weights(new).sum()
        if is_large and excess.sum() > _STANDARD_ERRORS * np.linalg.norm(excess):
            raise DivergedError("it predicted this iteration's rewards far worse than their earlier mean did")

    def _value(self, rate: float) -> float:
        """The expected reward. Q gives the rest to subtract at each token."""
        fit = self.fit or _UNFITTED
        return fit.low + fit.span * rate

    def _with_token_terms(self, sample: TrainingSample, rate: float, scale: float, /) -> TrainingSample:
        fit = self.fit or _UNFITTED
        constant, slope, *coefficients = fit.coefficients.tolist()
        baseline = TokenBaseline(
            low=-scale * fit.span * rate,
            span=scale * fit.span,
            intercept=constant + slope * float(log_odds(rate)),
            coefficients=tuple(coefficients),
        )
        return replace(sample, token_baseline=baseline)

    def _figures(self, fit: TokenFit) -> dict[str, float | None]:
        return {"explained_in_fit": fit.explained}
