"""The reward that a fitted baseline expects of a response, against simulated prompts whose levels are known."""

import asyncio
import itertools
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
from drawn_samples import named, plain, rollout_of

from gvm_api.iteration import Updated, Work
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, PlanFigures, SampledBatch
from gvm_trainer.factory.training import build_estimator
from gvm_trainer.method.baselines.extension import BaselineFitting
from gvm_trainer.method.baselines.reward_levels import RewardLevels
from gvm_trainer.method.estimator.weighting import training_samples
from gvm_trainer.records.iteration_metrics import Trained

NUMBERS = itertools.count()


def groups_of(rewards, *, threshold=0.5, source="", rates=0.5):
    groups = []
    for row, rate in zip(np.asarray(rewards, float).tolist(), np.broadcast_to(rates, len(rewards)), strict=True):
        name = str(next(NUMBERS))
        rollouts = [
            rollout_of("accepted" if r >= threshold else "rejected", name, i, reward=r) for i, r in enumerate(row)
        ]
        groups.append(Group(prompt=replace(named(name), source=source), rollouts=tuple(rollouts), accept_rate=rate))
    return groups


def estimator(name="rloo", **spec):
    spec |= {"model": {"path": "m"}, "dataset": {"path": "d"}, "algorithm": {"name": name, "baseline": "weighted"}}
    return build_estimator(JobSpec.model_validate(spec))


def iterate(made, groups):
    """The advantages, with all responses equally noisy."""
    made.baseline.prepare(groups)
    samples = training_samples(groups, made)
    made.baseline.learn(groups, [(samples, np.ones(len(samples)))])
    return np.array([sample.advantages[0] for sample in samples])


def levels_of(groups):
    (levels := RewardLevels()).observe(groups)
    return levels.by_source[""]


@pytest.mark.parametrize("strength", [0.3, 1.0, 4.0])
def test_the_expected_reward_is_the_posterior_mean_of_the_prompts_rate(strength):
    draw = np.random.default_rng(0)
    predicted = draw.uniform(0.2, 0.8, 1000)
    rates = draw.beta(strength * predicted, strength * (1 - predicted))
    levels = levels_of(groups_of(draw.random((1000, 4)) < rates[:, None], rates=predicted))
    for others in ([], [1.0], [0.0, 0.0, 1.0]):
        posterior_mean = (strength * 0.7 + sum(others)) / (strength + len(others))
        assert levels.expected(0.7, others) == pytest.approx(posterior_mean, abs=0.025)


def test_other_responses_are_ignored_if_the_prediction_is_exact():
    draw = np.random.default_rng(0)
    rates = draw.uniform(0.1, 0.9, 1000)
    levels = levels_of(groups_of(draw.random((1000, 4)) < rates[:, None], rates=rates))
    assert levels.expected(0.3, [1.0]) == pytest.approx(0.3, abs=0.03)
    assert levels.prompt_share == 0


@pytest.mark.parametrize("threshold", [1.0, -100.0, 100.0], ids=["in the middle", "all accepted", "none accepted"])
def test_a_level_that_depends_on_the_prompt_is_removed_about_as_well_as_by_the_mean_of_the_others(threshold):
    draw, made = np.random.default_rng(0), estimator()
    for _ in range(3):
        rewards = draw.normal(0, 2, (400, 1)) + 2.0 * (draw.random((400, 4)) < 0.7)
        rate = np.clip(np.mean(rewards >= threshold), 0.01, 0.99)
        advantages = iterate(made, groups_of(rewards, threshold=threshold, rates=rate))
    leave_one_out = (rewards - rewards.mean(axis=1, keepdims=True)) * 4 / 3
    assert np.mean(advantages**2) < 1.03 * np.mean(leave_one_out**2)
    assert made.baseline.levels.by_source[""].prompt_share > 0.2


