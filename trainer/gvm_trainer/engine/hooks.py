"""The interface through which the fitted baseline and extensions take part in the forward pass of an update."""

# ruff: noqa: ARG002 (the defaults ignore their arguments)

from collections.abc import Sequence
from typing import Any

from gvm_trainer.engine.gang import Tensors
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.terms import TokenScores


class ForwardHook:
    """Runs on every rank, around the policy's forward pass on each micro-batch."""

    models: Sequence[TokenLogprobs] = ()
    """Frozen models that the hook runs. They read the same micro-batches as the policy, and leave the GPU with it."""

    def before_forward(self, batch: TrainingBatch, /) -> dict[str, Any]:
        """Further arguments for `TokenLogprobs.forward`."""
        return {}

    def after_forward(self, batch: TrainingBatch, scores: TokenScores, /) -> Tensors:
        """Measurements with one row per sample, by their field of `UpdateStats`."""
        return {}
