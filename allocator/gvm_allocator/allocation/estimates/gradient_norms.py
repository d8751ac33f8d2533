"""Estimates of gradient norms: a moving average of G² over a prompt's visits, or else that of similar prompts."""

import numpy as np

from gvm_allocator.allocation.arrays import BoolArray, FloatArray
from gvm_allocator.allocation.estimates.accept_rates import accept_rates
from gvm_allocator.allocation.estimates.rows import Rows
from gvm_api.spec import AllocationSpec

_ENOUGH_ALIKE = 4


def grad_norms(
    rows: Rows, all_rows: Rows, allocation: AllocationSpec, policy_version: int, *, before: int | None
) -> FloatArray:
    """G of `rows`, from visits before the iteration `before`. If unknown, that of prompts with a similar rate."""
    smoothing = allocation.grad_norm.smoothing
    squares, is_known = smoothed_squares(rows, smoothing, before)
    if not is_known.all():
        rates, all_rates = (accept_rates(subset, allocation, policy_version) for subset in (rows, all_rows))
        squares = np.where(is_known, squares, _squares_of_similar(rates, rows, all_rates, all_rows, smoothing))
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


def _squares_of_similar(
    rates: FloatArray, rows: Rows, all_rates: FloatArray, all_rows: Rows, smoothing: float
) -> FloatArray:
    """Mean G² of the other prompts whose acceptance rate is in the same tenth, or of all others if those are few.

    Args:
        rates: p of the requested prompts, shape (m,). `rows` is their state.
        all_rates: p of all prompts ever seen. `all_rows` is their state.
    """
    squares, all_known = smoothed_squares(all_rows, smoothing, None)
    row_squares, is_known = smoothed_squares(rows, smoothing, None)
    tenths, all_tenths = (np.minimum((each * 10).astype(np.int64), 9) for each in (rates, all_rates))
    sums = np.bincount(all_tenths[all_known], weights=squares[all_known], minlength=10)
    counts = np.bincount(all_tenths[all_known], minlength=10)
    excluded = np.where(is_known, row_squares, 0.0)
    similar, num_similar = sums[tenths] - excluded, counts[tenths] - is_known
    others, num_others = sums.sum() - excluded, counts.sum() - is_known
    usual = np.where(num_others > 0, others / np.maximum(num_others, 1), 1.0)
    mean: FloatArray = np.where(num_similar >= _ENOUGH_ALIKE, similar / np.maximum(num_similar, 1), usual)
    return np.where(mean > 0, mean, 0.0)  # a difference of sums can be slightly below 0
