"""The paper's allocation: more samples where the gradient is noisy and correct answers are still found."""

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray
from gvm_allocator.allocation.two_stage.base import PromptStatistics, TwoStageSettings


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
