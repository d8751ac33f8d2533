"""The estimates for random groups, against enumerated and simulated truths."""

import copy
import math
from itertools import pairwise, product

import numpy as np
import pytest

from gvm_allocator.allocation.select.policy import probabilities, systematic_sample
from gvm_trainer.method.selection.uniform_estimates import ChosenGroup, UniformEstimates


def group(position, rewards):
    return ChosenGroup(position, len(rewards), list(rewards), len(set(rewards)) > 1)


def estimated(figures):
    return figures.reward_mean_uniform, figures.zero_gradient_fraction_uniform


def all_choices(chances):
    """Every result of systematic sampling, with its probability."""
    cuts = sorted({0.0, 1.0, *(round(-total % 1, 12) for total in np.cumsum(chances))})
    return [
        (end - start, np.flatnonzero(systematic_sample(chances, (start + end) / 2))) for start, end in pairwise(cuts)
    ]


@pytest.mark.parametrize("beliefs", [[0.9, 0.5, 0.4, 0.1], [0.1, 0.9, 0.2, 0.8]], ids=["right", "wrong"])
@pytest.mark.parametrize("values", [(0.0, 1.0), (-2.0, 0.3, 5.0)], ids=["binary", "graded"])
def test_the_mean_over_every_choice_and_result_is_the_truth(beliefs, values):
    rng, chances = np.random.default_rng(0), np.array([0.2, 0.8, 0.7, 0.3])
    distributions = rng.dirichlet(np.ones(len(values)), size=4)
    estimates = UniformEstimates()
    for name in ("reward", "no_gradient"):  # otherwise a part of an estimate can be left for the next iteration
        estimates._means[name]._lowest, estimates._means[name]._highest = -math.inf, math.inf
    for _ in range(5):  # so that the forecasts use the beliefs
        chosen = np.flatnonzero(systematic_sample(chances, rng.random()))
        estimates.estimate(chances, beliefs, [group(at, rng.choice(values, 2, p=distributions[at])) for at in chosen])
    expected = np.zeros(2)
    for chance, chosen in all_choices(chances):
        for results in product(product(range(len(values)), repeat=2), repeat=2):
            pairs = list(zip(chosen, results, strict=True))
            probability = chance * math.prod(distributions[at][list(result)].prod() for at, result in pairs)
            groups = [group(at, [values[index] for index in result]) for at, result in pairs]
            expected += probability * np.array(estimated(copy.deepcopy(estimates).estimate(chances, beliefs, groups)))
    assert expected == pytest.approx([(distributions @ values).mean(), (distributions**2).sum(axis=1).mean()])


def simulate(believe, *, scale=1.0, unjudged=0.0, num_iterations=500):
    """The errors of the estimates, of the chosen groups' plain means, and of really random groups; each [t, 2]."""
    rng, estimates, errors = np.random.default_rng(1), UniformEstimates(), []
    for _ in range(num_iterations):
        means = rng.choice([0.95, 0.5, 0.1, 0.02], 256)
        rates, beliefs = rng.beta(means, 1 - means), believe(means)
        chances = probabilities(beliefs * (1 - beliefs), 1 / 8, sharpness=2, least=0.1 / 8)
        rewards = scale * (rng.random((256, 4)) < rates[:, None])
        is_judged = rng.random(256) >= unjudged * (means == 0.95)
        truth = scale * rates[is_judged].mean(), 1 - np.mean(is_judged * (1 - rates**4 - (1 - rates) ** 4))
        chosen, random = (
            [group(at, rewards[at].tolist()) if is_judged[at] else ChosenGroup(at, 4, [], False) for at in positions]
            for positions in (np.flatnonzero(systematic_sample(chances, rng.random())), range(32))
        )
        plain = [
            (np.mean([r for g in some for r in g.rewards]), np.mean([not g.has_gradient for g in some]))
            for some in (chosen, random)
        ]
        errors.append(np.array([estimated(estimates.estimate(chances, beliefs, chosen)), *plain]) - truth)
    return np.array(errors).transpose(1, 0, 2) / [scale, 1]


def lagging(means):
    return 1 / (1 + (1 - means) / means * np.exp(0.7))


def test_lagging_beliefs_give_no_bias_and_the_mean_reward_is_as_precise_as_that_of_random_groups():
    estimated, shown, random = simulate(lagging, scale=100.0)
    assert (np.abs(estimated.mean(axis=0)) < 0.012).all()
    assert (np.abs(shown.mean(axis=0)) > 0.1).all()
    assert (estimated.std(axis=0) < [1.1, 1.8] * random.std(axis=0)).all()


def test_beliefs_that_point_at_the_wrong_prompts_give_no_bias():
    estimated, shown, _ = simulate(lambda means: np.where(means == 0.02, 0.5, 0.05))
    assert (np.abs(estimated.mean(axis=0)) < 0.015).all()
    assert shown[:, 0].mean() < -0.2


def test_samples_that_cannot_be_judged_do_not_count_as_rewards():
    estimated, _, _ = simulate(lagging, unjudged=0.5)
    assert (np.abs(estimated.mean(axis=0)) < 0.02).all()


def test_equal_chances_give_the_plain_means():
    estimates = UniformEstimates()
    for rewards in ([1, 0], [1, 1], [0, 0]):
        uniform = estimates.estimate([0.5] * 4, [0.3] * 4, [group(0, rewards), group(2, [0, 1])])
        assert estimated(uniform) == pytest.approx(((sum(rewards) + 1) / 4, (len(set(rewards)) == 1) / 2))


def test_a_reward_that_never_changes_is_its_own_estimate():
    estimates = UniformEstimates()
    for position in range(3):
        figures = estimates.estimate([0.1, 0.3, 0.6], [0.2, 0.5, 0.9], [group(position, [0.25] * 4)])
        assert estimated(figures) == (0.25, 1.0)


def test_without_a_judged_sample_there_is_no_mean_reward():
    assert estimated(UniformEstimates().estimate([0.5, 0.5], [0.5, 0.5], [ChosenGroup(0, 4, [], False)])) == (None, 1.0)


def test_a_resumed_run_gives_the_same_estimates(tmp_path):
    def estimate(estimates, *rewards):
        return estimates.estimate([0.3, 0.8, 0.9], [0.1, 0.4, 0.5], [group(0, rewards[:2]), group(2, rewards[2:])])

    estimates, resumed = UniformEstimates(), UniformEstimates()
    estimate(estimates, 0, 0, 0, 1)
    estimates.save(tmp_path)
    resumed.load(tmp_path)
    assert estimate(resumed, 0, 1, 1, 1) == estimate(estimates, 0, 1, 1, 1) != estimate(UniformEstimates(), 0, 1, 1, 1)
