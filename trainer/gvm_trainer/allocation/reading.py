"""Decides how many prompts the model reads to predict their acceptance rates. Pure.

Reading a prompt costs a forward pass, and pays only if it leads to better samples. So the choice of prompts is played
through for several shares of prompts that are read, with rates that vary as much as reading has explained so far.
"""

from dataclasses import dataclass

import numpy as np

from gvm_trainer.allocation.correction import Evidence
from gvm_trainer.allocation.market import Market, taken_at_a_price
from gvm_trainer.allocation.predictor import FloatArray

STRIDES = (8, 4, 2, 1)
"""Every so many prompts may be read."""

WATCHING = 0.02
"""Share of an iteration's cost for reading sampled prompts, while it is open whether reading pays."""
GLANCING = 0.005
"""The same once it is known not to, in case that changes."""

_AT_BEST = 0.35
"""Share of a result's variance that hidden states explain if they predict as well as on any task so far."""
_BELIEVED = 0.5
"""Power to which a calculated gain is raised, because training realises only part of it."""
_WORTHWHILE = 1.01
_NUM_PROMPTS, _NUM_DRAWS = 256, 32
_ENOUGH, _ENOUGH_ITERATIONS = 500.0, 4.0
"""Number of recent results, or iterations' worth of them, before which a predictor may just not have learned yet."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Reading:
    """What is read in an iteration."""

    stride: int = 0
    """Every so many prompts are read before choosing among them. 0: none."""
    watching: float = 0.0
    """Share of the iteration's cost for reading prompts that have been chosen, to learn from their results."""
    saving: float = 1.0
    """How many times more an iteration is expected to learn per cost than without reading."""
    reason: str


def choose_reading(market: Market, evidence: Evidence) -> Reading:
    """Read if that pays at the low end of what has been measured, and keep measuring if it could ever pay."""
    stride, saving = best_stride(market, evidence.explained(errors=-1.0) or 0.0)
    if stride:
        return Reading(stride=stride, saving=saving, reason="hidden states predict enough to pay for reading")
    if not best_stride(market, _AT_BEST)[0]:
        return Reading(reason="reading would cost more than even good predictions could save")
    # Results are forgotten, so small iterations never have many.
    is_early = evidence.num_prompts < min(_ENOUGH, _ENOUGH_ITERATIONS * market.num_samples / market.width)
    if is_early or best_stride(market, evidence.explained(errors=2.0) or 0.0)[0]:
        return Reading(watching=WATCHING, reason="measuring on sampled prompts whether reading would pay")
    return Reading(watching=GLANCING, reason="hidden states predict too little to pay for reading")


def best_stride(market: Market, explained: float) -> tuple[int, float]:
    """The best of `STRIDES` and its saving if reading explains this share of a result's variance, or else (0, 1)."""
    if explained < 1e-3:
        return 0, 1.0
    m = market.rates.size
    some = np.linspace(0, m - 1, _NUM_PROMPTS).round().astype(int)
    known, strength = np.clip(market.rates[some, None], 0.01, 0.99), 1.0 / min(explained, 0.9) - 1.0
    rates = np.random.default_rng(0).beta(strength * known, strength * (1.0 - known), (some.size, _NUM_DRAWS))
    benefit, cost = market.benefit(rates), market.sample_cost(rates, market.prompt_tokens[some, None])
    # An unread prompt is chosen by the mean of what reading it could have shown.
    read, unread = (benefit.ravel(), cost.ravel()), (benefit.mean(axis=1), cost.mean(axis=1))
    chosen = market.share_chosen
    without = _bought(read, unread, share_read=0.0, chosen=chosen)
    savings = {}
    for stride in STRIDES:
        found = _bought(read, unread, share_read=1.0 / stride, chosen=chosen)
        reading = market.prices.prefilled * float(market.prompt_tokens.sum()) / stride
        gain = (found[0] / found[1] * without[1] / without[0]) ** _BELIEVED
        savings[stride] = gain / (1.0 + reading / (market.num_samples * found[1]))
    stride = max(savings, key=lambda each: savings[each])
    return (stride, savings[stride]) if savings[stride] >= _WORTHWHILE else (0, 1.0)


def _bought(
    read: tuple[FloatArray, FloatArray], unread: tuple[FloatArray, FloatArray], *, share_read: float, chosen: float
) -> tuple[float, float]:
    """Mean benefit and cost of a sample if the share `chosen` of the prompts is sampled, as the allocator chooses."""
    benefit, cost = (np.concatenate(both) for both in zip(read, unread, strict=True))
    sizes = (read[0].size, unread[0].size)
    shares = np.repeat([share_read / sizes[0], (1.0 - share_read) / sizes[1]], sizes)
    taken = taken_at_a_price(benefit / cost, shares, chosen=chosen)
    return float(np.average(benefit, weights=taken)), float(np.average(cost, weights=taken))
