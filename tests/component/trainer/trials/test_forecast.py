"""The forecast against simulated worlds whose savings are known."""

from dataclasses import replace

import numpy as np
import pytest

from gvm_api.cost import Prices, Sharing
from gvm_trainer.trials import forecast as module
from gvm_trainer.trials.forecast import forecast
from gvm_trainer.trials.pool import Pool

PRICES = Prices(prefilled=0.1, trained=0.4)
PROMPT, GOOD, BAD, BAD_NORM = 60, 45, 88, 2.4
"""Tokens of a prompt, an accepted and a rejected response, and the last one's squared gradient norm."""

WORLDS = {  # the rates of m prompts, and the squared norm of an accepted response by rate
    "alike": (lambda _, m: np.full(m, 0.3), np.ones_like),
    "mostly hard": (lambda rng, m: rng.beta(0.5, 1.6, m), np.ones_like),
    "one solution": (lambda rng, m: rng.beta(0.4, 0.4, m), lambda p: (1 - p) ** 2 + 0.01),
    "some hopeless": (lambda rng, m: np.where(rng.random(m) < 0.4, 0, rng.beta(2, 3, m)), np.ones_like),
}


@pytest.fixture(autouse=True)
def _fewer_resamples_and_no_thinning(monkeypatch):
    monkeypatch.setattr(module, "_KEPT", (1.0,))
    monkeypatch.setattr(module, "_NUM_RESAMPLES", 40)


def pool_of(world, rng, m=128):
    rates, norm = WORLDS[world]
    p = rates(rng, m)
    accepted = rng.random((m, 4)) < p[:, None]
    sq_norms = np.where(accepted, norm(p)[:, None], BAD_NORM) * rng.gamma(2, 1 / 2, (m, 4))
    directions = rng.normal(size=(m, 4, 16))
    return Pool(
        accepted=accepted,
        response_tokens=np.where(accepted, GOOD, BAD) * rng.gamma(8, 1 / 8, (m, 4)),
        prompt_tokens=np.full(m, PROMPT),
        sketches=directions * np.sqrt(sq_norms / np.square(directions).sum(-1))[..., None],
        features=np.c_[np.log((p + 0.01) / (1.01 - p)), rng.normal(size=(m, 3))],
    )


def true_ceiling(world, family):
    rates, norm = WORLDS[world]
    p, has_baseline = rates(np.random.default_rng(0), 10**5), family == "rloo"
    b = has_baseline * p * norm(p) / (p * norm(p) + (1 - p) * BAD_NORM)
    noise = p * (1 - b) ** 2 * norm(p) + (1 - p) * b**2 * BAD_NORM
    cost = PRICES.of(
        generated=p * GOOD + (1 - p) * BAD,
        prefilled=PROMPT * (1 + has_baseline),
        trained=p * (PROMPT + GOOD) + has_baseline * (1 - p) * (PROMPT + BAD),
    )
    return noise.mean() * cost.mean() / np.sqrt(noise * cost).mean() ** 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("world", "family"),
    [("alike", "raft"), ("mostly hard", "raft"), ("one solution", "rloo"), ("some hopeless", "raft")],
)
def test_the_ceilings_interval_covers_the_truth_and_its_value_does_not_flatter(world, family):
    rng, truth = np.random.default_rng(1), true_ceiling(world, family)
    ceilings = [forecast(pool_of(world, rng), PRICES, family=family).ceiling for _ in range(20)]
    assert sum(each.low - 0.005 <= truth <= each.high for each in ceilings) >= 16  # fails 4 % of the time at 90 %
    assert np.median([each.value for each in ceilings]) < 1.05 * truth
    assert np.median([each.high / each.low for each in ceilings]) < 2


def test_equal_rates_promise_nothing_although_their_results_differ():
    pool = pool_of("alike", np.random.default_rng(2), m=512)
    shares = pool.accepted.mean(axis=1)
    assert shares.mean() / np.sqrt(shares).mean() ** 2 > 1.3, "what taking k/n for the rate would promise"
    assert forecast(pool, PRICES, family="raft").ceiling.high < 1.07


def test_perfect_predictor_realises_most_of_the_ceiling_minus_prefill_cost():
    pool = pool_of("mostly hard", np.random.default_rng(3), m=2000)
    free, paid = (forecast(pool, replace(PRICES, prefilled=price), family="raft") for price in (0, 0.5))
    assert 1.25 < free.realised.low < free.realised.value < free.ceiling.high
    assert free.ceiling.value == pytest.approx(1.42, abs=0.05)
    assert paid.realised.value < 1 < paid.ceiling.low
    assert paid.share > free.share, "reading many prompts only pays if it is cheap"


def test_uninformative_features_realise_no_gain():
    rng = np.random.default_rng(4)
    pool = replace(pool_of("mostly hard", rng, m=100), features=rng.normal(size=(100, 128)))
    gains = forecast(pool, replace(PRICES, prefilled=0), family="raft")
    assert gains.realised.value < 1.05 < 1.15 < gains.ceiling.low


