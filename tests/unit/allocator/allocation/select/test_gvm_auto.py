"""Policy gvm_auto and its predictor, on simulated prompts that never come back."""

import numpy as np
import pytest
from in_memory_allocator import InMemoryAllocator
from scipy.optimize import approx_fprime
from scipy.stats import binom

from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.select.predictions import Predictions, PredictionTrust, _features, _priors
from gvm_api.spec import AllocationSpec
from gvm_api.wire import ObserveRequest, PromptOutcome, RulesRequest
from gvm_tasks.datatypes.prompt import Prompt
from gvm_trainer.method.predictor.groups import GroupPredictor, disagreement

CONSIDERED, WIDTH = 256, 4


def run(draw, num_iterations, policy="gvm_auto", **allocation):
    """The kinds and true rates of the chosen prompts, by iteration. `draw` gives kinds, tokens and rates."""
    allocator, predictor = InMemoryAllocator(AllocationSpec(policy=policy, **allocation)), GroupPredictor(())
    rng, chosen = np.random.default_rng(0), []
    for iteration in range(num_iterations):
        kinds, tokens, rates = draw(rng, iteration)
        prompts = [
            Prompt(id=f"{iteration}-{at}", text="", token_ids=tuple(ids), answer="") for at, ids in enumerate(tokens)
        ]
        forecast = predictor.begin(prompts, iteration)
        means, pairs = (
            [] if x is None else x.tolist() for x in (predictor.rates(forecast), predictor.disagreements(forecast))
        )
        change = {"iteration": iteration, "policy_version": iteration}
        ids = [prompt.id for prompt in prompts]
        request = RulesRequest(
            **change,
            key="rules",
            prompt_ids=ids,
            budget=CONSIDERED / 2,
            family="rloo",
            seed=1,
            predicted_rates=means,
            predicted_disagreements=pairs,
        )
        sizes = np.array(allocator.rules(request).first_rounds)
        accepted = rng.binomial(sizes, rates)
        outcomes = [
            PromptOutcome(
                id=ids[at],
                num_samples=WIDTH,
                num_accepted=accepted[at],
                predicted_rate=means[at] if means else None,
                predicted_disagreement=pairs[at] if pairs else None,
            )
            for at in np.flatnonzero(sizes).tolist()
        ]
        allocator.observe(ObserveRequest(**change, key="main", stage="main", outcomes=outcomes))
        predictor.learn(forecast, sizes.astype(float), accepted.astype(float))
        chosen.append((kinds[sizes > 0], rates[sizes > 0]))
    return chosen


def by_length(means):
    """Longer prompts are other kinds. `means` gives the mean rate of each kind in an iteration."""

    def draw(rng, iteration):
        kinds = rng.integers(len(means(iteration)), size=CONSIDERED)
        mean = np.array(means(iteration))[kinds]
        return kinds, [rng.integers(10, size=8 + 4 * kind) for kind in kinds], rng.beta(2 * mean, 2 - 2 * mean)

    return draw


def mixed_share(chosen):
    rates = np.concatenate([rates for _, rates in chosen])
    return np.mean(1 - rates**WIDTH - (1 - rates) ** WIDTH)


def shares(chosen, num_kinds):
    kinds = np.concatenate([kinds for kinds, _ in chosen])
    return np.bincount(kinds, minlength=num_kinds) / kinds.size


WIDE = by_length(lambda _: [0.999, 0.99, 0.5, 0.01, 0.001])


def test_it_finds_the_mixed_groups_among_prompts_that_it_has_never_seen():
    assert mixed_share(run(WIDE, 12, prior={"source": "population"})[4:]) < 0.2
    assert mixed_share(run(WIDE, 12)[4:]) > 0.4


def test_it_tells_a_kind_with_mixed_groups_from_kinds_that_are_solved_always_or_never():
    def draw(rng, _):
        kinds = rng.integers(4, size=CONSIDERED)
        tokens = [[*[20 + kind] * 3, *rng.integers(100, 50_000, size=30)] for kind in kinds]
        return kinds, tokens, np.where(kinds == 0, 0.5, rng.random(CONSIDERED) < 0.5)

    assert shares(run(draw, 20)[10:], 4)[0] > 0.6, "all four kinds have a mean rate of one half"


def test_a_kind_that_was_hopeless_is_found_again():
    chosen = run(by_length(lambda iteration: [0.5, 1e-6 if iteration < 20 else 0.5]), 36)
    assert 0.02 < shares(chosen[10:20], 2)[1] < 0.1
    assert shares(chosen[28:], 2)[1] > 0.35


