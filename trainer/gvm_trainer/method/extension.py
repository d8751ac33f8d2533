"""The interface through which the fitted baseline and extensions take part in an iteration's updates.

The implementations are in `extensions`, and `factory` chooses them. A method that also changes how prompts are sampled
brings a `Schedule`, and one that needs the forward pass brings a `ForwardHook`.
"""

# ruff: noqa: ARG002 (the defaults ignore their arguments)

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from gvm_tasks.datatypes.samples import SampledBatch, TrainingSample
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.work import Updates


@dataclass(frozen=True, slots=True)
class MiniBatch:
    """The samples of one optimiser step, and the number of prompts that their weights average over."""

    samples: Sequence[TrainingSample]
    num_prompts: int

    def scaled(self, factor: float) -> "MiniBatch":
        """The mini-batch with every weight multiplied by a factor."""
        return replace(self, samples=[replace(sample, weight=factor * sample.weight) for sample in self.samples])


class Extension:
    """A method on rank 0. Its hooks are called in the order below, and by default they change nothing."""

    async def start(self) -> None:
        """Check what the method needs, once the servers and the allocator are ready."""

    def prepare(self, batch: SampledBatch, /) -> None:
        """Read an iteration's rollouts, before they get advantages."""

    def weigh(self, batch: SampledBatch, mini_batches: list[MiniBatch], /) -> list[MiniBatch]:
        """Change the weights of an iteration's samples, or add samples."""
        return mini_batches

    async def before_update(self, samples: Sequence[TrainingSample]) -> Sequence[TrainingSample]:
        """Add what the loss needs to the samples of the next optimiser step."""
        return samples

    async def after_updates(self, batch: SampledBatch, updates: Updates, trained: Trained, /) -> Trained:
        """Learn from an iteration's updates, and add to its metrics."""
        return trained

    def save(self, directory: Path) -> None:
        """See `Part.save`."""

    def load(self, directory: Path) -> None:
        """See `Part.load`."""
