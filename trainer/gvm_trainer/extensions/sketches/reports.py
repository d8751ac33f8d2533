"""Collects the sketches of an iteration's gradients, and reports their moments to the allocator."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

import numpy as np

from gvm_api import wire
from gvm_api.spec import JobSpec
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.datatypes.samples import Group, SampledBatch, TrainingKey, TrainingSample, Variances
from gvm_trainer.extensions.sketches.moments import moments
from gvm_trainer.extensions.sketches.signal import Agreement, agreement
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.work import Updates
from gvm_trainer.steps.extension import Extension

Sketches = dict[TrainingKey, np.ndarray]
"""Sketches [K] of the training samples' gradients by key."""


def sketches_by_key(samples: Sequence[TrainingSample], sketches: np.ndarray | None) -> Sketches:
    """The sketches of an update by the keys of its samples. Empty if there are none."""
    return {} if sketches is None else {sample.key: sketch for sample, sketch in zip(samples, sketches, strict=True)}


@dataclass(frozen=True, kw_only=True)
class GradientReporter(Extension):
    """Reports each iteration's gradients once."""

    spec: JobSpec
    allocator: AllocatorClient

    async def after_updates(self, batch: SampledBatch, updates: Updates, trained: Trained) -> Trained:
        """Report the gradients, and record their variance and their share of signal."""
        sketches: Sketches = {}
        agreed = Agreement()
        for samples, stats in updates:
            update_sketches = sketches_by_key(samples, stats.sketches)
            sketches |= update_sketches
            agreed += agreement(samples, update_sketches)
        realised = await self.report(
            batch.groups, sketches, iteration=batch.iteration, policy_version=batch.policy_version
        )
        signal = None if all(stats.is_skipped for _, stats in updates) else agreed.signal
        updated = trained.updated.model_copy(update={"gradient_signal": signal})
        return replace(trained, updated=updated, realised=realised)

    async def report(
        self, groups: Sequence[Group], sketches: Sketches, *, iteration: int, policy_version: int
    ) -> Variances | None:
        """Report how much gradients vary, and return the estimated error of the iteration's gradient if it is known.

        Args:
            groups: the iteration's prompts with all rollouts judged.
            sketches: sketches of new and stored responses by key; empty if there are none.
            iteration: the iteration in which the samples were drawn.
            policy_version: version of the policy that drew them.
        """
        usable = {key: sketch for key, sketch in sketches.items() if np.isfinite(sketch).all()}
        if not usable:
            return None
        gradients = [_prompt_gradients(group, usable) for group in groups if group.rollouts]
        # A stored response only gives the norm of its gradient, because the model has already been trained on it.
        gradients += [
            wire.PromptGradients(id=prompt_id, accepted=moments([sketch]))
            for (prompt_id, stage, _), sketch in usable.items()
            if stage == "replay"
        ]
        answer = await self.allocator.gradients(
            wire.GradientsRequest(
                iteration=iteration,
                key="gradients",
                policy_version=policy_version,
                family=self.spec.algorithm.family,
                fits_baseline=self.spec.algorithm.fits_baseline,
                sources=tuple(group.prompt.source for group in groups if group.prompt.source),
                prompt_ids=tuple(group.prompt.id for group in groups),
                num_judged=tuple(group.num_judged for group in groups),
                num_accepted=tuple(group.num_accepted for group in groups),
                predicted_rates=tuple(g.predicted_rate for g in groups if g.predicted_rate is not None),
                gradients=tuple(g for g in gradients if g.accepted.num_responses or g.rejected.num_responses),
            )
        )
        if answer is None or answer.realised_variance is None or answer.realised_variance_uniform is None:
            return None
        return Variances(plan=answer.realised_variance, uniform=answer.realised_variance_uniform)


def _prompt_gradients(group: Group, sketches: Sketches) -> wire.PromptGradients:
    accepted, rejected = (
        moments(
            [
                sketches[rollout.key]
                for rollout in group.rollouts
                if rollout.is_judged and rollout.is_accepted == is_accepted and rollout.key in sketches
            ]
        )
        for is_accepted in (True, False)
    )
    return wire.PromptGradients(id=group.prompt.id, accepted=accepted, rejected=rejected)
