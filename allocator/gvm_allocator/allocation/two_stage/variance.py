"""The variance of the gradient that a plan's sample sizes lead to."""

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray


def predicted_variance(accept_rates: FloatArray, grad_norms: FloatArray, sizes: IntArray) -> float:
    """(1/m²) Σ G_i² / (n_i p_i): the variance of the RAFT gradient (arXiv 2505.02391), whatever the policy.

    Prompts with p = 0 or G = 0 have no gradient and add nothing. Any other prompt without a sample makes the variance
    infinite. Arguments have shape (m,).

    Example:
        p = [0.5, 0.5], G = [1, 2], n = [2, 4]: (1/(2·0.5) + 4/(4·0.5)) / 2² = 0.75
    """
    has_gradient = (accept_rates > 0) & (grad_norms > 0)
    p, G, n = accept_rates[has_gradient], grad_norms[has_gradient], sizes[has_gradient]
    with np.errstate(divide="ignore"):
        return float((G * G / (n * p)).sum() / sizes.size**2)
