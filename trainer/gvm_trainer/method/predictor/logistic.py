"""Logistic regression with a Gaussian prior, by Newton's method. Pure, and without random numbers."""

import numpy as np
import numpy.typing as npt

FloatArray = npt.NDArray[np.float64]

_MAX_STEPS, _MAX_HALVINGS = 50, 20
_CLOSE = 1e-6
"""Newton's method stops when a step improves the objective by less than this, in nats."""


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
