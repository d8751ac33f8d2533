"""Fits the job's baseline after each iteration. The estimator subtracts it in the next one."""

from dataclasses import replace
from typing import Any

import numpy as np

from gvm_tasks.datatypes.samples import SampledBatch
from gvm_trainer.engine.gang import Tensors
from gvm_trainer.engine.hooks import ForwardHook
from gvm_trainer.engine.sketches import HeadSketch, SketchSum
from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.terms import TokenScores
from gvm_trainer.method.baselines.baseline import Baseline
from gvm_trainer.method.extension import Extension
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.work import Updates


class BaselineFitting(Extension):
    """Keeps a baseline up to date."""

    def __init__(self, baseline: Baseline) -> None:
        self.baseline, self.parts = baseline, [baseline]

    def prepare(self, batch: SampledBatch) -> None:
        """See `Baseline.prepare`."""
        self.baseline.prepare(batch.groups)

    async def after_updates(self, batch: SampledBatch, updates: Updates, trained: Trained) -> Trained:
        """Record the baseline that was used, and fit the next one."""
        decisions = {**trained.decisions, "baseline": self.baseline.decision}
        self.baseline.learn(batch.groups, [(samples, stats.for_baseline) for samples, stats in updates])
        # Thinning prefers surprising responses, so the updates would overstate the entropy.
        updated = trained.updated.model_copy(update={"entropy": _entropy(batch)}) if updates else trained.updated
        return replace(trained, decisions=decisions, updated=updated)


def _entropy(batch: SampledBatch) -> float | None:
    """The mean of −log π over all sampled tokens that were not forced."""
    logprobs = np.concatenate([rollout.logprobs[rollout.is_trained] for rollout in batch.rollouts])
    finite = logprobs[np.isfinite(logprobs)]
    return abs(float(finite.mean(dtype=np.float64))) if finite.size else None


class SquaredNorms(ForwardHook):
    """Measures what the baseline is fitted on: the squared norm of each sample's sketched gradient."""

    def __init__(self, maps: HeadSketch) -> None:
        self._maps = maps

    def before_forward(self, batch: TrainingBatch) -> dict[str, Any]:
        """See `ForwardHook.before_forward`."""
        self._sum = SketchSum(self._maps, num_samples=len(batch.lengths))
        return {"sketch": self._sum}

    def after_forward(self, _batch: TrainingBatch, _scores: TokenScores) -> Tensors:
        """See `ForwardHook.after_forward`."""
        sketches = self._sum.sketches()
        del self._sum  # it would stay on the GPU between updates
        return {"for_baseline": sketches.square().sum(dim=1)}
