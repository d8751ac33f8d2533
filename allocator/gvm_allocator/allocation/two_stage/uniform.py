"""The same number of samples for every prompt, as in RAFT and GRPO."""

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray
from gvm_allocator.allocation.two_stage.base import PromptStatistics, TwoStageSettings


def uniform(statistics: PromptStatistics, settings: TwoStageSettings) -> FloatArray:  # noqa: ARG001 (the interface)
    """v = 1, whose optimum is n = N/m. Shape (m,)."""
    return np.ones_like(statistics.accept_rate)
