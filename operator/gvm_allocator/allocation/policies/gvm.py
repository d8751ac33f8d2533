"""Sampling at a price: a prompt continues while its next sample is worth it.

    continue while Δ(n, k)/c ≥ λ·f

Δ is the expected reduction of the mean squared error of the prompt's gradient estimate (see `sequential.gains`), c the
expected tokens of a sample, λ the price at which the expected total meets the budget, and f a random factor for each
prompt. Part of the budget explores, and a little of it compares gradients. Our own method, following GVM
(arXiv 2505.02391), which plans in two stages (policy gvm_paper). docs/algorithm.md derives it.

Sound for both families: a rule depends on earlier visits, random numbers and the prompt's own results.
"""

from functools import partial

import numpy as np

from gvm_allocator.allocation.arrays import IntArray
from gvm_allocator.allocation.lengths import Lengths
from gvm_allocator.allocation.policies.base import Block, Decision, Policy
from gvm_allocator.allocation.sequential.comparing import drawn_twice, share_of_budget, with_comparisons
from gvm_allocator.allocation.sequential.price import solve
from gvm_allocator.allocation.sequential.rules import MAX_LEVELS, Worth, worth
from gvm_api.spec import AllocationSpec, Family
from gvm_api.spec.policies import BOTH

LEAST_NOISE = 0.1
"""Smallest σ²/‖δ‖² to assume if first accepted responses cannot use up the budget, so that later ones have some
benefit."""

FEW = 0.5
"""Up to this mean number of samples per considered prompt, one round of one sample is all that a prompt gets.

There are then enough other prompts whose first sample is a better buy than another one of a prompt that has just
failed, and an iteration waits for one response instead of five in a row. At 0.5 this trains at least as well per token
as several rounds if accepted responses are alike, and clearly better if they vary.
"""

GROWTH = 1.6
"""Factor between the numbers of samples after which a prompt's rule is applied.

The rounds of a prompt follow each other, each as long as its longest response, so their number determines how long an
iteration waits. Compared with deciding after every one of up to eight samples, five decisions lose 3 % of the benefit
per sample, and four (1, 2, 4, 8) lose 7 %.
"""

_COMPARING = 1
"""Separates the random numbers for comparisons from those for prices."""


class Gvm(Policy):
    """Sampling at a price."""

    name = "gvm"
    families = BOTH

    def decide(self, block: Block) -> Decision:
        """The rules at the price that meets the budget."""
        mean_size = block.asked / float(block.cost.sum())
        first_round = first_size(block.family, mean_size, block.allocation)
        has_one_round = first_round == 1 and mean_size <= FEW
        looks = (1,) if has_one_round else growing(first_round, block.cap(first_round))
        lengths = block.lengths or Lengths.same(np.ones(block.num_prompts))
        if block.judged_share is not None:  # the price is one of judged responses
            lengths = lengths.times(1.0 / block.judged_share)

        def worth_of(part: slice | IntArray, *, noise: float) -> Worth:
            a, b = block.a[part], block.b[part]
            return worth(a, b, lengths.of(part), np.full(a.size, noise), family=block.family, looks=looks)

        for_pairs = 0.0
        if first_round == 1 and block.is_measured and block.allocation.max_samples > 1:  # larger rounds compare anyway
            for_pairs = block.budget * share_of_budget(block.num_pairs)
        shown = 0.0 if block.noise is None else block.noise
        for noise in dict.fromkeys((shown, max(shown, LEAST_NOISE))):
            priced = solve(
                partial(worth_of, noise=noise),
                block.cost,
                block.budget - for_pairs,
                first_round=first_round,
                has_one_round=has_one_round,
                exploration=block.allocation.exploration,
                generator=block.generator(),
            )
            if priced.is_met:
                break
        first_rounds = np.where(priced.is_sampled, first_round, 0)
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
        return Decision(
            first_rounds=first_rounds,
            limits=priced.limits,
            looks=looks[1:],
            price=priced.price,
            is_explored=priced.is_explored,
            bound="" if priced.is_met else _what_bounds(block, looks[-1], float((block.cost * priced.sizes).sum())),
            noise=noise,
        )


def first_size(family: Family, mean_size: float, allocation: AllocationSpec) -> int:
    """Size of the first round: one sample for small budgets, otherwise four.

    Estimators that compare need at least two samples, and a first round of four limits their exact weights.
    """
    return min(4 if family == "rloo" or mean_size >= 4 else 1, allocation.max_samples)


def growing(first: int, most: int) -> tuple[int, ...]:
    """Numbers of samples after which a prompt's rule is applied, growing by `GROWTH` up to `most`.

    Example:
        growing(1, 10)  # (1, 2, 3, 5, 8, 10)
    """
    sizes = [first]
    while sizes[-1] < most:
        sizes.append(min(round(GROWTH * sizes[-1]), most))
    return tuple(sizes)


def _what_bounds(block: Block, cap: int, cost: float) -> str:
    # Above MAX_LEVELS, prompts stop because they have enough accepted samples.
    is_limit = cap == block.allocation.max_samples < MAX_LEVELS
    return block.unspent(
        cost, f"{block.num_prompts} prompts with up to {cap} samples", limit="maxSamples" if is_limit else ""
    )