def drawn(rng, m, n):
    """Prompts with a direction δ of their own, in which accepted and rejected responses differ."""
    p = rng.beta(1, 1, (m, 1))
    accepted = rng.random((m, n)) < p
    delta = rng.normal(size=(m, 1, 4)) + 0.3
    return accepted, (accepted - p)[..., None] * delta + 0.3 * rng.normal(size=(m, n, 4))


@pytest.mark.parametrize(("family", "group_size"), [("raft", 2), ("raft", 8), ("rloo", 2), ("rloo", 4), ("rloo", 16)])
def test_breadth_estimated_from_four_samples_matches_the_real_group_size(family, group_size):
    rng, prices = np.random.default_rng(5), Prices(prefilled=0.2, trained=2)
    r, s = drawn(rng, 40_000, group_size)
    if family == "raft":
        advantages, single, trained, single_cost = r, r, r.mean(), prices.of(generated=50, prefilled=20, trained=35)
    else:
        advantages, norms = (r - r.mean(axis=1, keepdims=True)) * group_size / (group_size - 1), np.square(s).sum(-1)
        single, trained = r - (r * norms).sum() / norms.sum(), (r.any(axis=1) & ~r.all(axis=1)).mean()
        single_cost = prices.of(generated=50, prefilled=20, trained=70)
    of_groups = (advantages[..., None] * s).mean(axis=1).var(axis=0).sum()
    group_cost = prices.of(generated=50 * group_size, prefilled=20, trained=70 * group_size * trained)
    truth = of_groups * group_cost / ((single[..., None] * s).var(axis=(0, 1)).sum() * single_cost)
    r, s = drawn(rng, 6000, 4)
    lengths = {"response_tokens": np.full(r.shape, 50), "prompt_tokens": np.full(len(r), 20)}
    pool = Pool(accepted=r, sketches=s, features=np.ones((len(r), 1)), **lengths)
    assert forecast(pool, prices, family=family, group_size=group_size).breadth.value == pytest.approx(truth, rel=0.06)


def test_a_baseline_leaves_out_rejected_responses_if_training_is_expensive(monkeypatch):
    pool, prices = pool_of("alike", np.random.default_rng(8), m=2000), Prices(prefilled=0, trained=3)
    pool = replace(pool, features=np.ones((2000, 1)))

    def expense(kept):
        good, bad = 0.3, 0.7 * BAD_NORM / kept
        trained = 0.3 * (PROMPT + GOOD) + kept * 0.7 * (PROMPT + BAD)
        return good * bad / (good + bad) * prices.of(generated=0.3 * GOOD + 0.7 * BAD, trained=trained)

    on_all = forecast(pool, prices, family="rloo").breadth.value
    monkeypatch.setattr(module, "_KEPT", (1.0, 0.1))
    thinned = forecast(pool, prices, family="rloo").breadth.value
    assert thinned / on_all == pytest.approx(expense(1) / expense(0.1), rel=0.05)


@pytest.mark.parametrize("num_accepted", [0, 9, 128 * 4 - 9, 128 * 4])
def test_a_pool_with_hardly_any_of_one_verdict_has_no_forecast(num_accepted):
    accepted = (np.arange(128 * 4) < num_accepted).reshape(4, 128).T
    pool = replace(pool_of("alike", np.random.default_rng(6)), accepted=accepted)
    assert forecast(pool, PRICES, family="raft") is None


@pytest.mark.parametrize("family", ["raft", "rloo"])
@pytest.mark.parametrize("oddity", ["all or nothing", "no gradients", "features are NaN", "single successes"])
def test_degenerate_pools_give_finite_forecasts_or_none(family, oddity):
    pool = pool_of("alike", np.random.default_rng(7), m=32)
    changes = {
        "all or nothing": {"accepted": np.tile(np.arange(32)[:, None] % 2 == 0, 4)},
        "no gradients": {"sketches": np.zeros_like(pool.sketches)},
        "features are NaN": {"features": np.full_like(pool.features, np.nan)},
        "single successes": {"accepted": np.eye(4, dtype=bool)[np.arange(32) % 4] & (np.arange(32) < 10)[:, None]},
    }
    gains = forecast(replace(pool, **changes[oddity]), PRICES, family=family)
    if oddity == "no gradients":
        assert gains is None
    else:
        assert all(0 <= each.low <= each.value <= each.high < 100 for each in (gains.breadth, gains.realised))
        assert 1 <= gains.ceiling.low <= gains.ceiling.value <= gains.ceiling.high < 100


@pytest.mark.parametrize("family", ["raft", "rloo"])
def test_a_template_does_not_change_what_breadth_saves_but_a_long_question_does(family):
    pool, prices = (
        pool_of("alike", np.random.default_rng(0)),
        replace(PRICES, sharing=Sharing(block_size=16, longest_trained=8000)),
    )
    longer = replace(pool, prompt_tokens=pool.prompt_tokens + 1600)
    plain, template, question = (
        module.forecast(each, prices, family=family).breadth.value
        for each in (pool, replace(longer, shared_tokens=1600), longer)
    )
    assert template == pytest.approx(plain)
    assert question < 0.7 * plain
