"""gvm_auto's schedule with the real allocator and predictor, on prompts whose rewards are simulated."""

import asyncio
import itertools
from collections import Counter
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
from in_memory_allocator import InMemoryAllocator

from gvm_api.cost import GPU_LIKE
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout, SampledBatch
from gvm_trainer.factory.training import build_estimator, build_schedule
from gvm_trainer.method.estimator.weighting import training_samples
from gvm_trainer.method.selection.random_groups import RandomGroupsEstimate
from gvm_trainer.records.iteration_metrics import Trained

RATES = (1.0, 0.75, 0.5, 0.25, 0.0)
"""By kind. A prompt's length gives its kind away."""


def binary(rng, kind):
    return float(rng.random() < RATES[kind])


def with_length_penalty(rng, kind):
    """The correct answers of the longer kinds stay below the threshold of 1."""
    return binary(rng, kind) - (0.01 + 0.02 * np.random.default_rng(rng.bit_generator.state["state"]["state"]).random())


def partial_credit(rng, kind):
    """The share of four tests that pass, of which the last never does in the middle kinds."""
    return float(kind == 0) if kind in (0, 4) else rng.binomial(3, RATES[kind]) / 4


async def _nothing(*_):
    pass


def run(reward, *, policy="gvm_auto", num_iterations=14, is_mixture=False, lag=0, baseline="group"):
    """Each iteration's batch and estimates. With `lag`, results are reported an iteration late, as with overlap."""
    sources = [{"name": str(kind), "path": f"{kind}.jsonl"} for kind in range(len(RATES))]
    spec = JobSpec.model_validate(
        {
            "model": {"path": "model"},
            "dataset": {"sources": sources} if is_mixture else {"path": "train.jsonl"},
            "algorithm": {"name": "grpo", "baseline": baseline, "promptsPerIteration": 200},
            "allocation": {"policy": policy, "samplesPerPrompt": 0.5},
        }
    )
    rng, allocator, estimator = np.random.default_rng(0), InMemoryAllocator(spec.allocation), build_estimator(spec)

    async def answer(function, *arguments):
        return function(*arguments)

    schedule, _ = build_schedule(
        spec,
        estimator,
        GPU_LIKE,
        client=None,
        environment=None,
        allocator=SimpleNamespace(
            rules=lambda request: answer(allocator.rules, request),
            observe=lambda request: answer(allocator.observe, request),
        ),
        collective=SimpleNamespace(
            engine=SimpleNamespace(prompt_features=lambda ids: np.ones((len(ids), 2))), call=answer
        ),
        reporter=SimpleNamespace(timed=lambda *_, **__: nullcontext(), record_plan=_nothing),
    )
    extension = RandomGroupsEstimate(needs_advantage=True)

    def sampled(group, size, version):
        rollouts = [
            Rollout(
                prompt_id=group.prompt.id,
                index=index,
                token_ids=np.zeros(1, np.int32),
                logprobs=np.zeros(1, np.float32),
                loss_mask=np.ones(1, bool),
                text="",
                finish_reason="stop",
                policy_version=version,
                reward=value,
                outcome="accepted" if value >= 1 else "rejected",
            )
            for index, value in enumerate(reward(rng, group.prompt.answer) for _ in range(size))
        ]
        return replace(group, rollouts=tuple(rollouts))

    async def iterate(iteration):
        prompts = [
            Prompt(
                id=f"{iteration}-{at}",
                text="",
                token_ids=tuple(rng.integers(10, size=6 + 2 * kind).tolist()),
                answer=kind,
                source=str(kind) if is_mixture else "",
            )
            for at, kind in enumerate(rng.permutation(np.arange(200) % len(RATES)).tolist())
        ]
        version = max(iteration - 1 - lag, 0)
        plan = await schedule.plan(prompts, iteration=iteration, policy_version=version)
        groups = [sampled(g, size, version) for g, size in zip(plan.groups, plan.sizes, strict=True)]
        return await schedule.finish(
            SampledBatch(
                iteration=iteration, policy_version=version, groups=groups, plan=plan.figures, sampling_seconds=1
            )
        )

    async def estimate(batch):
        if estimator.baseline is not None:
            estimator.baseline.prepare(batch.groups)
        updates = [(training_samples(batch.groups, estimator), SimpleNamespace(is_skipped=False, masked=None))]
        trained = Trained(step=0, updated=None, num_with_gradient=0)
        return (await extension.after_updates(batch, updates, trained)).random_groups

    async def whole_run():
        batches = [await iterate(iteration) for iteration in range(1, num_iterations + 1)]
        return batches, [await estimate(batch) for batch in batches]

    return asyncio.run(whole_run())


