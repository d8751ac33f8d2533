"""Decides how many prompts the model reads to predict their acceptance rates. Pure.

Reading a prompt costs a forward pass, and pays only if it leads to better samples. So the choice of prompts is played
through for several shares of prompts that are read, with rates that vary as much as reading has explained so far.
"""

from dataclasses import dataclass

import numpy as np

from gvm_api.cost import Prices
from gvm_api.spec.policies import REJECTED_NOISE, EstimatorKind
from gvm_trainer.allocation.correction import Evidence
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
_STRENGTH = 2.0
"""Number of samples that a prediction counts for."""
_GROUP = 4
"""Samples in the first round of a group."""
_NUM_PROMPTS, _NUM_DRAWS = 256, 32
_ENOUGH, _ENOUGH_ITERATIONS = 500.0, 4.0
"""Number of recent results, or iterations' worth of them, before which a predictor may just not have learned yet."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Market:
    """An iteration's m prompts, as far as they are known without reading them."""

    rates: FloatArray
    """Predicted acceptance rates, shape (m,)."""
    prompt_tokens: FloatArray
    """Shape (m,)."""
    accepted_tokens: float
    """Mean length of an accepted response."""
    rejected_tokens: float
    num_samples: float
    """The iteration's budget."""
    estimator: EstimatorKind
    rejected_share: float
    """With a fitted baseline, the share of rejected responses that are trained on. With RAFT 0."""
    prices: Prices

    def sample_cost(self, rates: FloatArray, prompt_tokens: FloatArray) -> FloatArray:
        """Expected total cost of a sample. The arguments are broadcast together."""
        p, q, size = rates, 1.0 - rates, _GROUP if self.estimator == "rloo" else 1
        accepted, rejected = p * (prompt_tokens + self.accepted_tokens), q * (prompt_tokens + self.rejected_tokens)
        if self.estimator == "rloo":
            trained = (1.0 - p**size - q**size) * (accepted + rejected)
        else:
            trained = accepted + self.rejected_share * rejected
        generated = p * self.accepted_tokens + q * self.rejected_tokens
        return generated + self.prices.prefilled * prompt_tokens / size + self.prices.trained * trained

    def benefit(self, rates: FloatArray) -> FloatArray:
        """Of a first sample, as the allocator values it: a mean around the predicted rates."""
        a, b = _STRENGTH * rates, _STRENGTH * (1.0 - rates)
        solved = 1.0 if self.estimator == "rloo" else self.rejected_share / REJECTED_NOISE
        return a * b * (b + 1.0 + solved * (a + 1.0))

    @property
    def cost(self) -> float:
        """Of the iteration's samples, if prompts were chosen at random."""
        return self.num_samples * float(self.sample_cost(self.rates, self.prompt_tokens).mean())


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
    is_early = evidence.num_prompts < min(_ENOUGH, _ENOUGH_ITERATIONS * market.num_samples)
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
    chosen = min(market.num_samples / (_GROUP if market.estimator == "rloo" else 1) / m, 0.5)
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
    squares = (benefit / cost) ** 2
    squares /= squares.mean()
    low, high = 1e-7, 1e7
    for _ in range(16):
        middle = np.sqrt(low * high)
        taken = shares * -np.expm1(-middle * squares)
        low, high = (middle, high) if taken.sum() < chosen else (low, middle)
    return float(np.average(benefit, weights=taken)), float(np.average(cost, weights=taken))
