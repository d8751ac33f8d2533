"""Predicts a prompt's acceptance rate from its features: an online Bayesian logistic regression.

Prompts that were not sampled recently resemble others that were, if features such as the model's hidden states show
what makes a prompt hard. Other layers and random Fourier features predict about as well as the final layer.

Uses only NumPy and no random numbers, so that a resumed run repeats its predictions. scikit-learn's solvers do not
carry the posterior's precision matrix from one batch to the next.
"""

import logging
from dataclasses import asdict, dataclass, replace
from pathlib import Path

import numpy as np
import numpy.typing as npt

from gvm_trainer.allocation.saved_arrays import FloatArray, load_arrays, save_arrays

logger = logging.getLogger(__name__)

FORGETTING = 0.9
"""Weight of earlier results after each iteration, because features and rates change with the policy."""

_DRIFT = 0.5
"""Standard deviation by which the log odds of all prompts move together between iterations. A policy that is learning
solves more prompts of every kind, and new results show this at once."""

_SPREAD = 2.0
"""Standard deviation of the log odds between prompts, and of their mean, before any result is known."""

_FAR = 5.0
"""Features are clipped at this number of standard deviations."""

_SMALLEST_SPREAD = 1e-6
"""A feature with less spread relative to its size is treated as constant."""

_MAX_STEPS, _MAX_HALVINGS = 50, 20
_CLOSE = 1e-6
"""Newton's method stops when a step improves the objective by less than this, in nats."""


@dataclass(frozen=True, kw_only=True, slots=True)
class _FittedState:
    """The learned state: how to standardise features, and the weights.

    Features have shape (D,), and weights (1 + D,) with a constant first.
    """

    centre: FloatArray
    scale: FloatArray
    mean: FloatArray
    precision: FloatArray

    def rows(self, features: npt.NDArray[np.floating]) -> FloatArray:
        """A constant and the standardised features [m, 1 + D]."""
        x = np.clip((features - self.centre) / self.scale, -_FAR, _FAR)
        return np.hstack([np.ones((len(x), 1)), x])


class Predictor:
    """Log odds w·x of D standardised features and a constant, with a Gaussian estimate N(mean, precision⁻¹) of w.

    Args:
        name: the name of its file in a checkpoint.
        spread: standard deviation of w·x between prompts, before any result is known.
    """

    def __init__(self, name: str = "predictor", *, spread: float = _SPREAD) -> None:
        self._file, self._spread = f"{name}.safetensors", spread
        self._learnt: _FittedState | None = None

    def predict(self, features: npt.NDArray[np.floating], *, offsets: FloatArray | float = 0.0) -> FloatArray | None:
        """Predicted acceptance rates for prompts with these features [m, D], shape (m,). `offsets` add to the log odds.

        The mean over the estimate of w, by the probit approximation: E σ(z) ≈ σ(E z/√(1 + π/8 Var z)). None if nothing
        has been learned yet, or if a feature is NaN.
        """
        self._forget_other_features(features)
        if self._learnt is None or not np.isfinite(features).all():
            return None
        x = self._learnt.rows(features)
        variance = np.einsum("ij,ij->i", x @ np.linalg.inv(self._learnt.precision), x)
        return sigmoid(offsets + x @ self._learnt.mean / np.sqrt(1.0 + np.pi / 8.0 * variance))

    def observe(
        self,
        features: npt.NDArray[np.floating],
        judged: npt.NDArray[np.floating],
        accepted: npt.NDArray[np.floating],
        *,
        offsets: FloatArray | float = 0.0,
    ) -> None:
        """Learn from an iteration's results. If that fails, everything learned so far is forgotten.

        Args:
            features: one row per prompt of the iteration, shape (m, D). The first call determines centre and scale.
            judged: number of judged samples of each prompt, 0 if it was not sampled, shape (m,). It must not depend on
                the results: prompts with similar features still differ, and if failures led to more samples, the harder
                ones would count for more.
            accepted: number of accepted samples among them, shape (m,).
            offsets: as in `predict`.
        """
        is_judged = judged > 0
        if not is_judged.any():
            return
        if not np.isfinite(features).all():
            self._start_again("the policy's hidden states are not all numbers")
            return
        self._forget_other_features(features)
        learnt = self._learnt or _initial_state(features.astype(np.float64), self._spread)
        n, k = judged[is_judged].astype(np.float64), accepted[is_judged].astype(np.float64)
        prior_precision = _precision_after_drift(
            FORGETTING * learnt.precision + (1.0 - FORGETTING) * _prior(learnt.mean.size, self._spread)
        )
        judged_offsets = np.broadcast_to(offsets, judged.shape)[is_judged]
        fit = most_likely(learnt.rows(features[is_judged]), n, k, learnt.mean, prior_precision, judged_offsets)
        if fit is None:
            self._start_again("the regression did not converge")
        else:
            self._learnt = replace(learnt, mean=fit[0], precision=fit[1])

    def _start_again(self, why: str) -> None:
        logger.info("the prediction of acceptance rates starts again, because %s", why)
        self._learnt = None

    def save(self, directory: Path) -> None:
        """Write the state into `directory`, if there is any."""
        if self._learnt is not None:
            save_arrays(directory / self._file, **asdict(self._learnt))

    def load(self, directory: Path) -> None:
        """Restore what `save` wrote. Without a file, nothing has been learned.

        Raises:
            ValueError: the file is damaged.
        """
        arrays = load_arrays(directory / self._file, "centre", "scale", "mean", "precision")
        self._learnt = _FittedState(**arrays) if arrays else None

    def _forget_other_features(self, features: npt.NDArray[np.floating]) -> None:
        """A checkpoint may have been fitted to other ones."""
        if self._learnt is not None and self._learnt.centre.size != features.shape[1]:
            self._learnt = None


