"""Parity mode: sample sizes as RLHFlow/GVM computes them, to the sample.

Source read: RLHFlow/GVM, em/stage_2_calc_sample_size.py (calc_sample_ratio, float_to_int_preserve_sum) and
em/stage_2_calc_acceptRates_grads.py (p̂ = accepted/N', Ĝ = mean of L2 norms, 0 where nothing was accepted).
Its optional filters (filter_threshold, filter_insufficient) are off by default and not reproduced.
"""

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray


def reference_sizes(
    accept_rates: FloatArray, grad_norms: FloatArray, budget: int, *, alpha: float, beta: float
) -> IntArray:
    """Scores G/√(p + α/p^(β−1)), normalised, times the budget, rounded, then repaired until the sum fits.

    Rounding is np.round (halves to even). If the sum misses the budget by e, |e| prompts change by one: those with the
    largest residuals if samples are missing, otherwise those with the smallest. The reference leaves the order of equal
    residuals to numpy's unstable sort; here the earlier prompt comes first.

    p̂, Ĝ and the sizes have the shape (m,). A size is 0 where p̂ = 0 or Ĝ = 0.

    Raises:
        ValueError: all scores are 0, where the reference divides by zero.
    """
    scored = (accept_rates > 0) & (grad_norms > 0)
    if not scored.any():
        raise ValueError(
            f"none of {scored.size} prompts has an accepted sample, and parity reference drops such prompts; "
            "raise pilotSamples or set parity: none"
        )
    p = np.where(scored, accept_rates, 1.0)
    with np.errstate(divide="ignore"):
        regulariser = alpha / np.power(p, beta - 1.0) if alpha > 0 else np.zeros(p.size)
    scores = np.where(scored, grad_norms / np.sqrt(p + regulariser), 0.0)
    if not scores.any():
        raise ValueError(f"alpha {alpha:g} and beta {beta:g} leave no prompt any samples; lower beta")
    for _ in range(2):  # the reference normalises twice, which can change the last bit
        scores = scores / np.cumsum(scores)[-1]  # from left to right, like the reference
    exact = scores * budget
    sizes = np.round(exact).astype(np.int64)
    error = budget - int(sizes.sum())
    residuals = exact - sizes
    order = np.argsort(-residuals if error > 0 else residuals, kind="stable")
    sizes[order[: abs(error)]] += np.sign(error)
    return sizes
