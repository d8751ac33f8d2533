"""Training in one iteration: updates on new samples and on stored responses.

Divides an iteration's prompts among the updates. Draws no samples.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

import numpy as np

from gvm_api.spec import JobSpec
from gvm_trainer.allocation import AllocatorClient
from gvm_trainer.engine.collective import Collective
from gvm_trainer.engine.engine import UpdateStats
from gvm_trainer.engine.scoring import scored
from gvm_trainer.engine.update_watch import UpdateWatch, skipped_message
from gvm_trainer.estimator.choice import estimator_of
from gvm_trainer.estimator.gradient_signal import Agreement, agreement
from gvm_trainer.estimator.replay import ReplayBuffer, StoredResponse, with_replay
from gvm_trainer.estimator.variance import Variances
from gvm_trainer.estimator.weighting import trained_on, training_samples, unfiltered
from gvm_trainer.gathered import Gathered
from gvm_trainer.gradient_book import GradientBook, Sketches, keyed
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.records.stopwatch import Stopwatch
from gvm_trainer.samples import Group
from gvm_trainer.termination import InvalidInputError


@dataclass(frozen=True, kw_only=True, slots=True)
class Trained:
    """The result of training on an iteration's samples."""

    updates: list[UpdateStats]
    num_sampled: int
    """Prompts with at least one sample."""
    num_without: int
    """Number of these prompts that had no gradient."""
    replayed: list[StoredResponse]
    realised: Variances | None
    """Variance of the gradient, as far as the sketches show it."""
    agreement: Agreement
    """How much the new samples of different prompts agree on a direction."""


@dataclass(kw_only=True, slots=True)
class MStep:
    """Trains on an iteration's samples."""

    spec: JobSpec
    collective: Collective
    allocator: AllocatorClient
    reporter: Reporter
    replay: ReplayBuffer = field(init=False)
    """Part of every checkpoint."""
    gradients: GradientBook = field(init=False)
    update_watch: UpdateWatch = field(default_factory=UpdateWatch)

    def __post_init__(self) -> None:
        algorithm = self.spec.algorithm
        self.replay = ReplayBuffer(max_age=algorithm.replay.max_age, masks_truncated=algorithm.mask_truncated)
        self.gradients = GradientBook(spec=self.spec, allocator=self.allocator)

    async def run(self, gathered: Gathered, *, seconds: Stopwatch) -> Trained:
        """Train, report the gradients to the allocator, and store responses for replay."""
        with seconds.of("score"):
            groups = await self._with_old_logprobs(gathered.groups)
        with seconds.of("train"):
            trained = await self._train(gathered, groups)
        if self.spec.replays:
            self.replay.add(gathered.iteration, groups)
        return trained

    async def _with_old_logprobs(self, groups: list[Group]) -> list[Group]:
        """Compute the learner's log-probabilities before the first update, if they are needed and not known yet."""
        unscored = [s for s in trained_on(groups, self.spec.algorithm.name) if s.score is None]
        if self.spec.algorithm.old_logprobs == "rollout" or not unscored:
            return groups
        self.reporter.stage("score")
        groups, _ = await scored(self.collective, groups, unscored)
        return groups

    async def _train(self, gathered: Gathered, groups: Sequence[Group]) -> Trained:
        self.reporter.stage("train")
        spec, updates, num_with = self.spec, [], 0
        sketches: Sketches = {}
        agreed = Agreement()
        replayed = self._replayed(gathered.iteration, groups)
        shares = zip(
            np.array_split(np.arange(len(groups)), spec.algorithm.updates_per_iteration),
            np.array_split(np.arange(len(replayed)), spec.algorithm.updates_per_iteration),
            strict=True,
        )
        for number, (share, stored) in enumerate(shares):
            averaged = unfiltered([groups[i] for i in share], spec.algorithm.name)
            samples = training_samples(averaged, estimator_of(spec))
            num_with += len({s.key[0] for s in samples})
            samples = with_replay(
                samples,
                [replayed[i] for i in stored],
                num_prompts=len(averaged),
                response_length=spec.rollout.max_response_tokens,
                weighting=spec.algorithm.weights,
            )
            if samples:
                position = (gathered.iteration - 1) * spec.algorithm.updates_per_iteration + number
                updates.append(await self.collective.call(self.collective.engine.update, samples, position))
                of_update = keyed(samples, updates[-1].sketches)
                sketches |= of_update
                agreed += agreement(samples, of_update)
            self.reporter.fraction("train", (number + 1) / spec.algorithm.updates_per_iteration)
        self._check(gathered.iteration, updates)
        num_sampled = sum(bool(group.samples) for group in groups)
        return Trained(
            updates=updates,
            num_sampled=num_sampled,
            num_without=num_sampled - num_with,
            replayed=replayed,
            realised=await self.gradients.report(
                groups,
                replayed,
                sketches,
                iteration=gathered.iteration,
                policy_version=gathered.policy_version,
            ),
            agreement=agreed,
        )

    def _replayed(self, iteration: int, groups: Sequence[Group]) -> list[StoredResponse]:
        """Stored responses to prompts without a new accepted one. Repeating the iteration gives the same ones."""
        return self.replay.draw(
            self.spec.num_replayed(num_samples=sum(len(group.samples) for group in groups)),
            without={group.prompt.id for group in groups if group.num_accepted},
            generator=np.random.default_rng((self.spec.algorithm.seed, iteration - 1)),
        )

    def _check(self, iteration: int, updates: Sequence[UpdateStats]) -> None:
        if message := skipped_message(iteration, updates):
            self.reporter.warn(message)
        if fault := self.update_watch.fault(iteration, updates):
            raise InvalidInputError(fault)
