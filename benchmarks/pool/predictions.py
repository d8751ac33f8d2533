"""What can be known about a prompt or a prefix before its verdict. Each prompt is predicted from the other folds."""

from collections.abc import Iterator, Sequence

import numpy as np
import torch
from benchmarks.pool.recorded import BIN_WIDTH, NUM_BINS, PooledPrompt, Projected
from scipy import optimize, special, stats  # type: ignore[import-untyped]  # has no type hints

from gvm_trainer.allocation.predictor.regression import Predictor
from gvm_trainer.estimator.baselines.base import Responses, log_odds
from gvm_trainer.estimator.baselines.token import fit_token
from gvm_trainer.losses.control_variate import prefix_features, token_features
from gvm_trainer.losses.terms import TokenScores

NUM_FOLDS = 5
_RIDGE = 1000.0
"""For 256 standardised features of about 150 prompts."""
_BINS = -BIN_WIDTH * (torch.arange(NUM_BINS) + 0.5)
"""The log-probability that stands for a bin."""


def folds(num_prompts: int) -> Iterator[np.ndarray]:
    """Which prompts are held out, [m], for each fold."""
    return (np.arange(num_prompts) % NUM_FOLDS == fold for fold in range(NUM_FOLDS))


def population(accepted: np.ndarray) -> tuple[float, float]:
    """The most likely Beta distribution of the acceptance rates, from verdicts [m, n]."""
    n, k = accepted.shape[1], accepted.sum(axis=1)
    found = optimize.minimize(lambda x: -stats.betabinom.logpmf(k, n, *np.exp(x)).sum(), [0, 0], bounds=[(-5, 7)] * 2)
    a, b = np.exp(found.x)
    return float(a), float(b)


def true_rates(accepted: np.ndarray, generator: np.random.Generator) -> np.ndarray:
    """Rates [m] that could have given these verdicts. Together with them they are distributed like the true ones."""
    (a, b), k = population(accepted), accepted.sum(axis=1)
    return np.asarray(generator.beta(a + k, b + accepted.shape[1] - k))


def mixed_share(accepted: np.ndarray, width: int) -> np.ndarray:
    """The chance [m] that a group of `width` >= n, which begins with these n verdicts, has both kinds."""
    (a, b), n, k = population(accepted), accepted.shape[1], accepted.sum(axis=1)
    more = stats.betabinom(width - n, a + k, b + n - k)
    return np.asarray(1 - (k == 0) * more.pmf(0) - (k == n) * more.pmf(width - n))


def predicted_rates(features: np.ndarray, accepted: np.ndarray) -> np.ndarray:
    """p̂ [m] from the product's predictor."""
    rates = np.empty(len(features))
    for held in folds(len(features)):
        predictor = Predictor()
        predictor.observe(features[~held], np.full((~held).sum(), accepted.shape[1]), accepted[~held].sum(axis=1))
        rates[held] = predictor.predict(features[held])
    return rates


def predicted_norms(features: np.ndarray, norms: np.ndarray) -> np.ndarray:
    """G² [m] by a ridge regression of its logarithm, from the prompts for which `norms` is not NaN."""
    x, predicted = stats.zscore(features), np.empty(len(features))
    for held in folds(len(features)):
        known = ~held & np.isfinite(norms)
        y = np.log(norms[known])
        dual = np.linalg.solve(x[known] @ x[known].T + _RIDGE * np.eye(len(y)), y - y.mean())
        predicted[held] = np.exp(y.mean() + x[held] @ x[known].T @ dual)
    return predicted


def values(pool: Sequence[PooledPrompt], rates: np.ndarray, *, of_tokens: bool) -> list[list[np.ndarray]]:
    """The reward that the product's token baseline expects, for each projected response.

    With `of_tokens` it is Q [T, NUM_BINS], after a token of each bin. Without, it is [T, 1] and sees only the prefix.
    """
    found: list[list[np.ndarray]] = [[] for _ in pool]
    longest = max(int(prompt.lengths.max()) for prompt in pool)
    for held in folds(len(pool)):
        rows = [
            (float(verdict), verdict, rates[at], 1 / len(pool[at].projected), _examples(each, longest, of_tokens))
            for at in np.flatnonzero(~held)
            for verdict, each in zip(pool[at].accepted, pool[at].projected, strict=False)
        ]
        fit = fit_token(Responses(*map(np.array, zip(*rows, strict=True))))
        for at in np.flatnonzero(held):
            of_prompt = fit.coefficients[:2] @ [1, log_odds(rates[at])]
            odds = (of_prompt + _features(each, of_tokens) @ fit.coefficients[2:] for each in pool[at].projected)
            found[at] = [special.expit(each) for each in odds]
    return found


def drawn_bins(response: Projected) -> np.ndarray:
    """[T]: the bin of each sampled token."""
    return np.asarray(np.minimum(-response.logprobs // BIN_WIDTH, NUM_BINS - 1).clip(min=0).astype(int))


def _features(response: Projected, of_tokens: bool) -> np.ndarray:
    """[T, NUM_BINS or 1, F]"""
    logprobs, entropy = torch.from_numpy(response.logprobs), torch.from_numpy(response.entropies)
    before = prefix_features(TokenScores(logprobs=logprobs, entropy=entropy), torch.tensor([len(logprobs)]))
    own = token_features(_BINS.expand(len(logprobs), -1), entropy[:, None])
    own = own if of_tokens else torch.zeros_like(own[:, :1])
    return torch.cat([before[:, None].expand(-1, own.shape[1], -1), own], dim=2).numpy()


def _examples(response: Projected, longest: int, of_tokens: bool) -> np.ndarray:
    """[longest, F + 1]: the features of the sampled tokens, and their weights."""
    length = len(response.logprobs)
    features = _features(response, of_tokens)[np.arange(length), drawn_bins(response) * of_tokens]
    weights = response.logit_norms if of_tokens else np.ones(length)
    return np.pad(np.column_stack([features, weights]), ((0, longest - length), (0, 0)))
