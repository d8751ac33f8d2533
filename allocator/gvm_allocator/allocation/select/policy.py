"""gvm_auto: choose the prompts that are worth most, and sample each a fixed few times.

    value = E[p q (q + s·p)]    priority = value / (1 + n/8)^(2/3)    P(chosen) ∝ priority^(2 + 7·focus)

p is the prompt's acceptance rate as `rate_model` estimates it, q = 1 − p, and n its number of samples so far. s is what
rejected responses add: 0 with RAFT, 1 with groups or a broad choice, and otherwise in between with a fitted baseline.
Dividing by n spreads training over the pool, and brings back prompts that were given up early. Lengths play no part,
because prompts with short responses tend to be the solved ones. The focus, from 0 to 1, comes from the learner, and is
higher the more that correct responses vary. Our own method, following GVM (arXiv 2505.02391); see docs/algorithm.md.

p also comes from what similar prompts predict, but that part of the priority is only raised to the power
`PREDICTED_POWER`. Predictions are alike for a whole kind of prompt, so a sharp choice by them would train on one kind.

Even that power is too sharp for groups: it turns small errors of prediction into batches of one kind. A *broad* choice
replaces priority² by `levelled`, which only drops the prompts that are far less useful than the typical useful one. The
others get about the same chance, so the expected gradient stays close to that of random groups.

Sound for RAFT and for groups: the choice depends only on earlier results and on random numbers.
"""

import math
from dataclasses import replace

import numpy as np

from gvm_allocator.allocation.arrays import BoolArray, FloatArray
from gvm_allocator.allocation.interface import Block, Decision, Policy
from gvm_api.selection import PREDICTED_POWER, broad_weight, selected_group_size
from gvm_api.spec.policies import REJECTED_NOISE, estimator_kind

DIMINISHING = 2 / 3
"""Exponent with which a prompt's earlier samples lower its priority."""


class GvmAuto(Policy):
    """Chooses prompts by their own results, and by those of similar prompts."""

    name = "gvm_auto"
    families = ("raft", "rloo")

    def decide(self, block: Block) -> Decision:
        """The same number of samples for as many prompts as the budget pays for."""
        estimator = estimator_kind(block.family, fits_baseline=block.fits_baseline)
        group_size = selected_group_size(
            estimator, block.asked / block.num_prompts, block.allocation, asked=block.costs.width
        )
        share = min(max(block.budget / group_size, 1.0) / block.num_prompts, 1.0)
        least = block.allocation.exploration * share
        sharpness = 2.0 + 7.0 * block.focus
        chances = probabilities(_tempered_priorities(block, sharpness), share, sharpness=sharpness, least=least)
        is_chosen = _draw(block, chances)
        return Decision(
            first_rounds=group_size * is_chosen, is_explored=is_chosen & (chances <= least), chances=chances
        )


def _tempered_priorities(block: Block, sharpness: float) -> FloatArray:
    """Priorities in which predictions count less than a prompt's own results, once they are raised to `sharpness`."""
    predicted = unpredicted = priorities(block)
    if block.unpredicted is not None:
        unpredicted = priorities(replace(block, a=block.unpredicted[0], b=block.unpredicted[1]))
    if block.is_broad:
        # To the power of `sharpness`, this is levelled · unpredicted^(7·focus).
        return unpredicted * (levelled(predicted) / unpredicted**2) ** (1.0 / sharpness)
    return unpredicted * (predicted / unpredicted) ** min(PREDICTED_POWER / sharpness, 1.0)


def _draw(block: Block, chances: FloatArray) -> BoolArray:
    """Source by source. In a mixture's order they take turns, so every eighth prompt can be of the same one."""
    order = np.arange(block.num_prompts) if block.sources is None else np.argsort(block.sources, kind="stable")
    return systematic_sample(chances[order], block.generator().random())[np.argsort(order)]


def priorities(block: Block) -> FloatArray:
    """Each prompt's priority, above 0, shape (m,)."""
    a, b = block.a, block.b
    rejected_weight = float(block.family == "rloo")  # GRPO belongs to this family too
    if block.fits_baseline and not block.is_broad:
        rejected_weight *= block.costs.rejected_share / REJECTED_NOISE
    value = a * b * (b + 1.0 + rejected_weight * (a + 1.0)) / ((a + b) * (a + b + 1.0) * (a + b + 2.0))
    judged = 1.0 if block.judged_share is None else block.judged_share
    priority: FloatArray = judged * value / (1.0 + block.num_observed / 8) ** DIMINISHING
    return priority


def levelled(priority: FloatArray) -> FloatArray:
    """A weight from 0 to 1 for each prompt: near 1 unless its priority is far below that of the useful prompts."""
    typical = (priority**2).sum() / priority.sum()  # the mean, with each prompt counted by its own priority
    return broad_weight(priority, typical)


def probabilities(priority: FloatArray, share: float, *, sharpness: float, least: float) -> FloatArray:
    """Each prompt's probability of being chosen, from `least` to 1, with the mean `share`."""
    logs = sharpness * np.log(priority)
    low, high = math.log(share) - logs.max(), -logs.min()
    for _ in range(40):  # bisect the logarithm of the factor that gives this mean
        middle = (low + high) / 2
        is_short = np.maximum(np.exp(np.minimum(logs + middle, 0.0)), least).mean() < share
        low, high = (middle, high) if is_short else (low, middle)
    chances: FloatArray = np.maximum(np.exp(np.minimum(logs + high, 0.0)), least)
    return chances


def systematic_sample(chances: FloatArray, offset: float) -> BoolArray:
    """Systematic sampling, with an offset that is uniform in [0, 1). It draws the sum of the chances, rounded."""
    is_drawn: BoolArray = np.diff(np.floor(np.cumsum(chances) + offset), prepend=0.0) > 0
    return is_drawn
