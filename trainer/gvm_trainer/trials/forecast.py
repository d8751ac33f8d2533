"""What breadth and the choice of prompts can save on a pool of samples; docs/convergence.md explains the figures.

A design's expense is the noise of its gradient times its total cost, and a saving is the ratio of two expenses. All
designs estimate the same gradient, that of the mean acceptance rate, so none gains by leaving out hard prompts.
One sample with the verdict r and the score s gives (r − b)·s, where b is 0 for the family raft, and otherwise the
baseline with the least noise.

Shapes: m prompts, n samples of each.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import combinations
from math import comb

import numpy as np
from numpy.typing import NDArray
from scipy.optimize import brentq  # type: ignore[import-untyped]  # no stubs

from gvm_api.cost import Prices
from gvm_api.spec.policies import Family
from gvm_api.trial import Forecast, Interval
from gvm_trainer.allocation.saved_arrays import FloatArray
from gvm_trainer.method.prompt_work import PromptWork
from gvm_trainer.trials.pool import Pool, Rates

FEWEST_PROMPTS = 10
"""A forecast needs this many prompts with an accepted response, and as many with a rejected one."""

_SHARES = (0.5, 0.25, 0.125)
_KEPT = (1.0, 0.3, 0.1, 0.03)
"""Shares of rejected responses that a baseline may train on after thinning."""
_EXPLORATION = 0.1
_NUM_RESAMPLES = 300
_TINY = 1e-30

Rows = NDArray[np.intp]
"""The prompts from which a saving is computed: all of them, or a resample."""


def forecast(pool: Pool, prices: Prices, *, family: Family, group_size: int = 8) -> Forecast | None:
    """The savings on a pool with n ≥ 4 over uniform sampling with `group_size` ≥ 2. None if it says too little."""
    has_gradient = pool.sq_norms > 0
    if min((has_gradient & kind).any(axis=1).sum() for kind in (pool.accepted, ~pool.accepted)) < FEWEST_PROMPTS:
        return None
    predicted = pool.predicted_rates()
    designs = [_SingleSampleDesign(pool, prices, predicted, kept) for kept in ((0.0,) if family == "raft" else _KEPT)]
    single = min(designs, key=lambda design: np.mean(design.measured_noise_and_cost(), axis=1).prod())
    share, realised = _realised_saving(single)
    breadth = _breadth_saving(single, group_size)
    return Forecast(width=group_size, breadth=breadth, ceiling=_ceiling_saving(single), realised=realised, share=share)


@dataclass(frozen=True, slots=True, eq=False)
class _SingleSampleDesign:
    """The design with one sample of every prompt. With a baseline it also trains on rejected ones."""

    pool: Pool
    prices: Prices
    predicted: FloatArray
    kept: float
    """The share of the rejected responses that is trained on, with the weight 1/kept."""

    @property
    def has_baseline(self) -> bool:
        return self.kept > 0

    @property
    def work(self) -> PromptWork:
        return PromptWork.of(self.pool.prompt_tokens, self.prices.sharing, self.pool.shared_tokens)

    @property
    def sq_norms(self) -> FloatArray:
        """[m, n] mean squares of the scores with those weights."""
        norms: FloatArray = self.pool.sq_norms / np.where(self.pool.accepted, 1, self.kept or 1)
        return norms

    def measured_noise_and_cost(self) -> tuple[FloatArray, FloatArray]:
        """Noise and cost of a sample of each prompt, [m] each, as the means over its samples."""
        pool, baseline = self.pool, 0.0
        if self.has_baseline:  # one for all prompts, which therefore need not be read
            baseline = float(np.average(pool.accepted, weights=self.sq_norms))
        noise = (pool.accepted - baseline) ** 2 * self.sq_norms
        prompt = PromptWork(*(tokens[:, None] for tokens in self.work))
        return noise.mean(axis=1), self._cost(prompt, pool.response_tokens, pool.accepted).mean(1)

    def expected_noise_and_cost(self, rows: Rows, rates: Rates, p: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Noise and cost of a sample of prompts with the true rates p, as some prompts and their `rates` suggest."""
        accepted, norms, tokens = self.pool.accepted[rows], self.sq_norms[rows], self.pool.response_tokens[rows]
        prompt = PromptWork(*(column[rows].mean() for column in self.work))
        noise = p * rates.curve(norms, accepted, at=p)
        if self.has_baseline:
            bad = (1 - p) * rates.curve(norms, ~accepted, at=p)
            noise = noise * bad / (noise + bad + _TINY)
        cost = p * self._cost(prompt, rates.curve(tokens, accepted, at=p), is_accepted=True)
        cost += (1 - p) * self._cost(prompt, rates.curve(tokens, ~accepted, at=p), is_accepted=False)
        return noise + _TINY, cost

    def _cost(
        self, prompt: PromptWork, response: NDArray[np.number], is_accepted: NDArray[np.bool_] | bool
    ) -> FloatArray:
        prefill = self.prices.prefilled * prompt.prefilled()
        training = self.prices.trained * (prompt.trained() + response) * np.where(is_accepted, 1, self.kept)
        return np.asarray(prefill + response + training, dtype=np.float64)


