"""The posterior against hand-counted and simulated truth."""

from typing import Literal

import numpy as np
import pytest

from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.two_stage import beliefs
from gvm_api.spec import AllocationSpec, GradNormSpec, PriorSpec
from gvm_api.wire import ObserveRequest, PromptOutcome

PLAIN = AllocationSpec(policy="gvm_paper", discount=1.0, memory=1e9)
HALVING = AllocationSpec(policy="gvm_paper", discount=0.5, memory=1e9, grad_norm=GradNormSpec(smoothing=0.5))


def observe(
    posterior: Posterior,
    allocation: AllocationSpec,
    iteration: int,
    *outcomes: PromptOutcome,
    stage: Literal["pilot", "main"] = "pilot",
    version: int | None = None,
) -> None:
    version = iteration if version is None else version
    request = ObserveRequest(iteration=iteration, key=stage, stage=stage, policy_version=version, outcomes=outcomes)
    posterior.observe(request, allocation)


def outcome(prompt_id: str, num_samples: int, num_accepted: int, *norms: float, **more: int) -> PromptOutcome:
    return PromptOutcome(id=prompt_id, num_samples=num_samples, num_accepted=num_accepted, grad_norms=norms, **more)


def believe(
    posterior: Posterior,
    allocation: AllocationSpec,
    *ids: str,
    iteration: int,
    source: Literal["lagged", "current"] = "current",
) -> beliefs.Belief:
    return beliefs.believe(
        posterior, ids, allocation, iteration=iteration, policy_version=iteration, gradient_source=source
    )


def test_unseen_prompt_has_the_prior_rate_and_norm_1() -> None:
    belief = believe(
        Posterior(), AllocationSpec(policy="gvm_paper", prior=PriorSpec(accepted=1, rejected=3)), "a", iteration=0
    )
    assert belief.accept_rate.tolist() == [0.25]
    assert belief.grad_norm.tolist() == [1.0]
    assert belief.num_observed.tolist() == [0]


def test_counts_move_the_posterior_mean_and_the_unjudged_do_not() -> None:
    posterior = Posterior()
    observe(posterior, PLAIN, 0, outcome("a", 8, 3, num_unjudged=2))
    belief = believe(posterior, PLAIN, "a", iteration=0)
    assert belief.accept_rate.tolist() == [4 / 8]  # (3 + 1) / (6 + 2)
    assert belief.num_observed.tolist() == [6]


def test_earlier_counts_are_discounted_for_every_policy_version_that_has_passed() -> None:
    posterior = Posterior()
    observe(posterior, HALVING, 0, outcome("a", 8, 4), outcome("b", 8, 8))
    observe(posterior, HALVING, 0, outcome("a", 4, 4), stage="main")  # the same version
    assert posterior.describe(["a"], HALVING)[0].accepted == 8
    observe(posterior, HALVING, 3, outcome("a", 2, 0))  # three versions later, one visit later
    a, b = posterior.describe(["a", "b"], HALVING)
    assert (a.accepted, a.rejected, a.num_visits, a.last_policy_version) == (1.0, 2.5, 2, 3)
    assert (b.accepted, b.rejected, b.num_visits, b.last_policy_version) == (8.0, 0.0, 1, 0)


def test_a_plan_before_the_visits_first_sample_already_discounts_and_changes_nothing() -> None:
    posterior = Posterior()
    observe(posterior, HALVING, 0, outcome("a", 8, 6))
    for _ in range(2):
        assert believe(posterior, HALVING, "a", iteration=1).accept_rate.tolist() == [4 / 6]  # (3+1)/(4+2)
    assert believe(posterior, HALVING, "a", iteration=0).accept_rate.tolist() == [7 / 10]


def test_memory_caps_counts_of_older_policy_versions_but_not_of_the_current_one() -> None:
    """Forty successes of long ago, then four failures: with two samples of memory the failures win."""
    short, long = (
        AllocationSpec(policy="gvm_paper", discount=1.0, memory=2.0),
        AllocationSpec(policy="gvm_paper", discount=1.0, memory=1e9),
    )
    rates = {}
    for name, allocation in (("short", short), ("long", long)):
        posterior = Posterior()
        observe(posterior, allocation, 0, outcome("a", 40, 40))
        assert believe(posterior, allocation, "a", iteration=0).accept_rate.tolist() == [41 / 42]
        observe(posterior, allocation, 5, outcome("a", 4, 0))
        rates[name] = believe(posterior, allocation, "a", iteration=5).accept_rate.tolist()
    assert rates == {"short": [(2 + 1) / (2 + 4 + 2)], "long": [41 / 46]}


