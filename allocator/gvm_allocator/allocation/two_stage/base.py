"""The interface of a two-stage formula: statistics per prompt in, variance coefficients v_i out.

The plan minimises Σ v_i / n_i, so n_i ∝ √v_i apart from rounding and limits.
"""

from collections.abc import Callable
from dataclasses import dataclass

import numpy as np

from gvm_allocator.allocation.arrays import BoolArray, FloatArray


@dataclass(frozen=True, kw_only=True, slots=True)
class TwoStageSettings:
    """The constants of the formulas."""

    alpha: float = 1e-3
    """α of the regulariser in arXiv 2505.02391, at least 0. Larger values spend less on hopeless prompts."""

    beta: float = 2.0
    """β of the same regulariser, at least 1. Larger values cut hopeless prompts off more sharply."""

    def __post_init__(self) -> None:
        if not (np.isfinite(self.alpha) and self.alpha >= 0):
            raise ValueError(f"alpha {self.alpha} is not valid; give a finite number of at least 0")
        if not (np.isfinite(self.beta) and self.beta >= 1):
            raise ValueError(f"beta {self.beta} is not valid; give a finite number of at least 1")


@dataclass(frozen=True, kw_only=True, slots=True)
class PromptStatistics:
    """Statistics of m prompts, in their order.

    Example:
        PromptStatistics(accept_rate=np.array([0.5, 0.125]), grad_norm=np.array([2.0, 3.0]))

    Raises:
        ValueError: a rate outside [0, 1], a norm that is negative or not finite, or shapes that differ.
    """

    accept_rate: FloatArray
    """p_i in [0, 1], shape (m,)."""

    grad_norm: FloatArray
    """G_i = √E‖∇ log π‖² over accepted samples, at least 0, shape (m,)."""

    def __post_init__(self) -> None:
        p, G = self.accept_rate, self.grad_norm
        if p.ndim != 1 or p.shape != G.shape:
            raise ValueError(f"accept_rate has shape {p.shape}, grad_norm {G.shape}; give two vectors of one length")
        _refuse("accept_rate", p, ~((p >= 0) & (p <= 1)), "a number between 0 and 1")
        _refuse("grad_norm", G, ~((G >= 0) & np.isfinite(G)), "a finite number of at least 0")


Coefficients = Callable[[PromptStatistics, TwoStageSettings], FloatArray]
"""Maps statistics of m prompts to variance coefficients v_i ≥ 0, shape (m,). Only their ratios matter."""


def _refuse(field: str, values: FloatArray, wrong: BoolArray, wanted: str) -> None:
    if wrong.any():
        at = int(wrong.argmax())
        raise ValueError(f"{field}[{at}] {values[at]} is not valid; give {wanted}")
