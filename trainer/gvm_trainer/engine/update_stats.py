"""What an optimiser step reports."""

import math
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np


@dataclass(frozen=True, kw_only=True, slots=True)
class UpdateStats:
    """Statistics of one optimiser step over all ranks. If loss or gradient are not finite, the step is skipped."""

    loss: float
    grad_norm: float
    learning_rate: float
    num_samples: int
    means: dict[str, float]
    """means over response tokens by name, see `LossStats`"""
    for_baseline: np.ndarray | None = None
    """[num_samples] squared norms of the sketched score gradients before the step; None with `baseline: group`"""
    masked: np.ndarray | None = None
    """[num_samples] which samples `algorithm.maskMismatchAbove` left out; None if it is unset"""
    num_computed: Sequence[int] | None = None
    """[num_samples] see `Shard.num_computed`; None is all of their tokens"""

    @property
    def is_skipped(self) -> bool:
        """Whether the step was skipped."""
        return not (math.isfinite(self.loss) and math.isfinite(self.grad_norm))
