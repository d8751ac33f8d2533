"""Training in one iteration: weighs its rollouts, and takes one optimiser step on each mini-batch."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from gvm_api.errors import InvalidInputError
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, Logprobs, SampledBatch, TrainingKey, TrainingSample
from gvm_trainer.engine.collective import Collective
from gvm_trainer.engine.scoring import score_rollouts
from gvm_trainer.engine.update_stats import UpdateGate, UpdateStats
from gvm_trainer.method.estimator.scale import trl_scale
from gvm_trainer.method.estimator.weighting import Estimator, training_samples
from gvm_trainer.method.extension import Extension
from gvm_trainer.process import stopping
from gvm_trainer.process.stopping import interruptible
from gvm_trainer.records.iteration_metrics import Trained, update_metrics
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.records.work import Updates, num_with_gradient, training_work
from gvm_trainer.weight_sync.parity import ParityCheck
from gvm_trainer.weight_sync.probes import Sampled, sampled_in

_IN_A_ROW = 3


class UpdateWatch:
    """Detects a run that has stopped training, because updates with a NaN or infinite loss or gradient are skipped.

    One skipped update can be caused by a single sample; three in a row mean that training has stopped."""

    def __init__(self, *, has_own_loss: bool = False) -> None:
        self._other_fix = "correct algorithm.loss, or " if has_own_loss else ""
        self._num_skipped = 0
        """Number of skipped updates in a row."""

    def fault(self, iteration: int, updates: Sequence[UpdateStats]) -> str | None:
        """What is wrong after an iteration, and how to fix it. None if training can continue."""
        for update in updates:
            self._num_skipped = self._num_skipped + 1 if update.is_skipped else 0
            if self._num_skipped == _IN_A_ROW:
                return (
                    f"spec.learner: {_IN_A_ROW} updates in a row had a loss or gradient that is NaN or infinite "
                    f"(iteration {iteration}: loss {update.loss:g}, gradient norm {update.grad_norm:g}) and were "
                    f"skipped, so training has stopped: {self._other_fix}start a new run with a lower "
                    "learner.learningRate, or with model.dtype float32"
                )
        return None


def skipped_message(iteration: int, updates: Sequence[UpdateStats]) -> str:
    """A warning about an iteration's skipped updates, or an empty string."""
    num_skipped = sum(update.is_skipped for update in updates)
    if not num_skipped:
        return ""
    return (
        f"iteration {iteration}: {num_skipped} of {len(updates)} updates were skipped because their loss or gradient "
        "was NaN or infinite"
    )


