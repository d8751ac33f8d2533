"""Ideas and ablations that no field of a job offers. Each changes the product's code in this process."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from functools import wraps
from typing import Any
from unittest import mock

import numpy as np

from gvm_api.iteration import Decision
from gvm_tasks.datatypes.samples import Group, SampledBatch, TokenSequence, TrainingSample
from gvm_trainer.engine.engine import Engine
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.method.baselines.baseline import Baseline
from gvm_trainer.method.baselines.weighted import WeightedFit
from gvm_trainer.method.schedules.two_stage.schedule import TwoStage
from gvm_trainer.method.selection import focus
from gvm_trainer.records.work import training_work
from gvm_trainer.run_state import RunState
from gvm_trainer.steps import update


def patch(owner: object, name: str, replacement: object) -> None:
    """Replace a name for good. Raises AttributeError if the product no longer has it."""
    mock.patch.object(owner, name, replacement).start()


def full_focus() -> None:
    """gvm_auto has the focus that long responses would give it."""
    patch(focus, "choose_focus", lambda *_, **__: Decision(value=1.0))


def oldest_weights() -> None:
    """A sync waits for all open iterations, so every token is as old as maxStaleness allows, whatever the timing."""
    sync = TrainingLoop.sync

    async def sync_after_sampling(loop: TrainingLoop, state: RunState, *arguments: Any, **options: Any) -> Any:
        await asyncio.gather(*state.open.drawing)
        return await sync(loop, state, *arguments, **options)

    patch(TrainingLoop, "sync", sync_after_sampling)


def equal_noise() -> None:
    """The fitted baseline is the expected reward, so that rejected responses count as much as accepted ones."""
    patch(WeightedFit, "baseline", lambda _, rate: rate)


def batch_mean() -> None:
    """As in REINFORCE++ with one sample: rewards are standardised over the batch, and every response is trained on."""
    prepare, rewards = Baseline.prepare, list[float]()

    def note_rewards(baseline: Baseline, groups: Sequence[Group]) -> None:
        rewards[:] = [reward for group in groups for reward in group.rewards]
        prepare(baseline, groups)

    def standardised(_: Baseline, sample: TrainingSample) -> TrainingSample:
        return replace(sample, advantages=(sample.advantages - np.mean(rewards)) / (np.std(rewards) + 1e-6))

    patch(Baseline, "prepare", note_rewards)
    patch(Baseline, "subtract_from", standardised)
    patch(Baseline, "_thinned", lambda _, responses, *__: responses)


def pilot_norms_only() -> None:
    """gvm_paper measures, and pays for, only the gradient norms that its plan needs: of distinct pilot responses."""
    score = Engine.score

    def score_distinct(engine: Engine, sequences: Sequence[TokenSequence], *arguments: Any) -> Any:
        keys = [(*sequence.prompt_token_ids, None, *sequence.response_token_ids) for sequence in sequences]
        distinct = dict(zip(keys, sequences, strict=True))
        scores, sums = score(engine, list(distinct.values()), *arguments)
        by_key = dict(zip(distinct, scores, strict=True))
        return [by_key[k]._replace(num_computed=0) if k in keys[:at] else by_key[k] for at, k in enumerate(keys)], sums

    async def unmeasured(_: TwoStage, batch: SampledBatch) -> SampledBatch:
        return batch

    patch(Engine, "score", wraps(score)(score_distinct))
    patch(TwoStage, "_measure", unmeasured)
    patch(update, "training_work", lambda *arguments, **_: training_work(*arguments, measures_grad_norms=False))
