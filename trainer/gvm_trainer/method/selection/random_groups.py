"""Adds to an iteration's record what random groups would have shown, if its prompts were chosen with known chances."""

from dataclasses import replace

from gvm_tasks.datatypes.samples import SampledBatch
from gvm_trainer.method.extension import Extension
from gvm_trainer.method.selection.uniform_estimates import ChosenGroup, UniformEstimates
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.work import Updates, prompts_with_gradient


class RandomGroupsEstimate(Extension):
    """Changes nothing about training. With `needs_advantage`, a sample with the advantage 0 gives no gradient."""

    def __init__(self, *, needs_advantage: bool) -> None:
        self._estimates, self._needs_advantage = UniformEstimates(), needs_advantage
        self.parts = [self._estimates]

    async def after_updates(self, batch: SampledBatch, updates: Updates, trained: Trained) -> Trained:
        """See `Extension.after_updates`."""
        chances = [group.chance for group in batch.groups if group.chance is not None]
        with_gradient = prompts_with_gradient(updates, needs_advantage=self._needs_advantage)
        chosen = [
            ChosenGroup(position, len(group.rollouts), group.rewards, group.prompt.id in with_gradient, group.is_useful)
            for position, group in enumerate(batch.groups)
            if group.rollouts
        ]
        if not chances or not chosen:  # rollouts from a checkpoint may have no chances
            return trained
        figures = self._estimates.estimate(chances, [group.accept_rate for group in batch.groups], chosen)
        return replace(trained, random_groups=figures)