def test_the_choice_does_not_collapse_onto_the_shortest_prompts():
    """The shortest eighth is the best, and could take the whole budget."""
    chosen = shares(run(by_length(lambda _: np.linspace(0.45, 0.1, 8)), 20)[8:], 8)
    assert chosen[0] < 0.3
    assert chosen[4:].sum() > 0.2


def test_the_choice_stays_even_if_difficulty_does_not_show_in_the_prompt():
    def draw(rng, iteration):
        kinds, tokens, rates = WIDE(rng, iteration)
        return kinds, tokens, rng.permutation(rates)

    assert shares(run(draw, 20)[5:], 5) == pytest.approx([0.2] * 5, abs=0.06)


@pytest.mark.parametrize("turns", ["ab", "aaab"])
def test_sources_that_take_turns_get_their_shares_in_every_iteration(turns):
    sources = np.array(list(turns * (CONSIDERED // len(turns))))
    allocator, ids = InMemoryAllocator(AllocationSpec(policy="gvm_auto")), list(map(str, range(CONSIDERED)))
    for seed in range(8):
        asked = {"prompt_ids": ids, "budget": CONSIDERED / 2, "sources": sources.tolist(), "seed": seed}
        rules = allocator.rules(RulesRequest(iteration=seed, key="rules", policy_version=0, family="rloo", **asked))
        assert np.mean(sources[np.array(rules.first_rounds) > 0] == "b") == pytest.approx(1 / len(turns), abs=0.04)


@pytest.mark.parametrize("truth", [(0.3, 1.0, -0.4, 0.6), (0.0, 0.0, 0.0, 0.0)])
def test_the_trust_is_fitted_to_what_predictions_are_worth(truth):
    rng, trust, prior, size = np.random.default_rng(0), PredictionTrust(), np.array([0.6, 0.9]), 2000
    for version in range(8):
        rates = rng.uniform(0.05, 0.95, size)
        predictions = Predictions(rates, 2 * rates * (1 - rates) * rng.uniform(0.1, 0.9, size))
        accepted = rng.binomial(WIDTH, rng.beta(*PredictionTrust(np.array(truth)).priors(prior, predictions)))
        results = np.array([accepted, WIDTH - accepted], dtype=float)
        trust = trust.refit(prior, predictions, counts=np.zeros((2, size)), results=results, policy_version=version)
    assert trust.mean == pytest.approx(truth, abs=0.08)


def test_a_fully_trusted_prior_has_the_predicted_mean_and_disagreement():
    predictions = Predictions.of([0.3, 0.8, None], [0.1, 0.25, None])
    a, b = PredictionTrust(np.array([0.0, 1.0, 0.0, 1.0])).priors(np.array([2.0, 6.0]), predictions)
    assert a / (a + b) == pytest.approx([0.3, 0.8, 0.25])
    assert 2 * a * b / ((a + b) * (a + b + 1)) == pytest.approx([0.1, 0.25, 1 / 3])


def test_the_derivatives_of_the_priors_are_exact():
    prior, weights = np.array([0.6, 0.9]), np.array([0.2, 0.7, -0.3, 0.4])
    features = _features(prior, Predictions.of([0.2, 0.9], [0.1, 0.15]))
    numerical = approx_fprime(weights, lambda each: _priors(each, prior, features)[0].ravel())
    np.testing.assert_allclose(_priors(weights, prior, features)[1].reshape(4, -1).T, numerical, atol=1e-5)


@pytest.mark.parametrize("size", [2, 4, 7])
def test_the_share_of_unequal_pairs_is_unbiased(size):
    accepted = np.arange(size + 1.0)
    assert binom.pmf(accepted, size, 0.3) @ disagreement(np.full(size + 1, size), accepted) == pytest.approx(0.42)


def test_the_trust_is_saved_with_the_estimates():
    allocation, posterior = AllocationSpec(policy="gvm_auto"), Posterior()
    outcomes = [PromptOutcome(id=str(k), num_samples=4, num_accepted=k, predicted_rate=1 - k / 4) for k in range(5)]
    posterior.observe(
        ObserveRequest(iteration=1, key="a", stage="main", policy_version=0, outcomes=outcomes), allocation
    )
    restored = Posterior(posterior.ids, posterior.rows(posterior.ids), posterior.models())
    before, after, new = (
        each.believe_beta(["new"], allocation, policy_version=1, predicted_rates=[0.9]).a.item()
        for each in (
            posterior,
            restored,
            Posterior(posterior.ids, posterior.rows(posterior.ids), [posterior.models()[0][:44]]),
        )
    )
    assert before == after != new