@dataclass(eq=False)
class Updater:
    """Trains on an iteration's rollouts."""

    spec: JobSpec
    estimator: Estimator
    extensions: Sequence[Extension]
    collective: Collective
    reporter: Reporter
    parity: ParityCheck
    loss_unit: float = 1.0
    """See `RunPins.loss_unit`."""

    def __post_init__(self) -> None:
        self._watch = UpdateWatch(has_own_loss="loss" in self.spec.algorithm.own_functions)

    async def run(self, batch: SampledBatch, *, may_stop: bool = False) -> Trained:
        """Weigh, train, and return the metrics.

        Raises:
            WeightSyncError: the rollouts are from another model. No step has been taken.
            StoppedError: with `may_stop`, the process was asked to stop before the first step.
        """
        for extension in self.extensions:
            extension.prepare(batch)
        batch = replace(batch, groups=await self._with_old_logprobs(batch.groups))
        with self.reporter.timed("train"):
            updates = await self._train(batch, self._weigh(batch), may_stop)
            trained = self._metrics(batch, updates)
            for extension in self.extensions:
                trained = await extension.after_updates(batch, updates, trained)
        return trained

    async def update(self, samples: Sequence[TrainingSample], position: int) -> UpdateStats:
        """One optimiser step, see `Engine.update`."""
        return await self.collective.call(self.collective.engine.update, await self._prepared(samples), position)

    async def _prepared(self, samples: Sequence[TrainingSample]) -> Sequence[TrainingSample]:
        for extension in self.extensions:
            samples = await extension.before_update(samples)
        return samples

    async def _first_update(
        self, samples: Sequence[TrainingSample], position: int, on_policy: Mapping[TrainingKey, Sampled], may_stop: bool
    ) -> UpdateStats:
        """An update whose forward pass is also the parity check. A suspicion is settled before the step."""
        samples = await self._prepared(samples)
        suspects: list[list[Sampled]] = []

        def agrees_with_servers(logprobs: Sequence[Logprobs]) -> bool:
            if not all(np.isfinite(row).all() for row in logprobs):
                return False  # the learner's own fault, which `UpdateWatch` reports
            scores = {on_policy[s.key]: row for s, row in zip(samples, logprobs, strict=True) if s.key in on_policy}
            suspects.extend(self.parity.suspects(list(scores), list(scores.values())))
            return not suspects

        async def update(gate: UpdateGate) -> UpdateStats:
            return await self.collective.call(self.collective.engine.update, samples, position, gate)

        gate = UpdateGate(should_stop=lambda: may_stop and stopping.is_requested())
        stats = await update(replace(gate, allows_step=agrees_with_servers))
        for suspect in suspects:
            await interruptible(self.parity.judge(suspect, on_policy.values()), when=lambda: may_stop)
        return await update(gate) if suspects else stats

    async def _with_old_logprobs(self, groups: list[Group]) -> list[Group]:
        """Compute the learner's log-probabilities before the first update, if they are needed and not known yet."""
        estimator = self.estimator
        if estimator.old_logprobs == "rollout":
            return groups
        needed = {sample.key for sample in training_samples(groups, estimator)}
        unscored = [r for group in groups for r in group.rollouts if r.key in needed and r.score is None]
        if not unscored:
            return groups
        with self.reporter.timed("score"):
            groups, _ = await score_rollouts(self.collective, groups, unscored)
        return groups

    def _weigh(self, batch: SampledBatch) -> list[list[TrainingSample]]:
        """Divide the prompts and the replayed responses among the updates, and return the samples of each."""
        estimator, group_size = self.estimator, batch.plan.width
        num_updates = self.spec.algorithm.updates_per_iteration
        mini_batches = _split(batch.groups, num_updates)
        replayed = [stored for extension in self.extensions for stored in extension.replayed(batch, mini_batches)]
        scale = 1.0
        if self.spec.allocation.selects:
            scale = trl_scale(batch.groups, replayed, estimator, group_size=group_size) / self.loss_unit
        return [
            training_samples(
                groups, estimator, focus=batch.plan.focus, group_size=group_size, replayed=stored, scale=scale
            )
            for groups, stored in zip(mini_batches, _split(replayed, num_updates), strict=True)
        ]

    async def _train(self, batch: SampledBatch, mini_batches: list[list[TrainingSample]], may_stop: bool) -> Updates:
        """One optimiser step for each mini-batch that has something to train on."""
        on_policy = {} if batch.staleness else sampled_in(batch.groups)
        first = next((samples for samples in mini_batches if samples), [])
        # A wrong server's samples may all be rejected, so that no update would ever compare them.
        compared = {on_policy[sample.key].origin for sample in first if sample.key in on_policy}
        if others := [sample for sample in on_policy.values() if sample.origin not in compared]:
            await interruptible(self.parity.spot_check(others), when=lambda: may_stop)
        iteration = batch.iteration
        updates: list[tuple[Sequence[TrainingSample], UpdateStats]] = []
        for number, samples in enumerate(mini_batches):
            position = (iteration - 1) * len(mini_batches) + number
            if samples and not updates:
                updates.append((samples, await self._first_update(samples, position, on_policy, may_stop)))
            elif samples:
                updates.append((samples, await self.update(samples, position)))
            self.reporter.fraction("train", (number + 1) / len(mini_batches))
        steps = [stats for _, stats in updates]
        if message := skipped_message(iteration, steps):
            self.reporter.warn(message)
        if fault := self._watch.fault(iteration, steps):
            raise InvalidInputError("", fault)
        return updates

    def _metrics(self, batch: SampledBatch, updates: Updates) -> Trained:
        return Trained(
            step=self.collective.engine.num_updates,
            updated=update_metrics([stats for _, stats in updates]),
            updates=updates,
            num_with_gradient=num_with_gradient(updates),
            token_age_mean=self._token_age(batch, updates),
            work=training_work(batch.groups, updates, measures_grad_norms=self.spec.allocation.has_two_stages),
        )

    def _token_age(self, batch: SampledBatch, updates: Updates) -> float | None:
        """See `IterationRecord.token_age_mean`."""
        rollouts, per_version = {r.key: r for r in batch.rollouts}, self.spec.algorithm.updates_per_iteration
        num_tokens = ages = 0
        for number, (samples, _) in enumerate(updates):
            for rollout in (rollouts[s.key] for s in samples if s.key in rollouts and not s.is_replayed):
                versions = (batch.iteration - 1 - rollout.policy_version) * rollout.num_generated
                ages += (versions - rollout.later_versions) * per_version + number * rollout.num_generated
                num_tokens += rollout.num_generated
        return ages / num_tokens if num_tokens else None


def _split[T](items: Sequence[T], num_parts: int) -> list[list[T]]:
    return [[items[at] for at in part] for part in np.array_split(np.arange(len(items)), num_parts)]
