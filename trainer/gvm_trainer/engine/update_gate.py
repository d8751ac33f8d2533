"""Lets the leader call off an update while the weights are still unchanged."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from gvm_tasks.datatypes.samples import Logprobs


@dataclass(frozen=True, kw_only=True, slots=True)
class UpdateGate:
    """What the engine asks during an update, on its own thread."""

    should_stop: Callable[[], bool] = lambda: False
    """Asked between micro-batches. The engine keeps the gradients so far, so it can be saved but not trained again."""
    allows_step: Callable[[Sequence[Logprobs]], bool] = lambda _: True
    """Gets the policy's log-probabilities of all samples. If it refuses, the step is skipped and leaves no trace."""
