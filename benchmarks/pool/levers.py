"""The gain of each way of saving, over RAFT with one response to every prompt.

A *ceiling* knows what a run cannot, such as the true acceptance rates. A *realised* gain knows only what was predicted
from other prompts. Where a lever has a strength, such as how many prompts to skip, both take the best of a few on the
pool itself, which flatters them a little. The ceiling with G even knows the norms of the very responses it scores.
Hidden states are paid for where they are read; baselines and early stopping predict from the prompt's length instead.
Intervals keep all fits fixed, so they are somewhat too narrow.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import numpy as np
from benchmarks.pool import predictions
from benchmarks.pool.designs import Design, Designs, by_response
from benchmarks.pool.recorded import PooledPrompt

from gvm_api.cost import Prices
from gvm_trainer.estimator.baselines.thinning import Observed, fit_thinning
from gvm_trainer.estimator.baselines.weighted import Moments, WeightedFit

_NUM_RESAMPLES, _NUM_TRUTHS = 2000, 40
_QUANTILES = (0.5, 0.75, 0.9, 1.0)
"""Of the prompts' values. A prompt above it is always sampled."""
_THRESHOLDS = (0.25, 0.5, 0.75, 1.0)
"""A response may be stopped once it is expected to be worth less than this share of what it was worth at first."""


class Gain(NamedTuple):
    """How many times less the same error costs, with a 90 % bootstrap interval over prompts."""

    value: float
    low: float
    high: float


class Lever(NamedTuple):
    """None where the pool cannot tell."""

    ceiling: Gain | None
    realised: Gain | None


