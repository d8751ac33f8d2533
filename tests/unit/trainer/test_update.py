"""What an update averages over: the prompts of a mini-batch, and the replayed ones."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import numpy as np
import pytest
from drawn_samples import rollout_of

from gvm_api.cost import GPU_LIKE
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import (
    Group,
    PlanFigures,
    Prompt,
    SampledBatch,
    SequenceScore,
    TokenSequence,
    TrainingSample,
)
from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.extensions.replay.extension import Replay
from gvm_trainer.extensions.teacher.extension import Distillation
from gvm_trainer.factory.training import build_estimator
from gvm_trainer.losses.stats import LossStats
from gvm_trainer.method.baselines.extension import BaselineFitting
from gvm_trainer.steps.update import Updater


def group(name: str, verdicts: str) -> Group:
    """A prompt whose samples were accepted (+) or rejected (-)."""
    samples = tuple(
        rollout_of("accepted" if verdict == "+" else "rejected", name, index, token_ids=(7, 8))
        for index, verdict in enumerate(verdicts)
    )
    prompt = Prompt(id=name, text=name, token_ids=(1, 2), answer="")
    return Group(prompt=prompt, rollouts=samples, accept_rate=0.5)


class Updates:
    """A collective that keeps what it was to train on."""

    def __init__(self) -> None:
        self.batches: list[list[TrainingSample]] = []
        self.num_scored = 0
        self.engine = SimpleNamespace(update=self._update, score=self._score, num_updates=0)

    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        return function(*arguments)

    def _update(self, samples: list[TrainingSample], position: int, *_: Any) -> UpdateStats:
        assert position == 1, "the first iteration counts, although it made no update"
        self.batches.append(samples)
        means = dict.fromkeys(LossStats.__dataclass_fields__, 0.0)
        return UpdateStats(
            loss=0.0,
            grad_norm=0.0,
            learning_rate=0.0,
            num_samples=len(samples),
            means=means,
            for_baseline=np.ones(len(samples)),
        )

    def _score(self, sequences: Sequence[TokenSequence], *_: Any) -> tuple[list[SequenceScore], list[float]]:
        assert not self.batches, "old logprobs are those of before the first update"
        self.num_scored += len(sequences)
        return [SequenceScore(logprobs=(-0.25, -0.25), grad_norm=None) for _ in sequences], []


def trained_on(
    groups: Sequence[Group], stored: Sequence[Group] = (), width: int = 1, updates=None, focus=0.0, **algorithm: Any
) -> list[TrainingSample]:
    """The one mini-batch of an iteration."""
    updates = updates or Updates()
    spec = JobSpec.model_validate(
        {
            "model": {"path": "m"},
            "dataset": {"path": "d"},
            "algorithm": {
                "name": "raft",
                "promptsPerIteration": 4,
                "updatesPerIteration": 1,
                "replay": {"responsesPerIteration": 8},
                **algorithm,
            },
            "allocation": {"policy": "uniform", "samplesPerPrompt": 2},
            "rollout": {"maxResponseTokens": 10},
        }
    )
    listener = cast(Any, SimpleNamespace(timed=nullcontext, fraction=lambda *_: None))
    estimator = build_estimator(spec)
    replay = Replay(spec=spec, estimator=estimator, prices=GPU_LIKE, training=cast(Any, None), code_checksum="")
    replay.buffer.add(1, stored)
    fitting = [BaselineFitting(estimator.baseline)] if estimator.baseline else []
    updater = Updater(
        spec, estimator, [*fitting, replay], collective=cast(Any, updates), reporter=listener, parity=AsyncMock()
    )
    plan = PlanFigures(policy="uniform", width=width, focus=focus)
    batch = SampledBatch(iteration=2, policy_version=1, groups=list(groups), plan=plan, sampling_seconds=1.0)
    asyncio.run(updater.run(batch))
    return updates.batches[0] if updates.batches else []


def weights(samples: Sequence[TrainingSample]) -> dict[str, float]:
    return {sample.key[0]: sample.weight for sample in samples}


VERDICTS = {"mixed": "+-", "solved": "++", "hopeless": "--", "left out": ""}


def test_all_considered_and_replayed_prompts_are_averaged_over() -> None:
    groups = [group(name, verdicts) for name, verdicts in VERDICTS.items()]
    stored = [group("stored", "+")]
    expected = {"mixed": 1 / 50, "solved": 1 / 100, "stored": 1 / 50}
    assert weights(trained_on(groups, stored)) == pytest.approx(expected)


def test_a_fitted_baseline_begins_with_the_scale_of_the_rewards() -> None:
    groups = [group(str(at), each) for at, each in enumerate("+--+")]
    shifted = [replace(one, rollouts=tuple(replace(r, reward=r.reward - 1) for r in one.rollouts)) for one in groups]
    samples = trained_on(shifted, [], name="rloo", baseline="weighted")
    assert [sample.advantages[0] for sample in samples] == pytest.approx([8 / 9, -1 / 9, -1 / 9, 8 / 9])


def test_with_a_fitted_baseline_samples_count_the_same_whether_or_not_they_share_a_prefill() -> None:
    def weights_at(verdicts, width):
        groups = [group(str(at), each) for at, each in enumerate(verdicts)]
        samples = trained_on(groups, [group("stored", "+")], width, name="rloo", baseline="weighted")
        return [sample.weight for sample in samples]

    expected = [1 / 50] * 5
    assert weights_at("+--+", 1) == pytest.approx(expected)
    assert weights_at(["+--+", "", "", ""], 4) == pytest.approx(expected)


@pytest.mark.parametrize(("focus", "expected"), [(0, [1, 1]), (0.5, [2**0.25, 0.5**0.5]), (1, [2**0.5, 0.5])])
def test_the_plans_focus_makes_raft_weigh_hard_prompts_more(focus, expected) -> None:
    groups = [replace(group(str(rate), "+"), accept_rate=rate) for rate in (0.0, 0.875)]
    assert [np.mean(sample.advantages) for sample in trained_on(groups, focus=focus)] == pytest.approx(expected)


@pytest.mark.parametrize(("whose", "old"), [("learner", -0.25), ("rollout", -0.5)])
def test_samples_carry_both_rollout_and_old_logprobs(whose: str, old: float) -> None:
    (sample,) = trained_on([group("a", "+-")], oldLogprobs=whose)
    assert (tuple(sample.old_logprobs), tuple(sample.rollout_logprobs)) == ((old, old), (-0.5, -0.5))


@pytest.mark.parametrize(
    ("algorithm", "num_trained"),
    [
        ({"name": "grpo"}, 2),
        ({"name": "grpo", "klCoefficient": 0.1}, 6),
        ({"name": "raftpp"}, 3),
        ({"name": "rloo", "baseline": "weighted"}, 6),
    ],
)
def test_the_learner_scores_exactly_the_samples_that_it_trains_on(algorithm, num_trained):
    updates, groups = Updates(), [group(name, verdicts) for name, verdicts in VERDICTS.items()]
    samples = trained_on(groups, updates=updates, oldLogprobs="learner", **algorithm)
    assert [tuple(sample.old_logprobs) for sample in samples] == [(-0.25, -0.25)] * num_trained
    assert updates.num_scored == num_trained


def test_a_teacher_on_a_server_scores_every_sample_and_is_counted_in_the_metrics():
    async def scored(samples):
        return [replace(sample, teacher_logprobs=np.full(2, -1.0)) for sample in samples]

    algorithm = {"name": "grpo", "updatesPerIteration": 1, "teacher": {"url": "http://teacher", "sizeRatio": 3}}
    parts = {"algorithm": algorithm, "allocation": {"policy": "uniform", "samplesPerPrompt": 2}}
    spec, updates = JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}, **parts}), Updates()
    teacher = Distillation(spec, updates.engine, SimpleNamespace(score_samples=scored), pytest.fail)
    listener = SimpleNamespace(timed=nullcontext, fraction=lambda *_: None)
    updater = Updater(spec, build_estimator(spec), [teacher], collective=updates, reporter=listener, parity=AsyncMock())
    groups, plan = [group("solved", "++")], PlanFigures(policy="uniform")
    batch = SampledBatch(iteration=2, policy_version=1, groups=groups, plan=plan, sampling_seconds=1.0)
    trained = asyncio.run(updater.run(batch))
    assert [tuple(sample.teacher_logprobs) for sample in updates.batches[0]] == [(-1.0, -1.0)] * 2
    assert (trained.work.teacher, trained.work.teacher_scaled, trained.work.without_gradient) == (8, 24, 0)
    assert (trained.num_with_gradient, trained.updated.teacher_kl) == (1, 0.0)
