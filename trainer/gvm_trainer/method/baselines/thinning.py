"""With a fitted baseline, responses are trained on with a probability that grows with their gradient. Pure.

A response is kept with the probability κ and then has the weight 1/κ. That is unbiased for any κ above 0, even one that
depends on the whole batch. If its gradient has the norm g and training on it costs c, an iteration has

    the noise Σ g²/κ    and the cost c₀ + Σ κ·c

where c₀ is the cost of sampling. A run makes the most progress for its cost if their product is least. Then
κ = g/√(λc), up to 1, where λ is the noise divided by the cost.
"""

from collections.abc import Container, Sequence

import numpy as np
from numpy.typing import NDArray

from gvm_api.cost import Prices
from gvm_tasks.datatypes.samples import Group, TrainingKey
from gvm_trainer.allocation.saved_arrays import FloatArray
from gvm_trainer.losses.prefixes import expected_shared
from gvm_trainer.method.prompt_work import PromptWork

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


def kept_chances(norms: FloatArray, costs: FloatArray, price: float) -> FloatArray:
    """κ of responses with these g and c, at the `price` λ."""
    limits = np.sqrt(price * costs)
    ratios: FloatArray = np.divide(norms, limits, out=np.ones_like(norms), where=limits > 0)
    return np.clip(ratios, LEAST_KEPT, 1.0)


def noise_price(norms: FloatArray, costs: FloatArray, sampling_cost: float) -> float:
    """The best λ for responses with these g and c. It is never 0, so that a batch without gradients is thinned too."""
    price = 0.0
    for _ in range(_NUM_STEPS):
        kept = kept_chances(norms, costs, price)
        price = float((norms**2 / kept).sum() / (sampling_cost + (kept * costs).sum() or 1.0))
    return max(price, 1e-30)


def response_costs(groups: Sequence[Group], keys: Container[TrainingKey], prices: Prices) -> tuple[FloatArray, float]:
    """What training on each of these responses costs, with an equal share of its prompt, and what sampling has cost.

    Every group has rollouts.
    """
    prompts, sizes = [group.prompt.token_ids for group in groups], np.array([len(group.rollouts) for group in groups])
    shared = 0 if prices.sharing is None else expected_shared(prompts, num_drawn=len(prompts))
    work = PromptWork.of(list(map(len, prompts)), prices.sharing, shared)
    trained = [
        of_prompt + len(rollout.token_ids)
        for group, of_prompt in zip(groups, work.trained(sizes) / sizes, strict=True)
        for rollout in group.rollouts
        if rollout.key in keys
    ]
    generated = sum(rollout.num_generated for group in groups for rollout in group.rollouts)
    sampling = prices.of(generated=generated, prefilled=float(work.prefilled(sizes).sum()))
    return prices.trained * np.array(trained), sampling
