"""Predictions against the population as the prior, in simulations whose truth is known."""

import math

import numpy as np
import numpy.typing as npt
import pytest

from gvm_allocator.allocation.estimates.beliefs import BetaBelief
from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.rounds.priors.prior import PREDICTED_STRENGTHS, Visits, fit_strength, log_likelihood
from gvm_allocator.allocation.rounds.priors.visit_log import MOST_VISITS
from gvm_api.spec import AllocationSpec, PriorSpec
from gvm_api.wire import ObserveRequest, PromptOutcome

FloatArray = npt.NDArray[np.float64]
SPEC = AllocationSpec(policy="gvm", discount=1.0)


def visits(judged: FloatArray, accepted: FloatArray) -> Visits:
    return Visits(judged=judged, accepted=accepted, weights=np.ones(judged.size))


def until_accepted(random: np.random.Generator, p: FloatArray, *, most: int = 8) -> tuple[FloatArray, FloatArray]:
    """Samples one by one until one is accepted: n and k."""
    verdicts = random.random((p.size, most)) < p[:, None]
    sizes = np.where(verdicts.any(axis=1), verdicts.argmax(axis=1) + 1, most)
    return sizes.astype(float), verdicts.any(axis=1).astype(float)


def simulated(random: np.random.Generator, strength: float, num: int) -> tuple[FloatArray, FloatArray, FloatArray]:
    """Predictions, and n and k of prompts that stop at their first success."""
    predicted = random.uniform(0.05, 0.95, num)
    judged, accepted = until_accepted(random, random.beta(strength * predicted, strength * (1.0 - predicted)))
    return predicted, judged, accepted


@pytest.mark.parametrize("strength", [0.5, 2.0, 8.0, 32.0])
def test_prediction_strength_is_recovered_despite_adaptive_stopping(strength: float) -> None:
    predicted, judged, accepted = simulated(np.random.default_rng(0), strength, 20_000)
    fitted_strength, _ = fit_strength(visits(judged, accepted), predicted)
    assert fitted_strength == pytest.approx(strength, rel=0.45)  # of one candidate to the next it is a factor of 1.41


def test_shuffled_predictions_are_worth_little_and_less_likely_than_the_population() -> None:
    random = np.random.default_rng(1)
    predicted, judged, accepted = simulated(random, 16.0, 5000)
    shown = visits(judged, accepted)
    strength, likelihood = fit_strength(shown, predicted)
    shuffled, less_likely = fit_strength(shown, random.permutation(predicted))
    assert strength > 8
    assert shuffled <= 2, "as much as a p that is nearly uniform asks for"
    even = log_likelihood(shown, np.array(1.0), np.array(1.0))  # p is nearly uniform
    assert likelihood > even + 300
    assert less_likely < even - 100


def test_one_verdict_per_prompt_leaves_the_strength_at_its_default() -> None:
    random = np.random.default_rng(2)
    predicted = random.uniform(0.05, 0.95, 1000)
    accepted = (random.random(1000) < predicted).astype(float)
    assert fit_strength(visits(np.ones(1000), accepted), predicted)[0] == pytest.approx(2.0)


def test_likelihood_is_beta_binomial_and_certain_predictions_are_clipped() -> None:
    shown = visits(np.array([3.0, 1.0]), np.array([1.0, 0.0]))
    # Beta(1, 1): B(2, 3)/B(1, 1) = 1/12, and 1/2.
    assert log_likelihood(shown, np.array(1.0), np.array(1.0)) == pytest.approx(-math.log(24.0), abs=1e-9)
    surprised = visits(np.ones(1), np.zeros(1))
    assert fit_strength(surprised, np.ones(1))[1] == pytest.approx(math.log(0.005), abs=1e-6)
    assert min(PREDICTED_STRENGTHS) == 0.25


def observe(
    posterior: Posterior, version: int, judged: FloatArray, accepted: FloatArray, predicted: FloatArray | None
) -> None:
    """Visits of prompts that nobody has seen."""
    first = posterior.num_prompts
    outcomes = tuple(
        PromptOutcome(
            id=f"p{first + i}",
            num_samples=int(n),
            num_accepted=int(k),
            predicted_rate=None if predicted is None else float(predicted[i]),
        )
        for i, (n, k) in enumerate(zip(judged, accepted, strict=True))
    )
    request = ObserveRequest(iteration=version, key="main", stage="main", policy_version=version, outcomes=outcomes)
    posterior.observe(request, SPEC)


