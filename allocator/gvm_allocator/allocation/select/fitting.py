"""Fits a few parameters to a stream of results, by how well the Beta distributions that they give forecast them. Pure.

The estimate is Gaussian (a Laplace approximation). With each policy version it moves back towards where it started.
"""

from collections.abc import Callable, Sequence
from typing import ClassVar, Self

import numpy as np
from scipy.optimize import minimize  # type: ignore[import-untyped]  # has no type hints
from scipy.special import betaln, digamma  # type: ignore[import-untyped]  # has no type hints

from gvm_allocator.allocation.arrays import FloatArray

_KEPT = 0.9
"""Share of the evidence that is left after a policy version."""

LogLikelihood = Callable[[FloatArray], tuple[float, FloatArray]]
"""From d parameters to the log-likelihood of m visits, and its gradient for each visit, shape (d, m)."""


class Fitted:
    """The estimate of d parameters for the prompts of one source, with its uncertainty. It never changes.

    A subclass says where they start, how precise that guess is, shape (d, d), and their limits, shape (d, 2).
    """

    START: ClassVar[FloatArray]
    START_PRECISION: ClassVar[FloatArray]
    LIMITS: ClassVar[FloatArray]

    def __init__(self, mean: FloatArray | None = None, precision: FloatArray | None = None, policy_version: int = 0):
        self.mean = self.START if mean is None else mean
        self.precision = self.START_PRECISION if precision is None else precision
        self.policy_version = policy_version
        """That of the newest results."""

    def numbers(self) -> list[float]:
        """The whole state: the policy version, the mean and the precision."""
        return [self.policy_version, *self.mean.tolist(), *self.precision.ravel().tolist()]

    @classmethod
    def from_numbers(cls, numbers: Sequence[float]) -> Self:
        """The reverse of `numbers`. Raises ValueError if they are not a valid state."""
        size = cls.START.size
        if len(numbers) == 1 + size + size**2:
            mean, precision = np.array(numbers[1 : 1 + size]), np.reshape(numbers[1 + size :], (size, size))
            if (np.abs(mean) < 30).all() and (np.linalg.eigvalsh(precision) > 0).all():
                return cls(mean, precision, int(numbers[0]))
        raise ValueError("the model of the acceptance rates is damaged; restore an unmodified snapshot")

    def _after(self, log_likelihood: LogLikelihood, policy_version: int) -> Self:
        """The estimate after new results of this policy version."""
        kept = _KEPT ** max(policy_version - self.policy_version, 0)
        faded = kept * self.precision + (1 - kept) * self.START_PRECISION
        weighted = kept * self.precision @ self.mean + (1 - kept) * self.START_PRECISION @ self.START
        centre = np.linalg.solve(faded, weighted)

        def loss(values: FloatArray) -> tuple[float, FloatArray]:
            likelihood, scores = log_likelihood(values)
            pull = faded @ (values - centre)
            return float(pull @ (values - centre)) / 2 - likelihood, pull - scores.sum(axis=1)

        options = {"maxiter": 30, "ftol": 1e-6}
        best = minimize(loss, centre, jac=True, method="L-BFGS-B", bounds=self.LIMITS, options=options).x
        scores = log_likelihood(best)[1]
        information = (scores[:, None] * scores).sum(axis=2)  # no BLAS, whose rounding depends on the threads
        return type(self)(best, faded + information, max(policy_version, self.policy_version))


def beta_binomial(counts: FloatArray, results: FloatArray) -> tuple[float, FloatArray]:
    """The log-likelihood of accepted and rejected samples under Beta(*counts), and its derivatives by the counts.

    All arrays have the shape (2, m).
    """
    after = counts + results
    slopes = digamma(after) - digamma(counts) + digamma(counts.sum(axis=0)) - digamma(after.sum(axis=0))
    return float((betaln(*after) - betaln(*counts)).sum()), slopes
