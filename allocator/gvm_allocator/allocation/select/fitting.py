"""Fits a few parameters to a stream of results, by how well the Beta distributions that they give forecast them. Pure.

The estimate is Gaussian (a Laplace approximation). With each policy version it moves back towards where it started.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

import numpy as np
from scipy.optimize import minimize  # type: ignore[import-untyped]  # has no type hints
from scipy.special import betaln, digamma  # type: ignore[import-untyped]  # has no type hints

from gvm_allocator.allocation.arrays import FloatArray

_KEPT = 0.9
"""Share of the evidence that is left after a policy version."""

LogLikelihood = Callable[[FloatArray], tuple[float, FloatArray]]
"""From d parameters to the log-likelihood of m visits, and its gradient for each visit, shape (d, m)."""


@dataclass(frozen=True, kw_only=True, slots=True, eq=False)
class Parameters:
    """d parameters: where they start, the precision of that guess (d, d), and their limits (d, 2)."""

    start: FloatArray
    start_precision: FloatArray
    limits: FloatArray

    def refit(
        self, mean: FloatArray, precision: FloatArray, log_likelihood: LogLikelihood, *, age: int
    ) -> tuple[FloatArray, FloatArray]:
        """Mean and precision after new results, from those of `age` policy versions ago."""
        kept = _KEPT ** max(age, 0)
        faded = kept * precision + (1 - kept) * self.start_precision
        centre = np.linalg.solve(faded, kept * precision @ mean + (1 - kept) * self.start_precision @ self.start)

        def loss(values: FloatArray) -> tuple[float, FloatArray]:
            likelihood, scores = log_likelihood(values)
            pull = faded @ (values - centre)
            return float(pull @ (values - centre)) / 2 - likelihood, pull - scores.sum(axis=1)

        options = {"maxiter": 30, "ftol": 1e-6}
        best = minimize(loss, centre, jac=True, method="L-BFGS-B", bounds=self.limits, options=options).x
        scores = log_likelihood(best)[1]
        information = (scores[:, None] * scores).sum(axis=2)  # no BLAS, whose rounding depends on the threads
        return best, faded + information

    @property
    def num_numbers(self) -> int:
        """The length of a saved state: the policy version, the mean and the precision."""
        return 1 + self.start.size + self.start.size**2

    def restore(self, numbers: Sequence[float]) -> tuple[FloatArray, FloatArray, int]:
        """Mean, precision and policy version from a saved state.

        Raises:
            ValueError: it is not a valid one.
        """
        size = self.start.size
        if len(numbers) == self.num_numbers:
            mean, precision = np.array(numbers[1 : 1 + size]), np.reshape(numbers[1 + size :], (size, size))
            if (np.abs(mean) < 30).all() and (np.linalg.eigvalsh(precision) > 0).all():
                return mean, precision, int(numbers[0])
        raise ValueError("the model of the acceptance rates is damaged; restore an unmodified snapshot")


def beta_binomial(counts: FloatArray, results: FloatArray) -> tuple[float, FloatArray]:
    """The log-likelihood of accepted and rejected samples under Beta(*counts), and its derivatives by the counts.

    All arrays have the shape (2, m).
    """
    after = counts + results
    slopes = digamma(after) - digamma(counts) + digamma(counts.sum(axis=0)) - digamma(after.sum(axis=0))
    return float((betaln(*after) - betaln(*counts)).sum()), slopes
