"""The interface through which the fitted baseline and extensions take part in an iteration's updates.

`factory` chooses the implementations. One that needs the forward pass also brings a `ForwardHook`.
"""

# ruff: noqa: ARG002 (the defaults ignore their arguments)

from collections.abc import Sequence

from gvm_tasks.datatypes.samples import Group, SampledBatch, TrainingSample
from gvm_trainer.checkpoints.parts import Part
from gvm_trainer.method.estimator.weighting import StoredResponse
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.work import Updates


class Extension:
    """A method on rank 0. Its hooks are called in the order below, and by default they change nothing."""

    parts: Sequence[Part] = ()
    """Its state, which every checkpoint has."""

    async def start(self) -> None:
        """Check what the method needs, once the servers and the allocator are ready."""

    def prepare(self, batch: SampledBatch, /) -> None:
        """Read an iteration's rollouts, before they get advantages."""

    def replayed(self, batch: SampledBatch, mini_batches: Sequence[Sequence[Group]], /) -> Sequence[StoredResponse]:
        """Responses of earlier iterations to train on too. `mini_batches` has the prompts of each update."""
        return ()

    async def before_update(self, samples: Sequence[TrainingSample]) -> Sequence[TrainingSample]:
        """Add what the loss needs to the samples of the next optimiser step."""
        return samples

    async def after_updates(self, batch: SampledBatch, updates: Updates, trained: Trained, /) -> Trained:
        """Learn from an iteration's updates, and add to its metrics."""
        return trained
