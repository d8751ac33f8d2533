"""The probe's comparison of the baselines, on simulated gradients whose best baseline is known."""

import numpy as np
import pytest
from drawn_samples import named, rollout_of

from gvm_api.cost import Prices
from gvm_tasks.datatypes.samples import Group
from gvm_trainer.trials.baseline_saving import baseline_saving
from gvm_trainer.trials.pool import Pool

FREE_TRAINING = Prices(prefilled=0.0, trained=0.0)


def saving(rates, *, norm_ratio=1.0, levels=0.0, prices=FREE_TRAINING):
    """Every response's gradient is independent noise."""
    draw, m = np.random.default_rng(0), len(rates)
    is_correct = draw.random((m, 4)) < np.asarray(rates)[:, None]
    rewards = is_correct + draw.normal(0, levels, (m, 1))
    sketches = draw.normal(size=(m, 4, 32)) * np.where(is_correct, 1.0, norm_ratio**0.5)[..., None]
    groups = [
        Group(
            prompt=named(str(at)),
            rollouts=tuple(
                rollout_of("accepted" if reward > 0.5 else "rejected", str(at), index, reward=reward)
                for index, reward in enumerate(row)
            ),
        )
        for at, row in enumerate(rewards.tolist())
    ]
    lengths = {"response_tokens": np.ones((m, 4)), "prompt_tokens": np.ones(m)}
    pool = Pool(accepted=rewards > 0.5, sketches=sketches, features=np.zeros((m, 1)), **lengths)
    return baseline_saving(groups, pool, prices), rewards, pool.sq_norms


@pytest.mark.parametrize("norm_ratio", [1.0, 9.0])
def test_with_equal_rates_it_is_the_noise_of_leaving_one_out_over_that_of_the_best_constant(norm_ratio):
    measured, rewards, sq_norms = saving([0.5] * 400, norm_ratio=norm_ratio)
    in_groups = (rewards - rewards.mean(axis=1, keepdims=True)) * 4 / 3
    fitted = rewards - 1 / (1 + norm_ratio)
    assert measured.value == pytest.approx(np.sum(in_groups**2 * sq_norms) / np.sum(fitted**2 * sq_norms), rel=0.04)
    assert measured.high < 1.2 * measured.low


@pytest.mark.parametrize("levels", [1.0, 3.0, 30.0])
def test_it_is_no_loss_if_only_the_other_responses_show_a_prompts_level(levels):
    assert 0.95 < saving([0.5] * 400, levels=levels)[0].value < 1.15
