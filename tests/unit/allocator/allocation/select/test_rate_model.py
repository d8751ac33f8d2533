"""Policy gvm_auto without predictions, and its model of the acceptance rates, against simulated truths."""

import numpy as np
import pytest
from in_memory_allocator import InMemoryAllocator
from scipy.special import expit
from scipy.stats import betabinom

from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.select.policy import probabilities
from gvm_allocator.allocation.select.rate_model import History, RateModel, _log_likelihood
from gvm_allocator.service.jobs import Jobs
from gvm_allocator.service.store import Store
from gvm_api.spec import AllocationSpec
from gvm_api.wire import ObserveRequest, PromptOutcome, RulesRequest, SampleCosts, Snapshot

SELECT = AllocationSpec(policy="gvm_auto")


def asking(iteration, size, budget, **more):
    ids = tuple(map(str, range(size)))
    return RulesRequest(
        iteration=iteration, key="rules", policy_version=iteration, prompt_ids=ids, budget=budget, seed=1, **more
    )


def telling(iteration, sizes, accepted, known=None, sources=None):
    outcomes = tuple(
        PromptOutcome(
            id=str(at),
            num_samples=sizes[at],
            num_accepted=accepted[at],
            known_accepted=0 if known is None else known[at],
            known_samples=0 if known is None else 8,
            source="" if sources is None else sources[at],
        )
        for at in np.flatnonzero(sizes).tolist()
    )
    return ObserveRequest(iteration=iteration, key="main", stage="main", policy_version=iteration, outcomes=outcomes)


def run(rates, budget, *, allocation=SELECT, family="raft", known=None):
    """Sizes and forecasts, by iteration and prompt."""
    allocator, rng, sizes, forecasts = InMemoryAllocator(allocation), np.random.default_rng(0), [], []
    given = {} if known is None else {"known_accepted": tuple(known.tolist()), "known_samples": (8,) * known.size}
    for iteration, p in enumerate(rates):
        rules = allocator.rules(asking(iteration, p.size, budget, family=family, **given))
        accepted = rng.binomial(rules.first_rounds, p).tolist()
        allocator.observe(telling(iteration, rules.first_rounds, accepted, given.get("known_accepted")))
        sizes.append(rules.first_rounds)
        forecasts.append(rules.accept_rates)
    return np.array(sizes), np.array(forecasts)


def walk(step, iterations=16, size=300):
    rng = np.random.default_rng(3)
    odds = [rng.normal(0, 2.5, size)]
    while len(odds) < iterations:
        odds.append(np.sqrt(1 - (step / 2.5) ** 2) * odds[-1] + rng.normal(0, step, size))
    return expit(odds)


def log_loss(rates, forecasts):
    return -(rates * np.log(forecasts) + (1 - rates) * np.log1p(-forecasts)).mean()


def test_the_likelihood_and_its_gradient_are_those_of_a_beta_binomial():
    rng = np.random.default_rng(0)
    history = History(rng.gamma(1, 4, (2, 9)), rng.integers(0, 9, 9), rng.gamma(1, 2, (2, 9)))
    results, logs = np.array([np.zeros(9), rng.integers(1, 5, 9)]), rng.normal(-1, 1, 6)
    likelihood, scores = _log_likelihood(logs, history, results)
    assert likelihood == pytest.approx(betabinom.logpmf(0, results[1], *RateModel(logs).forecast(history)).sum())
    slopes = [(_log_likelihood(logs + step, history, results)[0] - likelihood) / 1e-6 for step in 1e-6 * np.eye(6)]
    assert scores.sum(axis=1) == pytest.approx(slopes, abs=1e-4)


def test_fit_recovers_the_true_parameters():
    rng, truth, model = np.random.default_rng(0), RateModel(np.log([0.3, 0.8, 0.01, 0.2, 0.9, 0.2])), RateModel()
    for _ in range(4):
        has = rng.random((2, 1, 20_000)) < 0.5
        earlier, known = has * rng.gamma(0.5, 10, (2, 2, 20_000))
        history = History(earlier, rng.integers(1, 30, 20_000), known)
        accepted = rng.binomial(8, rng.beta(*truth.forecast(history)))
        model = model.refit(history, np.array([accepted, 8.0 - accepted]), 0)
    assert model.mean == pytest.approx(truth.mean, abs=0.15)


def with_fixed_memory(rates, memory):
    """Forecasts from four samples per iteration, of which earlier ones count as `memory` at most."""
    rng, counts, forecasts = np.random.default_rng(0), np.zeros((2, rates.shape[1])), []
    for p in rates:
        counts *= memory / np.maximum(counts.sum(axis=0), memory)
        forecasts.append((counts[0] + 0.5) / (counts.sum(axis=0) + 1.0))
        accepted = rng.binomial(4, p)
        counts += (accepted, 4 - accepted)
    return np.array(forecasts)


@pytest.mark.parametrize("step", [0.0, 0.3, 1.5])
def test_one_setting_forecasts_about_as_well_as_the_best_fixed_memory_at_any_speed_of_change(step):
    rates = walk(step)
    fitted = log_loss(rates[5:], run(rates, 1200)[1][5:])
    others = [log_loss(rates[5:], with_fixed_memory(rates, memory)[5:]) for memory in (1, 2, 8, 64)]
    assert fitted < min(others) + 0.005
    assert fitted < max(others) - 0.015