def test_prior_of_a_new_prompt_is_fitted_to_the_other_prompts() -> None:
    random, allocation = np.random.default_rng(4), AllocationSpec(policy="gvm_auto")
    posterior = Posterior()
    solved = random.random(500) < 0.7
    observe(
        posterior,
        allocation,
        0,
        *(outcome(f"{i}", 4, int(random.binomial(4, 0.95 if s else 0.05))) for i, s in enumerate(solved)),
    )
    new = posterior.believe_beta(["new"], allocation, policy_version=1)
    assert new.a[0] / (new.a[0] + new.b[0]) == pytest.approx(0.68, abs=0.08)
    assert new.a[0] + new.b[0] < 1.0, "nearly all prompts are one or the other"


def test_pilot_and_main_norms_of_one_visit_are_one_mean_of_squares() -> None:
    posterior = Posterior()
    observe(posterior, HALVING, 0, outcome("a", 4, 1, 3.0))
    observe(posterior, HALVING, 0, outcome("a", 4, 3, 1.0, 1.0, 1.0), stage="main")
    assert believe(posterior, HALVING, "a", iteration=0).grad_norm.tolist() == [pytest.approx(3**0.5)]  # 12 / 4


def test_visits_are_smoothed_and_lagged_norms_leave_the_iteration_out() -> None:
    posterior = Posterior()
    observe(posterior, HALVING, 0, outcome("a", 4, 1, 2.0))
    observe(posterior, HALVING, 1, outcome("a", 4, 1, 4.0))
    current = believe(posterior, HALVING, "a", iteration=1)
    lagged = believe(posterior, HALVING, "a", iteration=1, source="lagged")
    later = believe(posterior, HALVING, "a", iteration=2, source="lagged")
    assert current.grad_norm.tolist() == [pytest.approx(10**0.5)]  # (4 + 16) / 2
    assert lagged.grad_norm.tolist() == [2.0]
    assert later.grad_norm.tolist() == current.grad_norm.tolist()


def test_lagged_norms_of_a_first_visit_are_unknown() -> None:
    posterior = Posterior()
    observe(posterior, HALVING, 0, outcome("a", 4, 1, 5.0))
    assert believe(posterior, HALVING, "a", iteration=0, source="lagged").grad_norm.tolist() == [1.0]


def test_a_visit_without_norms_leaves_g_as_it_was() -> None:
    posterior = Posterior()
    observe(posterior, HALVING, 0, outcome("a", 4, 1, 2.0))
    observe(posterior, HALVING, 1, outcome("a", 4, 0))
    observe(posterior, HALVING, 2, outcome("a", 4, 0))
    assert believe(posterior, HALVING, "a", iteration=2).grad_norm.tolist() == [2.0]


def test_unknown_norms_are_the_root_mean_square_of_the_known_ones() -> None:
    posterior = Posterior()
    observe(posterior, PLAIN, 0, outcome("a", 4, 1, 1.0), outcome("b", 4, 1, 7.0), outcome("c", 4, 0))
    belief = believe(posterior, PLAIN, "c", "a", "unseen", iteration=0)
    assert belief.grad_norm.tolist() == [5.0, 1.0, 5.0]  # √((1 + 49) / 2)


def test_mean_tokens_are_those_of_all_samples() -> None:
    posterior = Posterior()
    observe(posterior, PLAIN, 0, outcome("a", 4, 1, num_tokens=100), outcome("b", 0, 0))
    a, b, c = posterior.describe(["a", "b", "c"], PLAIN)
    assert a.mean_tokens == 25.0
    assert b.mean_tokens is None
    assert (c.num_visits, c.grad_norm, c.last_policy_version) == (0, None, -1)


def test_duplicate_prompt_adds_both_counts_in_one_visit() -> None:
    posterior = Posterior()
    observe(posterior, HALVING, 0, outcome("a", 4, 4, 1.0), outcome("a", 4, 0))
    a = posterior.describe(["a"], HALVING)[0]
    assert (a.accepted, a.rejected, a.num_visits) == (4.0, 4.0, 1)


def test_parity_takes_this_iterations_pilot_alone_and_the_mean_of_norms() -> None:
    parity = AllocationSpec(policy="gvm_paper", parity="reference")
    posterior = Posterior()
    observe(posterior, parity, 0, outcome("a", 8, 8, 9.0))
    observe(posterior, parity, 1, outcome("a", 8, 2, 1.0, 3.0, num_unjudged=1))
    observe(posterior, parity, 1, outcome("a", 8, 8, 50.0), stage="main")
    belief = beliefs.believe_pilot(posterior, ["a"], 1)
    assert belief.accept_rate.tolist() == [0.25]  # the reference counts a verifier's failure as a rejection
    assert belief.grad_norm.tolist() == [2.0]
    assert posterior.describe(["a"], parity)[0].accepted == 18  # nothing discounted


