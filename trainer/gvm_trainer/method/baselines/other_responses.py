"""How much a prompt's other responses say about the reward of one more. Pure, and needs only NumPy.

    expected = (s·predicted + Σ others' rewards)/(s + number of others)

The prediction counts as s = (1 − c)/c responses, where c is the correlation between its errors on two responses to one
prompt. That is the best linear estimate. If the errors are unrelated, the others are ignored. If the level of the
reward depends on the prompt, their mean is used, as in RLOO.
"""

import numpy as np
from numpy.typing import NDArray

FIRST_CORRELATION, _FIRST_PAIRS = 0.5, 8.0
"""c until it has been measured, and the number of pairs that this guess counts as."""


def weight_of_each(correlation: float, num_others: int) -> float:
    """1/(s + number of others)"""
    return correlation / (1.0 + correlation * (num_others - 1)) if num_others else 0.0


def measure_correlation(prompts: NDArray[np.intp], errors: NDArray[np.float64]) -> float:
    """c from the errors of predicted rewards, and the number of each one's prompt."""
    num_pairs = errors.size - np.unique(prompts).size  # about this many are independent
    if not errors.any():
        return FIRST_CORRELATION
    measured = covariance_within(prompts, errors) / float(np.mean(errors**2))
    correlation = (num_pairs * measured + _FIRST_PAIRS * FIRST_CORRELATION) / (num_pairs + _FIRST_PAIRS)
    return min(max(correlation, 0.0), 1.0)


def covariance_within(prompts: NDArray[np.intp], values: NDArray[np.float64]) -> float:
    """The mean product of two values of the same prompt. 0 if no prompt has two."""
    sizes, sums, squares = (np.bincount(prompts, weights) for weights in (None, values, values**2))
    return float((sums**2 - squares).sum() / max((sizes * (sizes - 1)).sum(), 1))