def believe(
    posterior: Posterior, rates: tuple[float, ...], spec: AllocationSpec = SPEC, version: int = 1
) -> BetaBelief:
    ids = [f"new{i}" for i in range(len(rates) or 1)]
    return posterior.believe_beta(ids, spec, policy_version=version, predicted_rates=rates)


def test_good_predictions_are_the_prior_of_each_prompt_and_shuffled_ones_give_way_to_the_population() -> None:
    random = np.random.default_rng(3)
    predicted, judged, accepted = simulated(random, 8.0, 3000)
    good, shuffled = Posterior(), Posterior()
    observe(good, 0, judged, accepted, predicted)
    observe(shuffled, 0, judged, accepted, random.permutation(predicted))
    belief = believe(good, (0.1, 0.8, 1.0))
    assert belief.prior == "predicted"
    assert belief.prior_strength == pytest.approx(8.0, rel=0.45)
    assert (belief.a + belief.b).tolist() == pytest.approx([belief.prior_strength] * 3)
    assert (belief.a / belief.prior_strength).tolist() == pytest.approx([0.1, 0.8, 0.995])
    belief = believe(shuffled, (0.1, 0.8, 1.0))
    assert belief.prior == "population"
    assert belief.a.tolist() == pytest.approx([belief.a[0]] * 3)
    assert belief.prior_strength == pytest.approx(belief.a[0] + belief.b[0])


def test_a_prompts_own_counts_are_added_to_its_prediction() -> None:
    random, posterior = np.random.default_rng(4), Posterior()
    predicted, judged, accepted = simulated(random, 8.0, 3000)
    observe(posterior, 1, judged, accepted, predicted)
    belief = posterior.believe_beta(["p0"], SPEC, policy_version=1, predicted_rates=(0.5,))
    added_counts = (belief.a[0] - belief.prior_strength / 2, belief.b[0] - belief.prior_strength / 2)
    assert added_counts == pytest.approx((accepted[0], judged[0] - accepted[0]))


def test_prior_falls_back_to_the_population_when_predictions_are_missing_or_disabled() -> None:
    predicted, judged, accepted = simulated(np.random.default_rng(5), 8.0, 3000)
    posterior, unpredicted = Posterior(), Posterior()
    observe(posterior, 0, judged, accepted, predicted)
    observe(unpredicted, 0, judged, accepted, None)
    assert believe(posterior, ()).prior == "population"
    assert believe(unpredicted, (0.5,)).prior == "population"
    source = AllocationSpec(policy="gvm", prior=PriorSpec(source="population"))
    assert believe(posterior, (0.5,), source).prior == "population"
    fixed = believe(
        posterior, (0.5,), AllocationSpec(policy="gvm", prior=PriorSpec(source="fixed", accepted=1, rejected=3))
    )
    assert (fixed.prior, fixed.prior_strength, fixed.a.tolist()) == ("fixed", 4.0, [1.0])
    assert believe(Posterior(), (0.5,)).prior == "fixed", "nothing was observed at all"


def test_recent_predictions_outweigh_old_ones() -> None:
    """The predictor's first attempts were no good: thirty versions later its later ones decide."""
    random, posterior = np.random.default_rng(6), Posterior()
    predicted, judged, accepted = simulated(random, 8.0, 2000)
    observe(posterior, 0, judged, accepted, random.permutation(predicted))
    predicted, judged, accepted = simulated(random, 8.0, 500)
    observe(posterior, 30, judged, accepted, predicted)
    assert believe(posterior, (0.5,), version=31).prior == "predicted"
    assert believe(posterior, (0.5,), version=31).prior_strength > 3