def test_noisier_prompts_of_a_low_level_do_not_shift_the_baseline_of_all_others():
    draw, made = np.random.default_rng(0), estimator()
    for _ in range(3):
        rewards = draw.normal(0, 10, (400, 1)) + (draw.random((400, 4)) < 0.5)
        made.baseline.prepare(groups := groups_of(rewards))
        samples = training_samples(groups, made)
        made.baseline.learn(groups, [(samples, np.where(rewards.ravel() < 0.5, 10.0, 1.0))])
    assert np.mean([sample.advantages[0] ** 2 for sample in samples]) < 1.1 * (1 / 4 + 1 / 12)


def mixture(low, high):
    is_correct = np.random.default_rng(0).random((100, 1)) < 0.5
    judged = groups_of(np.where(is_correct, high, low), threshold=high, source="judged")
    return [*groups_of(is_correct, source="checked"), *judged], is_correct[:, 0]


@pytest.mark.parametrize(("low", "high"), [(4, 9), (-100, 0), (0, 0.01)])
def test_correct_responses_of_every_source_are_ahead_from_the_first_iteration(low, high):
    made, (groups, is_correct) = estimator(), mixture(low, high)
    for _ in range(2):
        checked, judged = iterate(made, groups).reshape(2, -1)
        assert ((checked > 0) == is_correct).all()
        assert judged == pytest.approx((high - low) * checked)


def test_grpo_gives_sources_the_same_weight_whatever_the_scale_of_their_rewards():
    made, (groups, _) = estimator("grpo"), mixture(0, 100)
    iterate(made, groups)
    checked, judged = iterate(made, groups).reshape(2, -1)
    assert judged == pytest.approx(checked)


def test_a_rare_penalty_changes_neither_the_levels_nor_much_of_the_other_responses_baseline():
    rewards = np.random.default_rng(0).choice([0.0, 0.4, 1.0], (200, 2))
    usual, penalised = (levels_of(groups_of(rows)) for rows in (rewards, [*rewards, [-100.0, -100.0]]))
    assert penalised == usual
    assert usual.expected(0.5, [-100.0]) > -1


def test_other_responses_are_not_used_if_a_response_has_a_say_in_them():
    def first_advantage(made, other):
        iterate(made, groups_of([[1, 1], [0, 0]] * 20))
        return iterate(made, groups_of([[1, other]]))[0]

    ranked = {"reward": {"type": "python", "function": "m:f", "scope": "group"}, "allocation": {"policy": "uniform"}}
    assert first_advantage(estimator(), 1) < first_advantage(estimator(), 0) - 0.5
    assert first_advantage(estimator(**ranked), 1) == first_advantage(estimator(**ranked), 0)


def test_levels_resume_exactly_and_follow_a_change(tmp_path):
    levels, resumed = RewardLevels(), RewardLevels()
    levels.observe([*groups_of([[0, 1]] * 50), *groups_of([[4, 9]] * 50, threshold=7, source="a judge/ü")])
    levels.save(tmp_path)
    resumed.load(tmp_path)
    assert plain(resumed.by_source) == plain(levels.by_source)
    for _ in range(4):
        resumed.observe(groups_of([[-1, 1]] * 50))
    assert [each[:2] for each in resumed.by_source.values()] in ([(-1, 2), (4, 5)], [(4, 5), (-1, 2)])


def test_the_recorded_entropy_is_that_of_all_samples_and_not_of_those_trained_on():
    made, groups = estimator(), groups_of([[0, 1]] * 50)
    fitting, plan = BaselineFitting(made.baseline), PlanFigures(policy="uniform")
    batch = SampledBatch(iteration=1, policy_version=0, groups=groups, plan=plan, sampling_seconds=1.0)
    fitting.prepare(batch)
    updates = [(training_samples(groups, made)[:5], SimpleNamespace(for_baseline=np.ones(5)))]
    trained = Trained(step=1, updated=Updated(entropy=9.0), num_with_gradient=5, work=Work())
    assert asyncio.run(fitting.after_updates(batch, updates, trained)).updated.entropy == 0.5