def shares(batches):
    """Each kind's share of the samples, after the first iterations."""
    counts = Counter(group.prompt.answer for batch in batches[5:] for group in batch.groups if group.rollouts)
    return np.array([counts[kind] for kind in range(len(RATES))]) / counts.total()


@pytest.mark.parametrize("reward", [binary, with_length_penalty, partial_credit])
def test_kinds_whose_rewards_differ_share_the_samples_evenly_whatever_the_threshold(reward):
    batches, _ = run(reward)
    solved, *useful, hopeless = shares(batches)
    assert max(solved, hopeless) < 0.08
    assert 0.23 < min(useful) < max(useful) < 0.39
    assert {len(batch.rollouts) for batch in batches} == {100}


@pytest.mark.parametrize(("scale", "shift"), [(1, 0), (1, -1), (0.01, 0), (30, 7)])
def test_a_small_length_penalty_changes_neither_choice_nor_estimates_at_any_scale(scale, shift):
    def outcome(reward):
        batches, estimates = run(reward, num_iterations=5)
        chosen = [[bool(group.rollouts) for group in batch.groups] for batch in batches]
        return chosen, [(each.useful_fraction, each.useful_fraction_uniform) for each in estimates]

    assert outcome(lambda *arguments: scale * with_length_penalty(*arguments) + shift) == outcome(binary)


def test_what_the_predictor_learned_from_a_small_penalty_does_not_outlast_the_first_success():
    num_drawn = itertools.count()

    def late_success(rng, kind):
        """At first only the penalties of kinds 0 and 1 differ. After twelve iterations, kind 1 is half solved."""
        is_solved = next(num_drawn) >= 1200 and kind == 1 and rng.random() < 0.5
        return float(is_solved) - (0.01 * rng.random() if kind < 2 else 0.0)

    batches, _ = run(late_success, num_iterations=16)
    first = next(at for at, batch in enumerate(batches) if any(rollout.reward > 0.5 for rollout in batch.rollouts))
    kinds = Counter(group.prompt.answer for batch in batches[first + 1 :] for group in batch.groups if group.rollouts)
    assert kinds[1] > 2 * kinds[0]


def test_the_focus_is_measured_even_if_no_sample_reaches_the_threshold():
    batches, _ = run(with_length_penalty, num_iterations=2)
    assert not any(rollout.is_accepted for rollout in batches[0].rollouts)
    assert batches[1].plan.focus == 0


@pytest.mark.parametrize("baseline", ["group", "weighted"])
def test_a_graded_reward_that_never_reaches_1_chooses_the_prompts_and_gives_gradients(baseline):
    batches, estimates = run(lambda rng, kind: 0.05 + 0.6 * partial_credit(rng, kind), baseline=baseline)
    assert not any(rollout.is_accepted for batch in batches for rollout in batch.rollouts)
    assert shares(batches[2:])[1:4].sum() > 0.8, "three of five kinds have rewards that differ"
    assert estimates[-1].zero_gradient_fraction_uniform < 0.7


@pytest.mark.parametrize(
    ("reward", "options"),
    [
        (binary, {"is_mixture": True}),
        (partial_credit, {"lag": 1}),
        (binary, {"policy": "gvm_auto", "is_mixture": True}),
    ],
)
def test_the_estimates_are_those_of_random_groups(reward, options):
    rng = np.random.default_rng(1)
    groups = np.array([[reward(rng, at % len(RATES)) for _ in range(4)] for at in range(10_000)])
    _, estimates = run(reward, num_iterations=60, **options)
    for name, truth in (
        ("reward_mean", groups.mean()),
        ("zero_gradient_fraction", np.mean(np.ptp(groups, axis=1) == 0)),
        ("useful_fraction", np.mean(np.ptp(groups, axis=1) > 0)),
    ):
        values = np.array([getattr(estimate, f"{name}_uniform") for estimate in estimates])
        assert abs(values.mean() - truth) < min(3 * values.std() / np.sqrt(len(values)) + 0.005, 0.06), name


def test_a_fitted_baseline_also_chooses_by_the_spread():
    batches, _ = run(partial_credit, baseline="weighted")
    kinds = [group.prompt.answer for batch in batches[7:] for group in batch.groups if group.rollouts]
    assert np.isin(kinds, (1, 2, 3)).mean() > 0.85
    assert all(group.num_better is not None for group in batches[0].groups if group.rollouts)
