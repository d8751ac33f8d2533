"""The formulas of two-stage plans: statistics per prompt in, variance coefficients v_i out.

The plan minimises Σ v_i / n_i, so n_i ∝ √v_i apart from rounding and limits.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final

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


def gvm_paper(statistics: PromptStatistics, settings: TwoStageSettings) -> FloatArray:
    """v = G² / (p + α/p^(β−1)), whose optimum is n ∝ G/√(p + α/p^(β−1)); 0 where p = 0. Shape (m,).

    Source: arXiv 2505.02391, the regularised budget of its section on GVM, as RLHFlow/GVM computes it
    (em/stage_2_calc_sample_size.py, calc_sample_ratio).
    """
    p, G = statistics.accept_rate, statistics.grad_norm
    with np.errstate(divide="ignore", invalid="ignore", over="ignore"):
        regulariser = settings.alpha / p ** (settings.beta - 1.0) if settings.alpha > 0 else 0.0
        v = G * G / (p + regulariser)
    return np.where(p > 0, v, 0.0)


def uniform(statistics: PromptStatistics, settings: TwoStageSettings) -> FloatArray:  # noqa: ARG001 (the interface)
    """v = 1, whose optimum is n = N/m. Shape (m,)."""
    return np.ones_like(statistics.accept_rate)


COEFFICIENTS: Final[Mapping[str, Coefficients]] = MappingProxyType({"gvm_paper": gvm_paper, "uniform": uniform})


def get_coefficients(policy: str) -> Coefficients:
    """The coefficients of a policy. Raises ValueError if it has none."""
    if policy not in COEFFICIENTS:
        names = ", ".join(sorted(COEFFICIENTS))
        raise ValueError(f"policy {policy!r} plans no sizes in two stages; use one of: {names}")
    return COEFFICIENTS[policy]


def _refuse(field: str, values: FloatArray, wrong: BoolArray, wanted: str) -> None:
    if wrong.any():
        at = int(wrong.argmax())
        raise ValueError(f"{field}[{at}] {values[at]} is not valid; give {wanted}")
