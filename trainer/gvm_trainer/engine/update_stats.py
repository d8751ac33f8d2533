"""What the leader and the engine tell each other about an optimiser step: whether to take it, and its statistics."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

import numpy as np

from gvm_tasks.datatypes.samples import Logprobs


@dataclass(frozen=True, kw_only=True, slots=True)
class UpdateGate:
    """What the engine asks during an update, on its own thread."""

    should_stop: Callable[[], bool] = lambda: False
    """Asked between micro-batches. The engine keeps the gradients so far, so it can be saved but not trained again."""
    allows_step: Callable[[Sequence[Logprobs]], bool] = lambda _: True
    """Gets the policy's log-probabilities of all samples. If it refuses, the step is skipped and leaves no trace."""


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