def test_known_results_help_if_they_are_right_and_cost_little_if_they_are_not():
    rates, rng = walk(0.1, iterations=20, size=600), np.random.default_rng(5)
    right = rng.binomial(8, rates[0])

    def value(known):
        return (run(rates, 75, known=known)[0] * rates * (1 - rates) ** 2).sum()

    without = value(None)
    assert value(right) > 1.15 * without
    for known in (rng.permutation(right), 8 - right, 0 * right, 0 * right + 4, 0 * right + 8):
        assert value(known) > 0.95 * without


@pytest.mark.parametrize(("family", "width"), [("raft", 1), ("rloo", 4)])
def test_unsolvable_prompts_are_sampled_again_once_they_become_solvable(family, width):
    rates = np.tile(np.repeat([0.0, 0.0, 0.4, 1.0], [40, 120, 160, 80]), (120, 1))
    rates[60:, :40] = 0.4
    sizes, forecasts = run(rates, 50 * width, family=family)
    assert set(np.unique(sizes)) == {0, width}
    assert sizes[40:60, :160].mean() < sizes[40:60, 160:320].mean() / 3
    assert (sizes[60:, :40].sum(axis=0) > 0).mean() > 0.85
    assert sizes[100:, :40].mean() > 0.8 * sizes[100:, 160:320].mean()
    assert (forecasts[-1, :40].mean(), forecasts[-1, 40:160].mean()) == pytest.approx((0.4, 0.0), abs=0.125)


@pytest.mark.parametrize(("focus", "sharpness"), [(0, 2), (1, 9)])
def test_each_prompt_is_chosen_with_its_probability_and_none_below_the_floor(focus, sharpness):
    chances = probabilities(np.array([1.0, 0.9, 0.5, 0.5, 1e-9, 3.0]), 1 / 3, sharpness=9, least=0.05)
    first = 0.85 / (1 + 0.9**9)
    assert chances == pytest.approx([first, first * 0.9**9, 0.05, 0.05, 0.05, 1.0])

    known = np.random.default_rng(0).choice([0, 2, 4, 8], 12_000)
    asked = asking(0, 12_000, 3000, known_accepted=tuple(known.tolist()), known_samples=(8,) * 12_000, focus=focus)
    chosen, a = np.array(InMemoryAllocator(SELECT).rules(asked).first_rounds), 0.5 + known / 2
    chances = probabilities(a * (5 - a) * (6 - a), 0.25, sharpness=sharpness, least=0.025)
    for each in (0, 2, 4, 8):
        assert chosen[known == each].mean() == pytest.approx(chances[known == each].mean(), abs=0.025)


@pytest.mark.parametrize(
    ("settings", "more", "budget", "width"),
    [
        ({}, {}, 24, 1),
        ({}, {"family": "rloo"}, 24, 4),
        ({}, {"family": "rloo", "fits_baseline": True}, 24, 1),
        ({"max_samples": 3}, {"family": "rloo"}, 24, 3),
        ({"min_samples": 8}, {"family": "rloo"}, 24, 8),
        ({}, {"costs": SampleCosts(width=2)}, 24, 2),
        ({}, {}, 120, 3),
    ],
)
def test_the_budget_is_spent_exactly_at_the_smallest_width_that_is_allowed(settings, more, budget, width):
    rules = InMemoryAllocator(SELECT.model_copy(update=settings)).rules(asking(0, 48, budget, **more))
    assert (set(rules.first_rounds), sum(rules.first_rounds)) == ({0, width}, budget)
    assert rules.bound == ""


def test_each_source_has_its_own_prior():
    allocator, sources = InMemoryAllocator(SELECT), ["easy", "hard"] * 100
    allocator.observe(telling(0, [4] * 100, [4, 0] * 50, sources=sources))
    easy, hard = allocator.rules(asking(1, 200, 20, sources=tuple(sources))).accept_rates[-2:]
    assert hard < 0.05 < 0.95 < easy


def test_the_rules_are_the_same_after_a_restart_and_from_a_snapshot(tmp_path):
    rng, store = np.random.default_rng(0), Store(tmp_path / "a.sqlite")
    jobs = Jobs(store)
    jobs.register("job", SELECT)
    for iteration in range(3):
        jobs.observe("job", telling(iteration, [2] * 50, rng.binomial(2, np.linspace(0, 1, 50)).tolist()))
    jobs.restore("copy", Snapshot.model_validate_json(jobs.snapshot("job").model_dump_json()))
    jobs.restore("twin", jobs.snapshot("job"))
    expected = jobs.rules("job", asking(3, 60, 9))[0]
    assert expected.prior == "population"
    assert jobs.rules("copy", asking(3, 60, 9))[0] == Jobs(store).rules("twin", asking(3, 60, 9))[0] == expected
    store.close()


def test_a_damaged_model_is_refused():
    numbers = RateModel().numbers()
    for damaged in (numbers[:-1], [*numbers[:-1], -1.0], [0, 1e9, *numbers[2:]]):
        with pytest.raises(ValueError, match="restore an unmodified snapshot"):
            Posterior([], [], models=[[0, *damaged]])


@pytest.mark.parametrize(("accepted", "samples"), [((9, 0), (8, 8)), ((8, 8), ())])
def test_known_results_that_do_not_fit_are_refused(accepted, samples):
    with pytest.raises(ValueError, match="knownAccepted"):
        asking(0, 2, 1, known_accepted=accepted, known_samples=samples)