def _breadth_saving(single: _SingleSampleDesign, group_size: int) -> Interval:
    """Groups against single samples. A group shares the work on its prompt, but also that prompt's gradient.

    A group's gradient is a mean over its pairs: of (r_a s_a + r_b s_b)/2 for raft, and of (r_a − r_b)(s_a − s_b)/2 with
    the leave-one-out baseline. So its noise at any group size follows from the products of two pairs that have two,
    one or no samples in common (Hoeffding, 1948).
    """
    pool, prices = single.pool, single.prices
    pairs = np.array(list(combinations(range(pool.accepted.shape[1]), 2)))
    r, s = pool.accepted[:, pairs, None].astype(np.float64), pool.sketches[:, pairs]
    pair_grads = (
        np.diff(r, axis=2)[:, :, 0] * np.diff(s, axis=2)[:, :, 0] / 2 if single.has_baseline else (r * s).mean(2)
    )
    products = pair_grads @ pair_grads.transpose(0, 2, 1)
    in_common = (pairs[:, None, :, None] == pairs[None, :, None, :]).sum(axis=(2, 3))
    ways = {2: 1, 1: 2 * (group_size - 2), 0: comb(group_size - 2, 2)}
    group_noise = np.sum([num * products[:, in_common == k].mean(1) for k, num in ways.items()], 0) / comb(
        group_size, 2
    )
    # What different prompts' gradients have in common is the signal.
    prompt_grads, m = pair_grads.mean(axis=1), len(pair_grads)
    signal = max(0.0, (np.square(prompt_grads.sum(axis=0)).sum() - np.square(prompt_grads).sum()) / (m * (m - 1)))

    # A group is trained on if it has an accepted response or, with a baseline, both verdicts.
    rates, work, response = Rates.of(pool.accepted), single.work, pool.response_tokens
    p = rates.values
    p_trained = rates.after(rates.num_accepted) @ (1 - single.has_baseline * p**group_size - (1 - p) ** group_size)
    is_trained = p_trained[:, None] if single.has_baseline else pool.accepted
    training = prices.trained * is_trained * (work.trained_each[:, None] + response)
    prompt_cost = prices.prefilled * work.prefilled(group_size) + prices.trained * p_trained * work.trained_once
    group_cost = prompt_cost + group_size * (response + training).mean(axis=1)
    noise, cost = single.measured_noise_and_cost()

    def saving(rows: Rows) -> float:
        group_expense = max(0.0, group_noise[rows].mean() - signal) * group_cost[rows].mean()
        return float(group_expense / (max(_TINY, noise[rows].mean() - signal) * cost[rows].mean()))

    return with_interval(saving, m)


def _ceiling_saving(single: _SingleSampleDesign) -> Interval:
    """Neyman's allocation by the true rates: prompts are sampled in proportion to √(noise/cost).

    Only the upper end allows for prompts that are never solved, which raise the ceiling and are hard to recognise.
    """

    def saving(rows: Rows, *, with_hopeless: bool = False) -> float:
        rates = Rates.of(single.pool.accepted[rows], with_hopeless=with_hopeless)
        noise, cost = single.expected_noise_and_cost(rows, rates, rates.values)
        return float(noise.mean() * cost.mean() / np.sqrt(noise * cost).mean() ** 2)

    plain, upper = (with_interval(fit, len(single.predicted)) for fit in (saving, partial(saving, with_hopeless=True)))
    return Interval(value=max(1, plain.value), low=max(1, plain.low), high=max(1, plain.high, upper.high))


def _realised_saving(single: _SingleSampleDesign) -> tuple[float, Interval]:
    """The same allocation by predicted rates, judged by the measured noise and cost. Also the share that it samples."""
    reading = single.prices.prefilled * single.pool.prompt_tokens
    everything = np.arange(len(reading))

    def saving(chances: FloatArray, noise: FloatArray, cost: FloatArray, rows: Rows) -> float:
        spent = chances * cost + reading
        return float(
            noise[rows].mean() * cost[rows].mean() / ((noise / chances)[rows].mean() * spent[rows].mean() + _TINY)
        )

    expected = single.expected_noise_and_cost(everything, Rates.of(single.pool.accepted), single.predicted)
    chances = {share: _chances(np.sqrt(expected[0] / expected[1]), share) for share in _SHARES}
    # By the forecast and not by the results, because the best of several results would flatter.
    share = max(_SHARES, key=lambda share: saving(chances[share], *expected, everything))
    return share, with_interval(partial(saving, chances[share], *single.measured_noise_and_cost()), len(reading))


def _chances(values: FloatArray, share: float) -> FloatArray:
    """Chances of being sampled that follow the values, are at most 1, and have the mean `share`."""
    values = (1 - _EXPLORATION) * values / values.mean() + _EXPLORATION
    scale = brentq(lambda scale: np.minimum(1, scale * values).mean() - share, 0, 1 / _EXPLORATION)
    chances: FloatArray = np.minimum(1, scale * values)
    return chances


def with_interval(saving: Callable[[Rows], float], num_prompts: int) -> Interval:
    """A saving and its 90 % interval, from resamples of the prompts.

    Chance differences look like room for allocation. Resamples add as much of that as the pool has, so it is taken off.
    """
    resamples = np.random.default_rng(0).integers(num_prompts, size=(_NUM_RESAMPLES, num_prompts))
    value = saving(np.arange(num_prompts))
    low, middle, high = np.quantile([saving(rows) for rows in resamples], [0.05, 0.5, 0.95])
    if value < middle:
        value, low = value * (value / middle), low * (value / middle) ** 2
    return Interval(value=value, low=min(value, low), high=max(value, high))
