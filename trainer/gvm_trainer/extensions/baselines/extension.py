"""Fits the job's baseline after each iteration. The estimator subtracts it in the next one."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from gvm_trainer.engine.gang import Tensors
from gvm_trainer.engine.hooks import ForwardHook
from gvm_trainer.extension import Extension, MiniBatch
from gvm_trainer.extensions.baselines.base import Baseline
from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.control_variate import NUM_LIKELY, examples
from gvm_trainer.losses.terms import TokenScores
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.work import Updates
from gvm_trainer.samples import SampledBatch


@dataclass(frozen=True)
class BaselineFitting(Extension):
    """Keeps a baseline up to date, and warns if it diverges."""

    baseline: Baseline[Any]
    warn: Callable[[str], None]

    def prepare(self, batch: SampledBatch) -> None:
        """See `Baseline.prepare`."""
        self.baseline.prepare(batch.groups)

    def weigh(self, batch: SampledBatch, mini_batches: list[MiniBatch]) -> list[MiniBatch]:
        """Let a group stand for `width` prompts with a sample each.

        If it counted as one, the gradient would shrink with the width, and Adam, which remembers earlier gradients,
        would take smaller steps.
        """
        return [mini_batch.scaled(batch.plan.width) for mini_batch in mini_batches]

    async def after_updates(self, batch: SampledBatch, updates: Updates, trained: Trained) -> Trained:
        """Record the baseline that was used, and fit the next one."""
        decisions = {**trained.decisions, "baseline": self.baseline.decision}
        if warning := self.baseline.learn(batch.groups, [(samples, stats.for_baseline) for samples, stats in updates]):
            self.warn(warning)
        return replace(trained, decisions=decisions)

    def save(self, directory: Path) -> None:
        """See `Part.save`."""
        self.baseline.save(directory)

    def load(self, directory: Path) -> None:
        """See `Part.load`."""
        self.baseline.load(directory)


class LikelyTokens(ForwardHook):
    """Scores the most likely tokens for `algorithm.baseline: token`, and picks the examples that it is fitted on."""

    def before_forward(self, _batch: TrainingBatch) -> dict[str, Any]:
        """See `ForwardHook.before_forward`."""
        return {"num_likely": NUM_LIKELY}

    def after_forward(self, batch: TrainingBatch, scores: TokenScores) -> Tensors:
        """See `ForwardHook.after_forward`."""
        return {"for_baseline": examples(scores, batch.scored_lengths)}