def test_thousands_of_prompts_survive_growth_and_a_round_trip_of_rows() -> None:
    random = np.random.default_rng(0)
    posterior = Posterior()
    for iteration in range(4):
        ids = random.choice(5000, 1500, replace=False)
        observe(posterior, HALVING, iteration, *(outcome(f"{i}", 8, int(i) % 8 + 1, float(i)) for i in ids))
    again = Posterior(posterior.ids, posterior.rows(posterior.ids))
    assert again.ids == posterior.ids
    before, after = (believe(p, HALVING, *posterior.ids, iteration=4) for p in (posterior, again))
    assert before.accept_rate.tolist() == after.accept_rate.tolist()
    assert before.grad_norm.tolist() == after.grad_norm.tolist()


def test_the_discounted_posterior_tracks_a_drifting_rate_as_the_expectation_says() -> None:
    """p rises from 0.1 to 0.9 in 20 visits of 8 samples; 2000 prompts give the mean to about 0.002."""
    random = np.random.default_rng(3)
    m, rates = 2000, np.linspace(0.1, 0.9, 20)
    tracking, stubborn = AllocationSpec(policy="gvm_paper", discount=0.7, memory=1e9), PLAIN
    estimates = {}
    for allocation in (tracking, stubborn):
        posterior = Posterior()
        for visit, rate in enumerate(rates):
            accepted = random.binomial(8, rate, m)
            observe(posterior, allocation, visit, *(outcome(f"{i}", 8, int(k)) for i, k in enumerate(accepted)))
        ids = tuple(f"{i}" for i in range(m))
        estimates[allocation.discount] = believe(posterior, allocation, *ids, iteration=19).accept_rate
        worth = allocation.discount ** np.arange(19, -1, -1)
        expected = (8 * (worth * rates).sum() + 1) / (8 * worth.sum() + 2)
        error = estimates[allocation.discount].std() / m**0.5
        assert abs(estimates[allocation.discount].mean() - expected) < 4 * error
    assert abs(estimates[0.7].mean() - 0.9) < 0.15  # the lag of 0.7/0.3 visits, and the prior
    assert abs(estimates[1.0].mean() - 0.9) > 0.35


def test_g_estimates_the_root_of_the_mean_square_not_the_mean() -> None:
    """Norms are |N(0, 2²)|: E‖g‖² = 4, while the mean of norms is 1.596."""
    random = np.random.default_rng(4)
    allocation = AllocationSpec(policy="gvm_paper", grad_norm=GradNormSpec(smoothing=0.25))
    m, visits = 1500, 6
    posterior = Posterior()
    for visit in range(visits):
        norms = np.abs(random.normal(0, 2, (m, 4)))
        observe(posterior, allocation, visit, *(outcome(f"{i}", 4, 4, *map(float, norms[i])) for i in range(m)))
    squares = believe(posterior, allocation, *posterior.ids, iteration=visits).grad_norm ** 2
    assert abs(squares.mean() - 4) < 4 * squares.std() / m**0.5
    assert squares.std() < 2.2  # √(32/4) = 2.83 for one visit; smoothing over six keeps about 0.4 of its variance


def test_rows_of_another_shape_are_refused() -> None:
    with pytest.raises(ValueError, match="columns"):
        Posterior(["a"], [(1.0, 2.0)])
    with pytest.raises(ValueError, match="distinct ids"):
        Posterior(["a", "a"], [(0,) * 16, (0,) * 16])


def test_an_unmeasured_prompt_takes_the_gradient_of_prompts_with_a_like_acceptance_rate() -> None:
    posterior = Posterior()
    easy = [outcome(f"easy{i}", 8, 8, *[1.0] * 8) for i in range(5)]
    hard = [outcome(f"hard{i}", 8, 2, 4.0, 4.0) for i in range(5)]
    unmeasured = outcome("new", 8, 2)
    observe(posterior, PLAIN, 0, *easy, *hard, unmeasured)
    belief = believe(posterior, PLAIN, "new", "unseen", iteration=0)
    assert belief.grad_norm[0] == pytest.approx(4.0)
    assert belief.grad_norm[1] == pytest.approx(np.sqrt((5 * 1 + 5 * 16) / 10))  # nobody is like it: all of them


def test_a_lagged_gradient_never_depends_on_the_prompts_own_norms_of_this_iteration() -> None:
    beliefs = []
    for grad_norm in (0.1, 100.0):
        posterior = Posterior()
        others = [outcome(f"o{i}", 8, 4, 2.0, 2.0) for i in range(6)]
        observe(posterior, PLAIN, 0, *others, outcome("a", 8, 4, grad_norm, grad_norm))
        beliefs.append(believe(posterior, PLAIN, "a", "o0", iteration=0, source="lagged"))
    assert beliefs[0].grad_norm[0] == beliefs[1].grad_norm[0] == pytest.approx(2.0)
    assert beliefs[0].grad_norm[1] != beliefs[1].grad_norm[1]  # another prompt's may well depend on them
