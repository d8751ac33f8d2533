"""Responses are left out at random, as far as training on them does not pay."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from drawn_samples import named, plain, rollout_of
from scipy.optimize import minimize
from token_prices import DEAR_TRAINING

from gvm_api.cost import Prices
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group
from gvm_trainer.factory.training import build_estimator
from gvm_trainer.method.baselines.thinning import LEAST_KEPT, expected_norm, kept_chances, noise_price
from gvm_trainer.method.estimator.weighting import Estimator, training_samples

FREE_TRAINING = Prices(prefilled=0.0, trained=0.0)


@pytest.mark.parametrize("sampling", [1.0, 100.0, 3000.0])
@pytest.mark.parametrize("seed", range(3))
def test_no_other_chances_have_less_noise_for_their_cost(seed: int, sampling: float) -> None:
    draw = np.random.default_rng(seed)
    norms, costs = draw.lognormal(0, 1.5, 12), draw.uniform(10, 100, 12)

    def log_product(kept: np.ndarray) -> float:
        return np.log((norms**2 / kept).sum() * (sampling + kept @ costs))

    least = minimize(log_product, np.ones(12), bounds=[(LEAST_KEPT, 1)] * 12).fun
    assert log_product(kept_chances(norms, costs, noise_price(norms, costs, sampling))) < least + 1e-3


def test_a_batch_without_any_gradient_keeps_the_least_share() -> None:
    norms, costs = np.zeros(3), np.ones(3)
    assert kept_chances(norms, costs, noise_price(norms, costs, 1.0)).tolist() == [LEAST_KEPT] * 3


def test_the_expected_norm_follows_that_of_the_gradient_of_the_logits() -> None:
    """With two tokens to choose from, the gradient at each position is √2·(1 − π) long."""
    chances = np.array([0.9, 0.3, 0.5, 0.01])
    gradient = np.concatenate([[1 - chance, chance - 1] for chance in chances])
    assert expected_norm(np.log(chances)) == pytest.approx(np.linalg.norm(gradient) / 2**0.5, rel=1e-3)
    assert 0 < expected_norm(np.zeros(4)) < 0.05
    assert np.isfinite(expected_norm(np.array([-np.inf, np.nan])))


def estimator(prices: Prices | None = DEAR_TRAINING) -> Estimator:
    spec = {"model": {"path": "m"}, "dataset": {"path": "d"}, "rollout": {"maxResponseTokens": 1}}
    spec |= {"algorithm": {"name": "rloo", "baseline": "weighted"}, "allocation": {"policy": "gvm_auto"}}
    return build_estimator(JobSpec.model_validate(spec), prices=prices)


def groups_of(rewards: list[float], rate: float = 0.15, logprobs: list[float] | None = None) -> list[Group]:
    rollouts = [
        rollout_of("accepted" if reward > 0.5 else "rejected", str(at), reward=reward, logprobs=[logprob])
        for at, (reward, logprob) in enumerate(zip(rewards, logprobs or [-0.5] * len(rewards), strict=True))
    ]
    return [Group(prompt=named(each.prompt_id), rollouts=(each,), accept_rate=rate) for each in rollouts]


def samples_of(made: Estimator, groups: list[Group]) -> list:
    made.baseline.prepare(groups)
    return training_samples(groups, made)


def iterate(made: Estimator, groups: list[Group]) -> list:
    samples = samples_of(made, groups)
    made.baseline.learn(groups, [(samples, np.ones(len(samples), np.float32))])
    return samples


@pytest.mark.parametrize("is_hard", [True, False])
def test_the_expected_result_is_rarely_trained_on_whether_it_is_accepted_or_not(is_hard: bool) -> None:
    rewards = [float(is_hard)] * 40 + [float(not is_hard)] * 360
    groups, dear = groups_of(rewards, rate=0.1 if is_hard else 0.9), estimator()
    iterate(dear, groups)
    trained = [int(sample.key[0]) for sample in iterate(dear, groups)]
    assert trained[:40] == list(range(40))
    assert 10 < len(trained) - 40 < 120
    assert (dear.baseline.rejected_share < 0.3) == is_hard
    unthinned = estimator(FREE_TRAINING), estimator(None)
    assert [len(iterate(each, groups)) for each in unthinned] == [400, 400]


def test_a_response_that_the_policy_was_sure_of_is_rarely_trained_on() -> None:
    groups = groups_of([1.0, 1.0, 0.0, 0.0] * 100, rate=0.5, logprobs=[-1e-3] * 200 + [-2.0] * 200)
    accepted = [int(sample.key[0]) for sample in samples_of(estimator(), groups) if sample.advantages[0] > 0]
    assert sum(at < 200 for at in accepted) < 15
    assert sum(at >= 200 for at in accepted) == 100


def test_thinning_leaves_the_advantages_as_they_are_and_the_weights_on_average() -> None:
    draw = np.random.default_rng(0)
    groups = groups_of(draw.choice([2.0, -0.5, -1.0], 12).tolist(), 0.4, (-draw.exponential(0.5, 12)).tolist())
    whole = {sample.key: sample for sample in samples_of(estimator(None), groups)}
    made, weights, num_draws = estimator(), {key: [] for key in whole}, 1500
    for version in range(num_draws):
        again = [replace(group, rollouts=(replace(group.rollouts[0], policy_version=version),)) for group in groups]
        for sample in samples_of(made, again):
            assert sample.advantages[0] == whole[sample.key].advantages[0]
            weights[sample.key].append(sample.weight)
    assert min(map(len, weights.values())) < num_draws / 4
    for key, kept in weights.items():
        assert sum(kept) / num_draws == pytest.approx(whole[key].weight, rel=3.5 / len(kept) ** 0.5)


def test_one_extreme_reward_does_not_displace_the_other_responses() -> None:
    usual = [1.0, 1.0, 0.0, 0.0] * 50
    counts = []
    for last in (0.0, -1000.0):
        iterate(made := estimator(), groups_of(usual, rate=0.5))
        counts.append(len(samples_of(made, groups_of([*usual, last], rate=0.5))))
    assert counts[1] > 0.9 * counts[0]


def test_baseline_fit_reweights_kept_responses_for_the_dropped_ones() -> None:
    iterate(made := estimator(), groups_of([1.0] * 450 + [0.0] * 2550))
    kept = made.baseline._kept
    assert kept.is_accepted.mean() > 0.3
    assert np.average(kept.is_accepted, weights=kept.shares) == pytest.approx(0.15, abs=0.05)


@pytest.mark.parametrize("rewards", [[1.0] * 3, [0.0] * 200, [0.0], [1.0, 0.0]], ids=len)
def test_odd_iterations_leave_finite_weights_and_resume_exactly(rewards: list, tmp_path: Path) -> None:
    made, resumed = estimator(), estimator()
    iterate(made, groups_of(rewards))
    made.baseline.save(tmp_path)
    resumed.baseline.load(tmp_path)
    assert resumed.baseline.rejected_share == made.baseline.rejected_share
    for rate in (0.0, 0.3, 1.0):
        samples = samples_of(made, groups := groups_of([1.0] + [0.0] * 50, rate))
        assert np.isfinite([sample.weight * sample.advantages[0] for sample in samples]).all()
        assert plain(samples_of(resumed, groups)) == plain(samples)
