"""Estimates of gradient norms: a moving average of G² over a prompt's visits, or else that of similar prompts."""

import numpy as np

from gvm_allocator.allocation.accept_rates import accept_rates, discount_of
from gvm_allocator.allocation.arrays import BoolArray, FloatArray
from gvm_allocator.allocation.moments import tenth
from gvm_allocator.allocation.rows import Rows
from gvm_api.spec import AllocationSpec

_ENOUGH_ALIKE = 4


def grad_norms(
    rows: Rows, everyone: Rows, allocation: AllocationSpec, policy_version: int, *, before: int | None
) -> FloatArray:
    """G of `rows`, from visits before the iteration `before`. If unknown, that of prompts with a similar rate."""
    smoothing = allocation.grad_norm.smoothing
    squares, is_known = smoothed_squares(rows, smoothing, before)
    if not is_known.all():
        rates, all_rates = (accept_rates(each, allocation, policy_version) for each in (rows, everyone))
        squares = np.where(is_known, squares, _squares_of_the_like(rates, rows, all_rates, everyone, smoothing))
    grad_norm: FloatArray = np.sqrt(squares)
    return grad_norm


def smoothed_squares(rows: Rows, smoothing: float, before: int | None) -> tuple[FloatArray, BoolArray]:
    """G², and whether it is known. The newest visit's mean square is averaged with those of earlier visits."""
    earlier, has_earlier = rows["earlier_square"], rows["earlier_visits"] > 0
    is_measured = rows["visit_norms"] > 0
    if before is not None:
        is_measured &= rows["visit"] < before
    newest = rows["visit_square_sum"] / np.maximum(rows["visit_norms"], 1)
    weight = np.where(has_earlier, smoothing, 1.0)
    squares = np.where(is_measured, earlier + weight * (newest - earlier), earlier)
    return squares, has_earlier | is_measured


def pair_worth(rows: Rows, allocation: AllocationSpec, policy_version: int) -> FloatArray:
    """Weight of compared pairs from older policy versions at `policy_version`, shape (m,)."""
    worth: FloatArray = discount_of(allocation) ** np.maximum(policy_version - rows["pairs_version"], 0)
    return worth


def _squares_of_the_like(
    rates: FloatArray, rows: Rows, all_rates: FloatArray, everyone: Rows, smoothing: float
) -> FloatArray:
    """Mean G² of the other prompts whose acceptance rate is in the same tenth, or of all others if those are few.

    Args:
        rates: p of the requested prompts, shape (m,). `rows` is their state.
        all_rates: p of all prompts ever seen. `everyone` is their state.
    """
    squares, known = smoothed_squares(everyone, smoothing, None)
    own_squares, own_known = smoothed_squares(rows, smoothing, None)
    tenths, all_tenths = tenth(rates), tenth(all_rates)
    sums = np.bincount(all_tenths[known], weights=squares[known], minlength=10)
    counts = np.bincount(all_tenths[known], minlength=10)
    own = np.where(own_known, own_squares, 0.0)
    like, num_like = sums[tenths] - own, counts[tenths] - own_known
    others, num_others = sums.sum() - own, counts.sum() - own_known
    usual = np.where(num_others > 0, others / np.maximum(num_others, 1), 1.0)
    mean: FloatArray = np.where(num_like >= _ENOUGH_ALIKE, like / np.maximum(num_like, 1), usual)
    return np.where(mean > 0, mean, 0.0)  # a difference of sums can be slightly below 0