class Levers:
    """The fits on a pool, from which gains follow for any prices."""

    def __init__(self, pool: Sequence[PooledPrompt]) -> None:
        self._pool, generator = pool, np.random.default_rng(0)
        self._accepted = accepted = np.stack([prompt.accepted for prompt in pool])
        self._rows = generator.integers(len(pool), size=(_NUM_RESAMPLES, len(pool)))
        self._truths = [predictions.true_rates(accepted, generator) for _ in range(_NUM_TRUTHS)]
        features = np.stack([prompt.features for prompt in pool])
        self.rates = predictions.predicted_rates(features, accepted)
        self._free_rates = predictions.predicted_rates(np.log([[prompt.num_tokens] for prompt in pool]), accepted)
        self._head_norms = by_response(pool, [[each.head_norm for each in prompt.projected] for prompt in pool])
        own = (self._head_norms * accepted).sum(axis=1) / np.where(accepted.any(axis=1), accepted.sum(axis=1), np.nan)
        self._own_norms = np.where(np.isnan(own), np.nanmean(own), own)
        self._predicted_norms = predictions.predicted_norms(features, own)
        self._prefix_values = predictions.values(pool, self._free_rates, of_tokens=False)
        self._token_values = predictions.values(pool, self._free_rates, of_tokens=True)

    def gains(self, prices: Prices) -> dict[str, Lever]:
        """All levers by name."""
        designs, one = Designs.of(self._pool, prices), np.ones(len(self._pool))
        squares = (designs.scores**2).mean(axis=2)
        groups = {width: designs.groups(width, predictions.mixed_share(self._accepted, width)) for width in (4, 8)}
        levers: dict[str, tuple[Design | None, Design | None]] = {
            **{
                f"RAFT++, width {width}": (None, _mean(designs.averaged(width, p) for p in self._truths))
                for width in (4, 8)
            },
            **{f"GRPO, width {width}": (None, design) for width, design in groups.items()},
            "prompts by p": self._choice(designs, one, one, is_weighted=True),
            "prompts by p and G": self._choice(designs, self._own_norms, self._predicted_norms, is_weighted=True),
            "prompts by p q², unweighted": self._choice(designs, one, one, is_weighted=False),
            "the same, by the prompt's length": (
                None,
                self._choice(designs, one, one, is_weighted=False, reads=False)[1],
            ),
            "baseline p": (_mean(map(designs.with_baseline, self._truths)), designs.with_baseline(self._free_rates)),
            "baseline weighted": (
                _mean(designs.with_baseline(self._weighted(squares, rates)) for rates in self._truths),
                designs.with_baseline(self._weighted(self._head_norms, self._free_rates)),
            ),
            "the same, thinned": (None, self._thinned(designs)),
            "baseline of the prefix": (None, self._control_variate(designs, self._prefix_values)),
            "baseline token": (None, self._control_variate(designs, self._token_values)),
            "stopping early": (
                designs.stopped(np.ones(1), designs.accepted * designs.lengths),
                _best(self._roulette(designs, threshold) for threshold in _THRESHOLDS),
            ),
            "no rejected response at all": (designs.only_accepted(), None),
            "replay": (designs.only_accepted(is_stored=True) if prices.trained else None, None),
        }
        return {name: Lever(*(self._gain(each, designs.raft()) for each in both)) for name, both in levers.items()}

    def _gain(self, design: Design | None, reference: Design) -> Gain | None:
        if design is None:
            return None
        low, high = np.quantile(design.efficiency(self._rows) / reference.efficiency(self._rows), [0.05, 0.95])
        return Gain(float(design.efficiency() / reference.efficiency()), float(low), float(high))

    def _choice(
        self, designs: Designs, own_norms: np.ndarray, norms: np.ndarray, *, is_weighted: bool, reads: bool = True
    ) -> tuple[Design, Design]:
        """With weights, chances follow √(p G²/cost). Without, they are those of gvm's single round."""
        accepted, prices, prompt = self._accepted, designs.prices, designs.prompt_tokens[:, 0]
        good, bad = designs.lengths[accepted].mean(), designs.lengths[~accepted].mean()

        def design(p: np.ndarray, norms: np.ndarray, quantile: float, *, reads: bool) -> Design:
            cost = prices.prefilled * prompt + p * (good + prices.trained * (prompt + good)) + (1 - p) * bad
            worth = np.sqrt(p * norms / cost) if is_weighted else p * (1 - p) ** 2 / cost
            worth /= np.quantile(worth, quantile)
            chances = np.minimum(worth, 1) if is_weighted else -np.expm1(-(worth**2))
            return designs.chosen(chances.clip(min=0.01), is_weighted=is_weighted, reads=reads)

        return (
            _best(_mean(design(p, own_norms, each, reads=False) for p in self._truths) for each in _QUANTILES),
            _best(design(self.rates if reads else self._free_rates, norms, each, reads=reads) for each in _QUANTILES),
        )

    def _weighted(self, squares: np.ndarray, rates: np.ndarray) -> np.ndarray:
        fit = WeightedFit(Moments(squares[self._accepted].mean(), 1.0), Moments(squares[~self._accepted].mean(), 0.0))
        return np.array([fit.baseline(rate) for rate in rates])

    def _thinned(self, designs: Designs) -> Design:
        """The weighted baseline under `allocation.cost: total`, which trains on only some rejected responses."""
        accepted = self._accepted
        seen = Observed(
            rewards=designs.accepted.ravel(),
            is_accepted=accepted.ravel(),
            shares=np.ones(accepted.size),
            accept_rates=self._free_rates.repeat(accepted.shape[1]),
            scales=np.ones(accepted.size),
            lengths=np.stack(np.broadcast_arrays(designs.prompt_tokens, designs.lengths), axis=2).reshape(-1, 2),
            squares=self._head_norms.reshape(-1, 1),
        )
        kept, shrunk = fit_thinning(seen, designs.prices).at(self._free_rates)
        baseline = shrunk * self._weighted(self._head_norms, self._free_rates)
        return designs.with_baseline(baseline, kept=np.where(accepted, 1.0, kept[:, None]))

    def _control_variate(self, designs: Designs, values: Sequence[Sequence[np.ndarray]]) -> Design:
        gradients: list[list[np.ndarray]] = [[] for _ in self._pool]
        for found, prompt, of_prompt in zip(gradients, self._pool, values, strict=True):
            for verdict, response, expected in zip(prompt.accepted, prompt.projected, of_prompt, strict=False):
                by_bin = np.broadcast_to(expected, response.by_bin[:, 0].shape)
                drawn = by_bin[np.arange(len(by_bin)), predictions.drawn_bins(response)]
                found.append((verdict - drawn) @ response.scores + np.einsum("tb,tkb->k", by_bin, response.by_bin))
        return designs.with_gradients(by_response(self._pool, gradients))

    def _roulette(self, designs: Designs, threshold: float) -> Design:
        """A response survives with the probability √(V_t/(threshold·V_0)), which never rises."""
        survivals = [
            [np.minimum.accumulate(np.sqrt(each / (threshold * each[0])).clip(max=1))[:, 0] for each in of_prompt]
            for of_prompt in self._prefix_values
        ]
        last, share = (
            by_response(self._pool, [[figure(each) for each in of_prompt] for of_prompt in survivals])
            for figure in (np.min, np.mean)
        )
        return designs.stopped(last, share * designs.lengths)


def _mean(designs: Iterable[Design]) -> Design:
    return Design(*np.mean(list(designs), axis=0))


def _best(designs: Iterable[Design]) -> Design:
    return max(designs, key=lambda design: float(design.efficiency()))
