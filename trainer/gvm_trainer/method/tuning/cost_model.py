"""What samples of an iteration's prompts cost and are worth, as the learner sees it before it asks for rules. Pure."""

from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from gvm_api.cost import Prices
from gvm_api.selection import PREDICTED_POWER, broad_weight
from gvm_api.spec.policies import REJECTED_NOISE, EstimatorKind
from gvm_trainer.allocation.saved_arrays import FloatArray
from gvm_trainer.method.prompt_work import PromptWork

STRENGTH = 2.0
"""Number of samples that a prediction counts for."""


class Selection(NamedTuple):
    """How gvm_auto turns predictions into chances."""

    is_broad: bool
    exploration: float

    def sampled_shares(self, priority: FloatArray, shares: FloatArray, *, chosen: float) -> FloatArray:
        """How much of each kind of prompt is sampled, `chosen` in all. `shares` are the kinds' parts of all prompts."""
        priority = np.maximum(priority, 1e-9)
        weights = priority**PREDICTED_POWER
        if self.is_broad:
            weights = broad_weight(priority, float(np.average(priority, weights=shares * priority)))
        low, high = chosen / weights.max(), 1.0 / weights.min()
        for _ in range(24):
            middle = np.sqrt(low * high)
            taken: FloatArray = shares * np.clip(middle * weights, self.exploration * chosen, 1.0)
            low, high = (middle, high) if taken.sum() < chosen else (low, middle)
        return taken


@dataclass(frozen=True, kw_only=True, slots=True)
class CostModel:
    """An iteration's m prompts, as far as they are known before sampling."""

    rates: FloatArray
    """Predicted acceptance rates, shape (m,)."""
    prompt_tokens: FloatArray
    """Shape (m,)."""
    shared_tokens: FloatArray | float = 0.0
    """How many of them are computed for other prompts anyway."""
    accepted_tokens: float
    """Mean length of an accepted response."""
    rejected_tokens: float
    num_samples: float
    """The iteration's budget."""
    estimator: EstimatorKind
    rejected_share: float
    """With a fitted baseline, the share of rejected responses that are trained on. With RAFT 0."""
    prices: Prices
    group_size: int = 1
    """Samples of a chosen prompt, which share the work on it."""
    selection: Selection

    def of_prompts(self, indices: NDArray[np.intp]) -> CostModel:
        """The model for some of the prompts. Its arrays have the shape of `indices`."""
        shared = np.broadcast_to(self.shared_tokens, self.rates.shape)[indices]
        return replace(self, rates=self.rates[indices], prompt_tokens=self.prompt_tokens[indices], shared_tokens=shared)

    def sample_cost(self, rates: FloatArray) -> FloatArray:
        """Expected total cost of a sample of each prompt at these rates, which are broadcast with the prompts."""
        p, q, group_size = rates, 1.0 - rates, self.group_size
        work = PromptWork.of(self.prompt_tokens, self.prices.sharing, self.shared_tokens)
        accepted = p * (work.trained_each + self.accepted_tokens)
        rejected = q * (work.trained_each + self.rejected_tokens)
        if self.estimator == "rloo":
            trained = (1.0 - p**group_size - q**group_size) * (accepted + rejected + work.trained_once / group_size)
        else:
            p_any_trained = 1.0 - (q * (1.0 - self.rejected_share)) ** group_size
            trained = accepted + self.rejected_share * rejected + p_any_trained * work.trained_once / group_size
        generated = p * self.accepted_tokens + q * self.rejected_tokens
        return (
            generated + self.prices.prefilled * work.prefilled(group_size) / group_size + self.prices.trained * trained
        )

    def benefit(self, rates: FloatArray) -> FloatArray:
        """Benefit of a first sample as the allocator values it, averaged over true rates around the predicted ones."""
        a, b = STRENGTH * rates, STRENGTH * (1.0 - rates)
        solved = 1.0 if self.estimator == "rloo" or self.selection.is_broad else self.rejected_share / REJECTED_NOISE
        return a * b * (b + 1.0 + solved * (a + 1.0))

    @property
    def cost(self) -> float:
        """Cost of the iteration's samples if prompts were chosen at random."""
        return self.num_samples * float(self.sample_cost(self.rates).mean())
