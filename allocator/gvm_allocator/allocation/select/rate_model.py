"""Acceptance rates for choosing prompts, from a model that learns how long to remember and what to trust. Pure.

A prompt's rate has the distribution Beta(a, b), and each of a and b is a sum of three counts:

    prior + earlier / (1 + drift · age · information) + trust · known

`earlier` are the prompt's past results, which fade as if its log odds took a random walk with the variance `drift` per
policy version. `information` is what those results say about the log odds, about n·p·q, so a long row of failures
fades far more slowly than mixed results. `known` are results from before the run. Prior, drift and trust each have one
value for accepted and one for rejected samples. All six are fitted to how well they forecast each new result.
"""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.select.fitting import Fitted, beta_binomial

MOST_KNOWN = 32
"""Results from before the run count as at most this many samples, so that new results can overrule them."""


class History(NamedTuple):
    """What is known of m prompts before a visit. Counts have the shape (2, m): accepted, then rejected."""

    earlier: FloatArray
    """Results as they were remembered at the last visit, including that visit's."""
    age: IntArray
    """Policy versions since then, shape (m,)."""
    known: FloatArray

    def subset(self, indices: IntArray) -> History:
        """The history of the prompts at these indices."""
        return History(self.earlier[:, indices], self.age[indices], self.known[:, indices])


def known_counts(accepted: Sequence[float], samples: Sequence[float], num_prompts: int) -> FloatArray:
    """`History.known` from a request, in which both sequences may be empty."""
    if not samples:
        return np.zeros((2, num_prompts))
    k, n = np.array(accepted, dtype=np.float64), np.array(samples, dtype=np.float64)
    return np.array([k, n - k]) * (MOST_KNOWN / np.maximum(n, MOST_KNOWN))


class RateModel(Fitted):
    """The six parameters: the logarithms of prior, drift and trust."""

    START = np.log(np.repeat([0.5, 0.02, 0.5], 2))
    START_PRECISION = np.diag(np.repeat([1.0, 3.0, 2.0], 2) ** -2)
    LIMITS = np.repeat([(-5.0, 5.0), (-9.0, 4.0), (-7.0, 1.0)], 2, axis=0)

    @property
    def prior(self) -> FloatArray:
        """a and b of a prompt of which nothing is known."""
        return np.exp(self.mean[:2])

    def remembered_results(self, history: History) -> FloatArray:
        """The prompts' earlier results after fading with age, shape (2, m)."""
        return history.earlier * _share_left(self.mean, history)

    def forecast(self, history: History) -> FloatArray:
        """a and b, shape (2, m)."""
        return _forecast(self.mean, history)[0]

    def evidence(self, history: History) -> FloatArray:
        """What `forecast` adds to the prior, shape (2, m)."""
        return self.remembered_results(history) + np.exp(self.mean[4:, None]) * history.known

    def refit(self, history: History, results: FloatArray, policy_version: int) -> RateModel:
        """The model that has also seen these numbers of accepted and rejected samples, shape (2, m).

        Which prompts were sampled depends only on their histories, so the choice does not bias the fit.
        """
        return self._after(partial(_log_likelihood, history=history, results=results), policy_version)


def _share_left(logs: FloatArray, history: History) -> FloatArray:
    accepted, rejected = history.earlier + 1.0
    information = accepted * rejected / (accepted + rejected)
    share: FloatArray = 1.0 / (1.0 + np.exp(logs[2:4, None]) * history.age * information)
    return share


def _forecast(logs: FloatArray, history: History) -> tuple[FloatArray, FloatArray]:
    """a and b, shape (2, m), and their derivatives by the logarithms of prior, drift and trust, shape (3, 2, m)."""
    left = _share_left(logs, history)
    remembered, trusted = left * history.earlier, np.exp(logs[4:, None]) * history.known
    prior = np.broadcast_to(np.exp(logs[:2, None]), remembered.shape)
    return prior + remembered + trusted, np.array([prior, remembered * (left - 1.0), trusted])


def _log_likelihood(logs: FloatArray, history: History, results: FloatArray) -> tuple[float, FloatArray]:
    """The log-likelihood of all results, and its gradient for each visit, shape (6, m)."""
    before, derivatives = _forecast(logs, history)
    likelihood, slopes = beta_binomial(before, results)
    return likelihood, (derivatives * slopes).reshape(logs.size, -1)
