"""Adds stored responses to an iteration's mini-batches, and stores its accepted ones."""

import math
import statistics
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np

from gvm_api.cost import Prices
from gvm_api.iteration import Decision, Replayed
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, Rollout, SampledBatch, TrainingSample
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_trainer.extensions.replay.buffer import ReplayBuffer
from gvm_trainer.extensions.replay.size import replay_size
from gvm_trainer.losses.prefixes import computed_lengths, expected_shared
from gvm_trainer.method.estimator.advantages.base import RawReward
from gvm_trainer.method.estimator.weighting import Estimator, StoredResponse, training_samples
from gvm_trainer.method.extension import Extension
from gvm_trainer.method.prompt_work import PromptWork
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.work import Updates

_MOST_COMPARED = 1024
"""Number of stored prompts that are enough to tell how much they share."""


@dataclass(kw_only=True)
class Replay(Extension):
    """Replays responses to prompts that have no new accepted one."""

    spec: JobSpec
    estimator: Estimator
    prices: Prices
    training: PromptSet
    code_checksum: str
    """Identifies the user's code that judges responses. Stored ones are discarded if it changes."""

    _drawn: Sequence[StoredResponse] = field(default=(), init=False)
    _decisions: dict[str, Decision] = field(default_factory=dict, init=False)

    def __post_init__(self) -> None:
        algorithm = self.spec.algorithm
        self.buffer = ReplayBuffer(max_age=algorithm.replay.max_age, masks_truncated=algorithm.mask_truncated)
        self._has_default_size = algorithm.replay.responses_per_iteration is None
        self.parts = [self]

    def replayed(self, batch: SampledBatch, mini_batches: Sequence[Sequence[Group]]) -> Sequence[StoredResponse]:
        """See `Extension.replayed`. A repeated iteration draws the same responses."""
        size = self.spec.num_replayed(num_samples=len(batch.rollouts))
        if self._has_default_size:
            self._decisions["replay"] = self._worthwhile_size(batch, mini_batches, most=size)
            size = int(self._decisions["replay"].value or 0)
        self._drawn = self.buffer.draw(
            size,
            without={group.prompt.id for group in batch.groups if group.num_accepted},
            generator=np.random.default_rng((self.spec.algorithm.seed, batch.iteration - 1)),
        )
        return self._drawn

    async def after_updates(self, batch: SampledBatch, _updates: Updates, trained: Trained) -> Trained:
        """See `Extension.after_updates`."""
        self.buffer.add(batch.iteration, to_replay(batch.groups, self.estimator))
        ages = [batch.iteration - response.iteration for response in self._drawn]
        mean_age = statistics.fmean(ages) if ages else None
        replayed = Replayed(num_replayed=len(ages), replay_size=len(self.buffer), replay_age_mean=mean_age)
        return replace(trained, replayed=replayed, decisions={**trained.decisions, **self._decisions})

    def save(self, directory: Path) -> None:
        """See `Part.save`."""
        self.buffer.save(directory, reward=self.code_checksum)

    def load(self, directory: Path) -> None:
        """See `Part.load`."""
        self.buffer.load(directory, reward=self.code_checksum, may_begin=not self._has_default_size)
        self.buffer.discard_longer(self.spec.rollout.max_response_tokens)
        self.buffer.change_prompts(self.training.restore_images)

    def _worthwhile_size(self, batch: SampledBatch, mini_batches: Sequence[Sequence[Group]], *, most: int) -> Decision:
        if not len(self.buffer):
            return Decision(value=0, reason="no response is stored yet")
        samples = (training_samples(groups, self.estimator, focus=batch.plan.focus) for groups in mini_batches)
        return replay_size(
            batch.groups,
            most=min(most, self.buffer.num_prompts),
            stored_tokens=self._stored_tokens(
                per_update=max(most, sum(g.num_accepted > 0 for g in batch.groups)) / len(mini_batches)
            ),
            trained_tokens=sum(map(self._trained_tokens, samples)),
            prices=self.prices,
        )

    def _stored_tokens(self, *, per_update: float) -> float:
        stored, sharing = self.buffer.newest, self.prices.sharing
        if sharing is not None:
            stored = stored[:: math.ceil(len(stored) / _MOST_COMPARED)]
        prompts = [response.prompt.token_ids for response in stored]
        shared = 0 if sharing is None else expected_shared(prompts, num_drawn=per_update)
        prompt_tokens = PromptWork.of(list(map(len, prompts)), sharing, shared).trained()
        return float(np.mean(prompt_tokens + [len(response.rollout.token_ids) for response in stored]))

    def _trained_tokens(self, samples: Sequence[TrainingSample]) -> int:
        """An estimate that ignores micro-batches, so that the decision is the same for any number of ranks."""
        longest = 0 if self.prices.sharing is None else self.prices.sharing.longest_trained
        alone = (s for s in samples if len(s.prompt_token_ids) > longest)
        shared = computed_lengths([s for s in samples if len(s.prompt_token_ids) <= longest])
        return sum(shared) + sum(len(s.prompt_token_ids) + len(s.response_token_ids) for s in alone)


def to_replay(groups: Sequence[Group], estimator: Estimator) -> Sequence[Group]:
    """The groups with the rollouts that may be stored for replay if they are accepted.

    Replay trains on all its responses alike, so it would undo partial credit. Where advantages keep it, replay only
    gets those whose reward reaches the median of their source's accepted ones, which is all if rewards are equal.
    """
    if not isinstance(estimator.advantage, RawReward):
        return groups
    rewards: dict[str, list[float]] = defaultdict(list)
    for group in groups:
        rewards[group.prompt.source] += [r.reward for r in group.rollouts if r.is_accepted and r.reward is not None]
    medians = {source: statistics.median_high(accepted) for source, accepted in rewards.items() if accepted}

    def better_half(group: Group) -> tuple[Rollout, ...]:
        return tuple(r for r in group.rollouts if r.reward is not None and r.reward >= medians[group.prompt.source])

    return [replace(group, rollouts=better_half(group)) for group in groups if group.num_accepted]