def test_prompts_that_fail_and_are_sampled_again_do_not_make_predictions_look_too_low() -> None:
    """One sample a visit, and a prompt rests as soon as one is accepted: every prompt's last visit is a success."""
    random, posterior = np.random.default_rng(8), Posterior()
    spec = AllocationSpec(policy="gvm", discount=1.0, memory=1e9)
    predicted = random.uniform(0.05, 0.95, 3000)
    p = random.beta(8.0 * predicted, 8.0 * (1.0 - predicted))
    left = np.arange(3000)
    for version in range(6):
        is_accepted = random.random(left.size) < p[left]
        outcomes = tuple(
            PromptOutcome(id=f"p{i}", num_samples=1, num_accepted=int(k), predicted_rate=float(predicted[i]))
            for i, k in zip(left, is_accepted, strict=True)
        )
        posterior.observe(
            ObserveRequest(iteration=version, key="main", stage="main", policy_version=version, outcomes=outcomes), spec
        )
        left = left[~is_accepted]
    belief = believe(posterior, (0.5,), spec, version=6)
    assert belief.prior == "predicted"
    assert belief.prior_strength == pytest.approx(8.0, rel=0.45)


def test_prompts_that_fail_and_are_sampled_again_do_not_make_the_population_look_too_easy() -> None:
    """As above, without predictions: the population is Beta(1, 1), and nearly all newest visits are successes."""
    random, posterior = np.random.default_rng(9), Posterior()
    spec = AllocationSpec(policy="gvm", discount=1.0, memory=1e9, prior=PriorSpec(source="population"))
    p, left = random.random(3000), np.arange(3000)
    for version in range(6):
        is_accepted = random.random(left.size) < p[left]
        outcomes = tuple(
            PromptOutcome(id=f"p{i}", num_samples=1, num_accepted=int(k))
            for i, k in zip(left, is_accepted, strict=True)
        )
        posterior.observe(
            ObserveRequest(iteration=version, key="main", stage="main", policy_version=version, outcomes=outcomes), spec
        )
        left = left[~is_accepted]
    belief = posterior.believe_beta(["new"], spec, policy_version=5)
    assert belief.prior == "population"
    assert belief.a[0] / (belief.a[0] + belief.b[0]) == pytest.approx(0.5, abs=0.04)
    assert belief.prior_strength == pytest.approx(2.0, rel=0.5)


def test_a_visit_is_recorded_with_what_was_known_before_it_and_one_without_a_verdict_is_not() -> None:
    posterior = Posterior()
    spec = AllocationSpec(policy="gvm", discount=0.5, memory=1e9)
    seen = PromptOutcome(id="a", num_samples=4, num_accepted=2)
    told = PromptOutcome(id="a", num_samples=3, num_accepted=1, num_unjudged=1, predicted_rate=0.25)
    unjudged = PromptOutcome(id="b", num_samples=1, num_accepted=0, num_unjudged=1, predicted_rate=0.5)
    for version, outcomes in enumerate([(seen,), (told, unjudged)]):
        posterior.observe(
            ObserveRequest(iteration=version, key="main", stage="main", policy_version=version, outcomes=outcomes), spec
        )
    assert posterior.visit_log.rows() == [[0.0, 0.0, 0.0, 0.0, 4.0, 2.0], [1.0, 0.25, 1.0, 1.0, 2.0, 1.0]]


def test_the_newest_visits_are_kept() -> None:
    posterior = Posterior()
    for version in range(3):
        predicted = np.full(2000, 0.25 * (1 + version))
        observe(posterior, version, np.ones(2000), np.zeros(2000), predicted)
    rows = posterior.visit_log.rows()
    assert len(rows) == MOST_VISITS
    assert [row[:2] for row in (rows[0], rows[-1])] == [[0.0, 0.25], [2.0, 0.75]]


def test_the_state_keeps_predictions() -> None:
    predicted, judged, accepted = simulated(np.random.default_rng(7), 8.0, 1000)
    posterior = Posterior()
    observe(posterior, 0, judged, accepted, predicted)
    restored = Posterior(posterior.ids, posterior.rows(posterior.ids), posterior.visit_log.rows())
    here, there = believe(posterior, (0.3, 0.6)), believe(restored, (0.3, 0.6))
    assert (here.prior, here.a.tolist()) == (there.prior, there.a.tolist())
    with pytest.raises(ValueError, match="a visit does not have 6 numbers"):
        Posterior([], [], [(0.5, 1.0)])
