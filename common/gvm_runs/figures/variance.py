"""The variance ratio: the noise in the gradient, relative to that of uniform sampling."""

from collections.abc import Iterable
from typing import get_args

from gvm_api.iteration import IterationRecord, VarianceKind
from gvm_api.wording import finite

VARIANCES: tuple[VarianceKind, ...] = get_args(VarianceKind)
"""Variance of the gradient under a plan, as measured from its samples and as predicted by the allocator."""
RECENT_ITERATIONS = 10
"""Number of iterations that `variance_ratio` covers, because the measurement of a single one scatters widely."""
PILOT_CAVEAT = "uniform sampling itself measures 0.8 to 0.9, and less on hard prompts"
"""Remark on the realised ratio, which is biased low, because a prompt with one accepted sample shows no spread."""


def variance_ratio(lines: Iterable[IterationRecord], kind: VarianceKind) -> float | None:
    """Σ variance / Σ variance with equal sample sizes, over the last RECENT_ITERATIONS. None if none has both.

    Sums over a whole run would say little: the variance falls as the model learns, so its first iterations decide.

    Example:
        variances 3 and 5 where those of equal sample sizes are 6 and 4 give 8/10 = 0.8
    """
    newest = list(lines)[-RECENT_ITERATIONS:]
    recent = [line for line in newest if line.iteration > newest[-1].iteration - RECENT_ITERATIONS]
    recorded = (map(finite, line.variances(kind)) for line in recent)
    pairs = [(own, uniform) for own, uniform in recorded if own is not None and uniform is not None and uniform > 0]
    return sum(own for own, _ in pairs) / sum(uniform for _, uniform in pairs) if pairs else None


def variance_saved(lines: Iterable[IterationRecord], kind: VarianceKind) -> float | None:
    """1 − `variance_ratio`, the form that it has in realisedVarianceReduction and gvm_variance_saved."""
    ratio = variance_ratio(lines, kind)
    return None if ratio is None else 1 - ratio


def variance_verdict(ratio: float) -> str:
    """A variance ratio in words. For example: a loss: 30 % more gradient noise than uniform sampling."""
    if not (change := round(100 * (ratio - 1))):
        return "as much gradient noise as uniform sampling"
    amount = f"a loss: {change:,} % more" if change > 0 else f"{-change} % less"
    return f"{amount} gradient noise than uniform sampling"
