"""Noise and cost of ways to estimate the gradient of the mean acceptance rate, for each prompt of a pool. Pure.

An iteration's noise is the sum of its prompts' squared estimates, because their mean is tiny in comparison. The cost of
a given error is then proportional to noise × cost / signal².
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import permutations
from typing import NamedTuple

import numpy as np
from benchmarks.pool.recorded import PooledPrompt
from scipy import stats  # type: ignore[import-untyped]  # has no type hints

from gvm_api.cost import Prices

ByToken = Sequence[Sequence[np.ndarray]]
"""For each prompt and each of its projected responses, an array over the tokens."""


class Design(NamedTuple):
    """Means for each prompt of the pool, [m]."""

    noise: np.ndarray
    cost: np.ndarray
    signal: np.ndarray

    def efficiency(self, rows: np.ndarray | slice = slice(None)) -> np.ndarray:
        """Squared signal per noise and cost, over these prompts. The last axis of `rows` is one selection."""
        noise, cost, signal = (each[rows].mean(axis=-1) for each in self)
        return np.asarray(signal**2 / (noise * cost))


@dataclass(frozen=True, kw_only=True, slots=True)
class Designs:
    """The designs of m prompts with n responses each, at given prices."""

    prices: Prices
    prompt_tokens: np.ndarray
    """[m, 1]"""
    lengths: np.ndarray
    """[m, n]"""
    accepted: np.ndarray
    """[m, n], 0 or 1."""
    scores: np.ndarray
    """[m, n, K]"""

    @classmethod
    def of(cls, pool: Sequence[PooledPrompt], prices: Prices) -> "Designs":
        """The designs of a pool."""
        return cls(
            prices=prices,
            prompt_tokens=np.array([[prompt.num_tokens] for prompt in pool]),
            lengths=np.stack([prompt.lengths for prompt in pool]),
            accepted=np.stack([prompt.accepted for prompt in pool]).astype(float),
            scores=by_response(pool, [[each.scores.sum(axis=0) for each in prompt.projected] for prompt in pool]),
        )

    def raft(self, width: int = 1) -> Design:
        """The mean of r·score over `width` responses."""
        gradients = self.accepted[..., None] * self.scores
        own, shared = _squared(gradients), _between_responses(gradients)
        return self._design(shared + (own - shared) / width, trained=self.accepted, width=width)

    def averaged(self, width: int, rates: np.ndarray) -> Design:
        """The mean score of the accepted ones among `width` responses, as in RAFT++, for prompts with these true rates.

        That is another gradient. As in `chosen`, its signal is taken to be q for a prompt with an accepted response.
        """
        numbers = np.arange(1, width + 1)[:, None]
        chances = stats.binom.pmf(numbers, width, rates)
        gradients = self.accepted[..., None] * self.scores
        own, shared = _squared(gradients) / rates.mean(), _between_responses(gradients) / (rates**2).mean()
        noise = own * (chances / numbers).sum(axis=0).mean() + shared * (chances * (1 - 1 / numbers)).sum(axis=0).mean()
        signal = (chances.sum(axis=0) * (1 - rates)).mean() / (rates * (1 - rates)).mean()
        return Design(noise, self.raft(width).cost, np.full(len(rates), signal))

    def groups(self, width: int, mixed: np.ndarray) -> Design:
        """The leave-one-out estimate, which GRPO scales. Only the share `mixed` [m] of the groups is trained on."""
        r, z = self.accepted[..., None], self.scores
        pair = (r[:, :, None] - r[:, None]) * (z[:, :, None] - z[:, None]) / 2
        a, b, c, d = np.array(list(permutations(range(r.shape[1]), 4))).T
        same, one, apart = ((pair[:, a, b] * pair[:, x, y]).mean(axis=(1, 2)) for x, y in ((a, b), (a, c), (c, d)))
        noise = (2 * same + 4 * (width - 2) * one + (width - 2) * (width - 3) * apart) / (width * (width - 1))
        return self._design(noise, trained=mixed[:, None], width=width)

    def with_baseline(self, baseline: np.ndarray, kept: np.ndarray | float = 1.0) -> Design:
        """One response with the advantage r − baseline [m], which is trained on with the probability `kept` [m, n]."""
        advantages = (self.accepted - baseline[:, None]) / np.sqrt(kept)
        return self._design(_squared(advantages[..., None] * self.scores), trained=kept * np.ones_like(self.accepted))

    def with_gradients(self, gradients: np.ndarray) -> Design:
        """One response, which is always trained on and has these estimates [m, n, K]."""
        return self._design(_squared(gradients), trained=np.ones_like(self.accepted))

    def chosen(self, chances: np.ndarray, *, is_weighted: bool, reads: bool) -> Design:
        """One response with the probability `chances` [m], after the predictor has read every prompt if it `reads`.

        Without weights the gradient is another one. Its signal is then taken to be p·q for each prompt, as gvm does.
        """
        noise, cost, _ = self.raft()
        cost = chances * cost + reads * self.prices.prefilled * self.prompt_tokens[:, 0]
        if is_weighted:
            return Design(noise / chances, cost, np.ones_like(cost))
        signal = self.accepted.var(axis=1, ddof=1)
        return Design(chances * noise, cost, chances * signal / signal.mean())

    def stopped(self, survival: np.ndarray, generated: np.ndarray) -> Design:
        """One response that is finished with the probability `survival`, and has `generated` tokens on average."""
        noise = _squared((self.accepted / np.sqrt(survival))[..., None] * self.scores)
        return self._design(noise, trained=self.accepted * survival, generated=generated)

    def only_accepted(self, *, is_stored: bool = False) -> Design:
        """What no choice of responses can beat: only accepted ones are generated, or none at all if `is_stored`."""
        noise, _, signal = self.raft()
        sampling = self.prices.prefilled * self.prompt_tokens + self.lengths
        return Design(noise, (self.accepted * (self._training + (not is_stored) * sampling)).mean(axis=1), signal)

    @property
    def alike(self) -> float:
        """The share of an accepted response's squared gradient that the prompt's other accepted responses have too."""
        pairs = self.accepted * (self.accepted.sum(axis=1, keepdims=True) - 1)
        gradients, n = self.accepted[..., None] * self.scores, self.accepted.shape[1]
        return float(n * (n - 1) * _between_responses(gradients).sum() / (pairs * (gradients**2).mean(axis=2)).sum())

    @property
    def _training(self) -> np.ndarray:
        return np.asarray(self.prices.trained * (self.prompt_tokens + self.lengths))

    def _design(
        self, noise: np.ndarray, *, trained: np.ndarray, width: int = 1, generated: np.ndarray | None = None
    ) -> Design:
        response = (self.lengths if generated is None else generated) + trained * self._training
        cost = self.prices.prefilled * self.prompt_tokens[:, 0] + width * response.mean(axis=1)
        return Design(noise, cost, np.ones_like(cost))


def by_response(pool: Sequence[PooledPrompt], values: ByToken) -> np.ndarray:
    """Values of the projected responses as [m, n, …]. One that stands for all responses of its prompt is repeated."""
    return np.array(
        [list(each) * (len(prompt.accepted) // len(each)) for prompt, each in zip(pool, values, strict=True)]
    )


def _squared(gradients: np.ndarray) -> np.ndarray:
    return np.asarray((gradients**2).mean(axis=(1, 2)))


def _between_responses(gradients: np.ndarray) -> np.ndarray:
    """The mean inner product of two different responses."""
    n = gradients.shape[1]
    return np.asarray(((gradients.sum(axis=1) ** 2).mean(axis=1) - n * _squared(gradients)) / (n * (n - 1)))
