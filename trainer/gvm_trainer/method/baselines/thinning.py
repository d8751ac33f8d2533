"""With a fitted baseline, responses are trained on with a probability that grows with their gradient. Pure.

A response is kept with the probability κ and then has the weight 1/κ. That is unbiased for any κ above 0, even one that
depends on the whole batch. If its gradient has the norm g and training on it costs c, an iteration has

    the noise Σ g²/κ    and the cost c₀ + Σ κ·c

where c₀ is the cost of sampling. A run makes the most progress for its cost if their product is least. Then
κ = g/√(λc), up to 1, where λ is the noise divided by the cost.
"""

import numpy as np
from numpy.typing import NDArray

Floats = NDArray[np.float64]

LEAST_KEPT = 0.05
"""Smallest κ. It limits the weight of a response whose gradient was underestimated, or that only a KL penalty needs."""

_NUM_STEPS = 20
_LEAST_PER_TOKEN = 1e-4


def expected_norm(logprobs: NDArray[np.floating]) -> float:
    """The norm of a response's score ∇ log π up to a common factor, from the log-probabilities of its sampled tokens.

    With respect to the logits, a token's gradient is about 1 − π long, and different tokens' are nearly orthogonal.
    """
    squares = np.nan_to_num(np.expm1(logprobs, dtype=np.float64) ** 2, nan=1.0)
    return float(np.sqrt((squares + _LEAST_PER_TOKEN).sum()))


def kept_chances(norms: Floats, costs: Floats, price: float) -> Floats:
    """κ of responses with these g and c, at the `price` λ."""
    limits = np.sqrt(price * costs)
    ratios: Floats = np.divide(norms, limits, out=np.ones_like(norms), where=limits > 0)
    return np.clip(ratios, LEAST_KEPT, 1.0)


def noise_price(norms: Floats, costs: Floats, sampling_cost: float) -> float:
    """The best λ for responses with these g and c. It is never 0, so that a batch without gradients is thinned too."""
    price = 0.0
    for _ in range(_NUM_STEPS):
        kept = kept_chances(norms, costs, price)
        price = float((norms**2 / kept).sum() / (sampling_cost + (kept * costs).sum() or 1.0))
    return max(price, 1e-30)
