"""Sampling at a price: a prompt continues while its next sample is worth it.

    continue while Δ(n, k)/c ≥ λ·f

Δ is the expected reduction of the mean squared error of the prompt's gradient estimate (see `gains`), c the
expected cost of a sample, λ the price at which the expected total meets the budget, and f a random factor for each
prompt. Part of the budget explores, and a little of it compares gradients. Our own method, following GVM
(arXiv 2505.02391), which plans in two stages (policy gvm_paper). docs/allocation-options.md says when to use it.

Sound for both families: a rule depends on earlier visits, random numbers and the prompt's own results.
"""

from dataclasses import replace
from functools import partial

import numpy as np

from gvm_allocator.allocation.arrays import IntArray
from gvm_allocator.allocation.estimates.lengths import Lengths
from gvm_allocator.allocation.interface import Block, BuiltInPolicy, Decision
from gvm_allocator.allocation.rounds.comparing import drawn_twice, share_of_budget, with_comparisons
from gvm_allocator.allocation.rounds.price import solve
from gvm_allocator.allocation.rounds.rules import MAX_LEVELS, Worth, settled_worth, worth
from gvm_allocator.allocation.rounds.total_cost import total_cost
from gvm_api.rounds import FEW, first_size, growing_sizes
from gvm_api.spec.policies import EstimatorKind, estimator_kind

LEAST_NOISE = 0.1
"""Smallest σ²/‖δ‖² to assume if first accepted responses cannot use up the budget, so that later ones have some
benefit."""

_FOR_REPORTS = 0.4
"""With `cost: total`, the share of the usual comparisons that are paid for if no decision needs them."""

_COMPARING = 1
"""Separates the random numbers for comparisons from those for prices."""


class Gvm(BuiltInPolicy):
    """Sampling at a price."""

    name = "gvm"

    def decide(self, block: Block) -> Decision:
        """The rules at the price that meets the budget."""
        mean_size = block.asked / float(block.cost.sum())
        estimator = estimator_kind(block.family, fits_baseline=block.fits_baseline)
        first_round = first_size(estimator, mean_size, block.allocation)
        width = _width(block) if first_round == 1 else 1  # a group is chosen like the single sample that it replaces
        has_one_round = first_round == 1 and mean_size / width <= FEW
        width = width if has_one_round else 1
        looks = (1,) if has_one_round else growing_sizes(first_round, block.cap(first_round))
        lengths = _costs(block, estimator, first_round * width)

        def worth_of(part: slice | IntArray, *, noise: float) -> Worth:
            a, b = block.a[part], block.b[part]
            if block.fits_baseline:
                share = 1.0 if block.costs is None else block.costs.rejected_share
                return settled_worth(a, b, lengths.subset(part), cap=looks[-1], rejected_share=share)
            return worth(a, b, lengths.subset(part), np.full(a.size, noise), family=block.family, looks=looks)

        for_pairs = _for_pairs(block, first_round * width, has_one_round=has_one_round)
        measured_noise = 0.0 if block.noise is None else block.noise
        for noise in dict.fromkeys((measured_noise, max(measured_noise, LEAST_NOISE))):
            priced = solve(
                partial(worth_of, noise=noise),
                block.cost,
                block.budget / width - for_pairs,
                first_round=first_round,
                has_one_round=has_one_round,
                exploration=block.allocation.exploration,
                generator=block.generator(),
                sources=block.sources,
            )
            if priced.is_met:
                break
        first_rounds = np.where(priced.is_sampled, first_round, 0)
        if block.fits_baseline:
            first_rounds = np.rint(priced.sizes).astype(np.int64)
            priced = replace(priced, limits=np.zeros_like(priced.limits))
        if priced.is_met and for_pairs and has_one_round:
            first_rounds += drawn_twice(priced, block.cost, for_pairs, generator=block.generator(_COMPARING))
        elif priced.is_met and for_pairs:
            priced = with_comparisons(
                priced,
                block.a,
                block.b,
                block.cost,
                for_pairs,
                looks=looks,
                generator=block.generator(_COMPARING),
            )
        spent = width * float((block.cost * priced.sizes).sum())
        return Decision(
            first_rounds=first_rounds * width,
            limits=priced.limits,
            looks=() if block.fits_baseline else looks[1:],
            price=priced.price,
            is_explored=priced.is_explored,
            bound="" if priced.is_met else _unspent_message(block, looks[-1] * width, spent),
            noise=noise,
        )


def _width(block: Block) -> int:
    """The width that was asked for, as far as maxSamples and the budget allow."""
    asked = 1 if block.costs is None else block.costs.width
    return max(1, min(asked, block.allocation.max_samples, int(block.budget / float(block.cost.mean()))))


def _costs(block: Block, estimator: EstimatorKind, first_round: int) -> Lengths:
    """What a judged sample of each prompt is expected to cost, by its result."""
    lengths = block.lengths or Lengths.same(np.ones(block.num_prompts))
    if block.costs is not None:
        lengths = total_cost(lengths, block.costs, block.a, block.b, estimator=estimator, first_round=first_round)
    return lengths if block.judged_share is None else lengths.times(1.0 / block.judged_share)


def _for_pairs(block: Block, first_round: int, *, has_one_round: bool) -> float:
    """The part of the budget for second samples that measure how much gradients vary."""
    has_pairs_anyway = first_round > 1 or (block.fits_baseline and not has_one_round)
    if has_pairs_anyway or not block.is_measured or block.allocation.max_samples == 1:
        return 0.0
    is_only_reported = has_one_round and block.costs is not None  # the worth of a first sample does not depend on it
    return block.budget * share_of_budget(block.num_pairs) * (_FOR_REPORTS if is_only_reported else 1.0)


def _unspent_message(block: Block, cap: int, cost: float) -> str:
    # Above MAX_LEVELS, prompts stop because they have enough accepted samples.
    is_limit = cap == block.allocation.max_samples < MAX_LEVELS
    return block.unspent(
        cost, f"{block.num_prompts} prompts with up to {cap} samples", limit="maxSamples" if is_limit else ""
    )