def _initial_state(features: FloatArray, spread_of_odds: float) -> _FittedState:
    """The state before the first result, with the features [m, D] of the first prompts."""
    spread = features.std(axis=0)
    is_constant = spread <= _SMALLEST_SPREAD * np.abs(features).max(axis=0)
    size = features.shape[1] + 1
    return _FittedState(
        centre=features.mean(axis=0),
        scale=np.where(is_constant, np.inf, spread),
        mean=np.zeros(size),
        precision=_prior(size, spread_of_odds),
    )


def _prior(size: int, spread: float) -> FloatArray:
    """Precision of the weights before any result: the features share the spread of the log odds."""
    diagonal = np.full(size, (size - 1) / spread**2)
    diagonal[0] = 1.0 / spread**2
    return np.diag(diagonal)


def _precision_after_drift(precision: FloatArray) -> FloatArray:
    """The precision after the constant's variance has grown by _DRIFT²: (Σ + _DRIFT² e eᵀ)⁻¹, e the first axis."""
    column = precision[:, 0]
    drifted: FloatArray = precision - _DRIFT**2 * np.outer(column, column) / (1.0 + _DRIFT**2 * column[0])
    return drifted


def most_likely(
    x: FloatArray,
    n: FloatArray,
    k: FloatArray,
    mean: FloatArray,
    precision: FloatArray,
    offsets: FloatArray | float = 0.0,
) -> tuple[FloatArray, FloatArray] | None:
    """Laplace's approximation of the estimate after k of n samples were accepted.

    None if Newton's method does not converge.

    Args:
        x: [m, D].
        n, k: (m,).
        mean, precision: parameters of the previous estimate, (D,) and (D, D).
        offsets: known parts of the log odds, (m,).
    """

    def gain(w: FloatArray) -> float:
        z, shift = offsets + x @ w, w - mean
        return float(k @ z - n @ np.logaddexp(0.0, z) - 0.5 * shift @ precision @ shift)

    w, current_gain = mean, gain(mean)
    for _ in range(_MAX_STEPS):
        p = sigmoid(offsets + x @ w)
        gradient = x.T @ (k - n * p) - precision @ (w - mean)
        curvature = precision + (x * (n * p * (1.0 - p))[:, None]).T @ x
        try:
            step = np.linalg.solve(curvature, gradient)
        except np.linalg.LinAlgError:
            return None
        expected_gain = float(gradient @ step)
        if 0.0 <= expected_gain < _CLOSE:
            return w, curvature
        for halvings in range(_MAX_HALVINGS):
            candidate = w + step * 0.5**halvings
            candidate_gain = gain(candidate)
            if candidate_gain >= current_gain + 0.1 * expected_gain * 0.5**halvings:
                break
        else:
            return None
        w, current_gain = candidate, candidate_gain
    return None


def sigmoid(z: FloatArray) -> FloatArray:
    """1/(1 + exp(−z)), never exactly 0 or 1."""
    rates: FloatArray = 1.0 / (1.0 + np.exp(-np.clip(z, -30.0, 30.0)))
    return rates
