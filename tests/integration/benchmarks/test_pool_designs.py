"""The pool's estimates of noise and cost, against pools that enumerate every outcome of a small policy."""

from itertools import product

import numpy as np
import pytest
from benchmarks.pool import predictions
from benchmarks.pool.designs import Designs
from benchmarks.pool.levers import Levers
from benchmarks.pool.recorded import NUM_BINS, PooledPrompt, Projected, read_pool, write_part

from gvm_api.cost import Prices

# Three equally likely responses. Their scores add up to 0, and the first two are accepted.
SCORES, ACCEPTED, LENGTHS = np.array([3.0, -1.0, -2.0]), np.array([1.0, 1.0, 0.0]), np.array([2, 4, 9])
PRICES, PROMPT_TOKENS = Prices(prefilled=0.5, trained=2.0), 6


def outcomes(width):
    return np.array(list(product(range(3), repeat=width)))


def enumerated():
    drawn = outcomes(4)
    tokens = np.full((len(drawn), 1), PROMPT_TOKENS)
    return Designs(
        prices=PRICES,
        prompt_tokens=tokens,
        lengths=LENGTHS[drawn],
        accepted=ACCEPTED[drawn],
        scores=SCORES[drawn, None],
    )


@pytest.mark.parametrize("width", [1, 2, 8])
def test_raft_at_any_width_follows_from_four_responses(width):
    drawn, design = outcomes(width), enumerated().raft(width)
    assert design.noise.mean() == pytest.approx(((ACCEPTED * SCORES)[drawn].mean(axis=1) ** 2).mean())
    assert design.cost.mean() == pytest.approx(3 + width * (15 + 2 * (8 + 10)) / 3)


@pytest.mark.parametrize("width", [2, 4, 8])
def test_groups_of_any_width_follow_from_four_responses(width):
    r, z = ACCEPTED[outcomes(width)], SCORES[outcomes(width)]
    estimates = ((r - (r.sum(axis=1, keepdims=True) - r) / (width - 1)) * z).mean(axis=1)
    assert enumerated().groups(width, np.ones(81)).noise.mean() == pytest.approx((estimates**2).mean())


@pytest.mark.parametrize("width", [1, 2, 8])
def test_the_mean_of_the_accepted_has_the_noise_and_the_signal_of_all_outcomes(width):
    r, z = ACCEPTED[outcomes(width)], SCORES[outcomes(width)]
    estimates = (r * z).sum(axis=1) / r.sum(axis=1).clip(min=1)
    design = enumerated().averaged(width, np.full(81, 2 / 3))
    assert design.noise.mean() == pytest.approx((estimates**2).mean())
    assert design.signal.mean() == pytest.approx(estimates.mean() / (ACCEPTED * SCORES).mean())


def test_skipping_prompts_or_responses_at_random_gains_nothing():
    designs, half = enumerated(), np.full(81, 0.5)
    plain = designs.raft().efficiency()
    for is_weighted in (True, False):
        assert designs.chosen(half, is_weighted=is_weighted, reads=False).efficiency() == pytest.approx(plain)
        assert designs.chosen(half, is_weighted=is_weighted, reads=True).efficiency() == pytest.approx(plain * 20 / 26)
    assert designs.stopped(half[:, None], designs.lengths / 2).efficiency() == pytest.approx(plain * 20 / 23)


def test_accepted_responses_share_the_square_of_their_mean():
    assert enumerated().alike == pytest.approx(1 / 5)


def test_groups_of_eight_are_mixed_as_often_as_in_a_simulation():
    generator = np.random.default_rng(0)
    accepted = generator.random((20_000, 8)) < generator.beta(0.5, 2, (20_000, 1))
    truth = (accepted.any(axis=1) & ~accepted.all(axis=1)).mean()
    assert predictions.mixed_share(accepted[:, :4], 8).mean() == pytest.approx(truth, abs=0.01)


def one_token(rate, is_accepted):
    """A response of one token, which is the verdict. The direction moves the log odds of acceptance."""
    logprobs = np.log([rate, 1 - rate], dtype=np.float32)
    by_bin = np.zeros((1, 1, NUM_BINS))
    np.add.at(by_bin[0, 0], (-4 * logprobs).astype(int), rate * (1 - rate) * np.array([1, -1]))
    score, drawn = is_accepted - rate, logprobs[[int(not is_accepted)]]
    return Projected(drawn, np.ones(1, np.float32), np.array([score**2]), np.array(1.0), np.array([[score]]), by_bin)


@pytest.mark.slow
def test_a_pool_with_two_visible_kinds_of_prompt_realises_the_gain_of_knowing_them(tmp_path):
    generator, pool = np.random.default_rng(0), []
    for rate in [0.02, 0.5] * 150:
        accepted = generator.random(4) < rate
        projected = [one_token(rate, each) for each in accepted[: 4 if accepted.any() else 1]]
        features = generator.normal([10 * rate, 0], 0.1)
        pool.append(
            PooledPrompt(num_tokens=1, features=features, lengths=np.ones(4), accepted=accepted, projected=projected)
        )
    write_part(tmp_path / "00.npz", pool)
    gains = Levers(read_pool(tmp_path)).gains(Prices(prefilled=0, trained=0))
    noise, chances = np.array([0.02 * 0.98**2, 0.5**3]), np.sqrt([0.02, 0.5])
    truth = noise.mean() / ((noise / chances).mean() * chances.mean())
    assert gains["prompts by p"].realised.low < truth < gains["prompts by p"].realised.high
    assert gains["no rejected response at all"].ceiling.value == pytest.approx(1 / 0.26, rel=0.1)
