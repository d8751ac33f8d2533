"""A pool of judged samples as arrays, and how acceptance rates are distributed in it. Pure.

Shapes: m prompts, n samples of each, K numbers in a sketch, D features, J possible rates.
"""

from dataclasses import dataclass
from functools import cached_property
from typing import Self

import numpy as np
from numpy.typing import NDArray
from scipy.optimize import nnls  # type: ignore[import-untyped]  # no stubs
from scipy.special import betaincinv, comb  # type: ignore[import-untyped]  # no stubs

from gvm_trainer.allocation.saved_arrays import FloatArray
from gvm_trainer.method.predictor.regression import Predictor

_NUM_RATES = 100
_NUM_FOLDS = 8
_EDGE = 1e-6


@dataclass(frozen=True, kw_only=True, eq=False)
class Pool:
    """The same number of judged samples for each of some prompts that were drawn at random."""

    accepted: NDArray[np.bool_]
    """[m, n] verdicts."""
    response_tokens: NDArray[np.number]
    """[m, n] generated tokens."""
    prompt_tokens: NDArray[np.number]
    """[m] prompt lengths."""
    shared_tokens: FloatArray | float = 0.0
    """[m] how many of a prompt's tokens an update computes for other prompts anyway."""
    sketches: NDArray[np.floating]
    """[m, n, K] sketch of each response's score gradient, see `engine.sketches`."""
    features: NDArray[np.floating]
    """[m, D] features of each prompt, see `engine.prompt_features`."""

    @cached_property
    def sq_norms(self) -> FloatArray:
        """[m, n] squared norms of the score gradients."""
        norms: FloatArray = np.square(self.sketches, dtype=np.float64).sum(axis=-1)
        return norms

    def predicted_rates(self) -> FloatArray:
        """[m] each prompt's acceptance rate, from the run's predictor after it has learned from other prompts only."""
        num_prompts, num_samples = self.accepted.shape
        folds, rates = np.arange(num_prompts) % _NUM_FOLDS, np.empty(num_prompts)
        for fold in range(_NUM_FOLDS):
            is_known, predictor = folds != fold, Predictor()
            predictor.observe(self.features, is_known * float(num_samples), is_known * self.accepted.sum(axis=1))
            predicted = predictor.predict(self.features[~is_known])
            rates[~is_known] = self.accepted[is_known].mean() if predicted is None else predicted
        return rates.clip(_EDGE, 1 - _EDGE)


@dataclass(frozen=True, kw_only=True, slots=True, eq=False)
class Rates:
    """The true acceptance rates behind a pool, as a Beta distribution.

    The share k/n of a few samples is spread much wider than the true rates, and is often exactly 0 or 1. Taken for the
    rate, it would promise large savings even if all prompts were alike.
    """

    values: FloatArray
    """[J] equally likely rates."""
    num_accepted: NDArray[np.intp]
    """[m] k of each prompt."""
    num_samples: int

    @classmethod
    def of(cls, accepted: NDArray[np.bool_], *, with_hopeless: bool = False) -> Self:
        """Fit the distribution to verdicts [m, n] by its moments: E pʲ is how often j samples are all accepted.

        With `with_hopeless`, a share of the prompts may have the rate 0 besides. A few samples can hardly tell them
        from rarely solved prompts, so that fit is noisy.
        """
        k, n = accepted.sum(axis=1), accepted.shape[1]
        first, second, third = (max(comb(k, j).mean() / comb(n, j), _EDGE**j) for j in (1, 2, 3))
        (a, b), solvable = _beta(first, second), 1.0
        if with_hopeless:  # no accepted sample comes from a hopeless prompt; their prompts' rates are Beta(a + 1, b)
            shifted_a, shifted_b = _beta(second / first, third / first)
            if shifted_a > 1 and (mean := (shifted_a - 1) / (shifted_a + shifted_b - 1)) > first:
                a, b, solvable = shifted_a - 1, shifted_b, first / mean
        levels = 1 - (np.arange(_NUM_RATES) + 0.5) / _NUM_RATES / solvable
        return cls(values=betaincinv(a, b, levels.clip(0)).clip(_EDGE, 1 - _EDGE), num_accepted=k, num_samples=n)

    def after(self, k: NDArray[np.intp]) -> FloatArray:
        """[len(k), J] how likely each rate is for a prompt with k accepted samples."""
        likely = self.values ** k[:, None] * (1 - self.values) ** (self.num_samples - k[:, None])
        shares: FloatArray = likely / likely.sum(axis=1, keepdims=True)
        return shares

    def curve(self, figure: NDArray[np.number], among: NDArray[np.bool_], *, at: FloatArray) -> FloatArray:
        """The mean of a positive figure [m, n] of some responses [m, n], for prompts whose true rates are `at`.

        It is a polynomial in the rate, fitted so that its mean over the rates that are likely after k accepted samples
        is the mean of the figure among the prompts with that k (regression calibration).
        """
        ks = np.arange(self.num_samples + 1)
        expected = self.after(ks) @ _polynomials(self.values)
        counts = np.bincount(self.num_accepted, among.sum(axis=1), minlength=len(ks))
        sums = np.bincount(self.num_accepted, (figure * among).sum(axis=1), minlength=len(ks))
        weights = np.sqrt(counts)
        coefficients, _ = nnls(expected * weights[:, None], sums / np.maximum(weights, 1))
        curve: FloatArray = _polynomials(at) @ coefficients
        return curve


def _beta(mean: float, mean_square: float) -> tuple[float, float]:
    """The parameters of the Beta distribution whose moments are closest to these."""
    mean = min(mean, 1 - _EDGE)
    strength = 1 / min(max((mean_square - mean**2) / (mean * (1 - mean)), 1e-3), 0.95) - 1
    return strength * mean, strength * (1 - mean)


def _polynomials(p: FloatArray) -> FloatArray:
    """Bernstein polynomials of degree 2. Positive sums can be constant, or fall like a single solution's (1 − p)²."""
    return np.stack([(1 - p) ** 2, 2 * p * (1 - p), p**2], axis=-1)
