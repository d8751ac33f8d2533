"""The exact integer optimum against enumeration and greedy marginal gains; parity with the reference; variances."""

import itertools
import math
from random import Random

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gvm_allocator.allocation.apportion import apportion
from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.two_stage.planning import make_plan
from gvm_allocator.allocation.two_stage.reference import reference_sizes
from gvm_allocator.allocation.two_stage.variance import predicted_variance
from gvm_api.spec import AllocationSpec
from gvm_api.wire import ObserveRequest, Plan, PlanRequest, PromptOutcome

# Few distinct values, so that ties are common, and values that no sum or square of which fits a float.
COEFFICIENT = st.one_of(
    st.sampled_from([0.0, 0.5, 1.0, 2.0, 3.0, 6.0]),
    st.floats(min_value=0.0, max_value=1e6, allow_subnormal=False),
    st.sampled_from([1e-300, 1e300]),
)


@st.composite
def problems(draw: st.DrawFn, max_prompts: int = 6) -> tuple[list[float], int, int, int]:
    v = draw(st.lists(COEFFICIENT, min_size=1, max_size=max_prompts))
    floor = draw(st.integers(0, 3))
    cap = floor + draw(st.integers(0, 12))
    return v, draw(st.integers(floor * len(v), cap * len(v))), floor, cap


def objective(v: list[float], sizes: list[int]) -> tuple[int, float]:
    """Prompts with noise but no sample come first: their variance is infinite."""
    unsampled = sum(a for a, n in zip(v, sizes, strict=True) if n == 0)
    num_unsampled = sum(a > 0 for a, n in zip(v, sizes, strict=True) if n == 0)
    return num_unsampled, unsampled if num_unsampled else sum(a / n for a, n in zip(v, sizes, strict=True) if n)


def greedy(v: list[float], budget: int, floor: int, cap: int) -> list[int]:
    """One sample at a time to the largest marginal gain: optimal, since each term is convex."""
    sizes = [floor] * len(v)
    for _ in range(budget - floor * len(v)):
        open_ = [i for i in range(len(v)) if sizes[i] < cap]
        if any(v[i] > 0 for i in open_):
            open_ = [i for i in open_ if v[i] > 0]
            first = [i for i in open_ if sizes[i] == 0]
            best = (
                max(first, key=lambda i: v[i])
                if first
                else max(open_, key=lambda i: v[i] / (sizes[i] * (sizes[i] + 1)))
            )
        else:
            best = min(open_, key=lambda i: sizes[i])
        sizes[best] += 1
    return sizes


@settings(max_examples=600)
@given(problems())
def test_sizes_are_as_good_as_greedy_ones_and_within_bounds(problem: tuple[list[float], int, int, int]) -> None:
    v, budget, floor, cap = problem
    sizes = apportion(np.array(v), budget, floor=floor, cap=cap).tolist()
    assert sum(sizes) == budget
    assert all(floor <= n <= cap for n in sizes)
    assert objective(v, sizes) == pytest.approx(objective(v, greedy(v, budget, floor, cap)), rel=1e-12)


@settings(max_examples=200)
@given(st.lists(COEFFICIENT, min_size=2, max_size=3), st.integers(0, 2), st.integers(0, 5), st.data())
def test_no_other_whole_sizes_are_better(v: list[float], floor: int, extra: int, data: st.DataObject) -> None:
    cap = floor + extra
    budget = data.draw(st.integers(floor * len(v), cap * len(v)))
    every = itertools.product(range(floor, cap + 1), repeat=len(v))
    best = min(objective(v, list(sizes)) for sizes in every if sum(sizes) == budget and cap >= floor)
    mine = objective(v, apportion(np.array(v), budget, floor=floor, cap=cap).tolist())
    # Where not all can have a sample, the left-out noise is what counts.
    assert mine == pytest.approx(best, rel=1e-12)


@settings(max_examples=300)
@given(problems(max_prompts=40))
def test_more_noise_never_gets_fewer_samples(problem: tuple[list[float], int, int, int]) -> None:
    v, budget, floor, cap = problem
    sizes = apportion(np.array(v), budget, floor=floor, cap=cap)
    order = np.argsort(v)
    assert all(sizes[a] <= sizes[b] for a, b in itertools.pairwise(order) if v[b] > v[a] * (1 + 1e-9))


@settings(max_examples=300)
@given(problems(max_prompts=30), st.randoms())
def test_order_of_prompts_matters_to_ties_only(problem: tuple[list[float], int, int, int], random: Random) -> None:
    v, budget, floor, cap = problem
    order = list(range(len(v)))
    random.shuffle(order)
    there = apportion(np.array(v), budget, floor=floor, cap=cap)
    shuffled = apportion(np.array(v)[order], budget, floor=floor, cap=cap)
    by_coefficient = sorted(zip(v, there.tolist(), strict=True))
    by_coefficient_shuffled = sorted(zip(np.array(v)[order].tolist(), shuffled.tolist(), strict=True))
    mine, other = ([n for _, n in pairs] for pairs in (by_coefficient, by_coefficient_shuffled))
    coefficients = [a for a, _ in by_coefficient]
    assert objective(coefficients, mine) == pytest.approx(objective(coefficients, other), rel=1e-12)
    assert np.abs(np.array(mine) - np.array(other)).max() <= 1


@settings(max_examples=200)
@given(problems(max_prompts=30), st.integers(-40, 40))
def test_the_unit_of_the_coefficients_does_not_matter(
    problem: tuple[list[float], int, int, int], exponent: int
) -> None:
    v, budget, floor, cap = problem
    v = [min(a, 1e250) if a > 1e-250 else 0.0 for a in v]  # scaling must not lose any digits
    plain = apportion(np.array(v), budget, floor=floor, cap=cap)
    scaled = apportion(np.array(v) * 4.0**exponent, budget, floor=floor, cap=cap)
    assert objective(v, plain.tolist()) == pytest.approx(objective(v, scaled.tolist()), rel=1e-12)


def test_a_worked_example_with_an_exact_neyman_solution() -> None:
    assert apportion(np.array([1.0, 4.0, 9.0]), 12).tolist() == [2, 4, 6]


def test_ties_give_the_remainder_to_earlier_prompts() -> None:
    assert apportion(np.ones(4), 10).tolist() == [3, 3, 2, 2]
    assert apportion(np.zeros(4), 6, floor=1).tolist() == [2, 2, 1, 1]


def test_hopeless_prompts_get_the_floor_until_all_others_are_at_the_cap() -> None:
    v = np.array([0.0, 1.0, 0.0, 2.0])
    assert apportion(v, 10, floor=1, cap=5).tolist() == [1, 3, 1, 5]
    assert apportion(v, 13, floor=1, cap=5).tolist() == [2, 5, 1, 5]


def test_with_floor_0_and_too_few_samples_the_largest_coefficients_get_one() -> None:
    assert apportion(np.array([1.0, 3.0, 0.0, 2.0]), 2).tolist() == [0, 1, 0, 1]


def test_a_million_prompts_keep_the_sum_the_bounds_and_the_optimum() -> None:
    random = np.random.default_rng(0)
    v = random.lognormal(0, 2, 1_000_000)
    n = apportion(v, 8_000_017, floor=1, cap=64)
    assert n.sum() == 8_000_017
    assert n.min() == 1
    assert n.max() == 64
    # Optimal: no next sample gains more than any last sample did.
    next_gain = np.where(n < 64, v / (n * (n + 1)), 0.0)
    last_gain = np.where(n > 1, v / (n * np.maximum(n - 1, 1)), np.inf)
    assert next_gain.max() <= last_gain.min() * (1 + 1e-12)


@pytest.mark.parametrize(
    ("v", "budget", "floor", "cap", "message"),
    [
        ([1, 1], 1, 1, 4, r"budget 1 is too small for 2 prompts; raise it to 2"),
        ([1, 1], 9, 1, 4, r"budget 9 is more than the prompts can get; lower it to 8"),
        ([1, 1], 6, 4, 3, "floor 4 and cap 3"),
        ([1, 1], 6, -1, 3, "floor -1"),
        ([1, math.nan], 4, 1, 4, r"coefficients\[1\] nan"),
        ([math.inf, 1], 4, 1, 4, r"coefficients\[0\] inf"),
        ([1, -0.5], 4, 1, 4, r"coefficients\[1\] -0.5"),
        ([], 0, 0, 4, "at least one prompt"),
        ([1], 2**60, 0, None, r"above 2\*\*53"),
    ],
)
def test_impossible_problems_are_refused(
    v: list[float], budget: int, floor: int, cap: int | None, message: str
) -> None:
    with pytest.raises(ValueError, match=message):
        apportion(np.array(v, dtype=float), budget, floor=floor, cap=cap)


def test_parity_rounds_halves_to_even_and_adds_where_the_residual_is_largest() -> None:
    # α = 0, p = 1: shares are G/ΣG. Exact sizes 2.5, 2.5, 2.5, 2.5 round to 2, 2, 2, 2; two are short.
    sizes = reference_sizes(np.ones(4), np.ones(4), 10, alpha=0.0, beta=2.0)
    assert sizes.tolist() == [3, 3, 2, 2]
    # 3.5, 1.5, 2 → 4, 2, 2: one too many, taken where rounding up gained most (the earlier of equals).
    sizes = reference_sizes(np.ones(3), np.array([3.5, 1.5, 2.0]), 7, alpha=0.0, beta=2.0)
    assert sizes.tolist() == [3, 2, 2]
    # 2.35 four times and 2.6 → 2, 2, 2, 2, 3: one short; 2.6 is the furthest from its size, but rounded up already.
    sizes = reference_sizes(np.ones(5), np.array([2.35, 2.36, 2.35, 2.34, 2.6]), 12, alpha=0.0, beta=2.0)
    assert sizes.tolist() == [2, 3, 2, 2, 3]


def test_parity_drops_prompts_without_an_accepted_sample_and_uses_the_papers_score() -> None:
    p, G = np.array([0.5, 0.0, 0.125, 1.0]), np.array([2.0, 5.0, 1.0, 0.0])
    sizes = reference_sizes(p, G, 32, alpha=1e-3, beta=2.0)
    # Scores 2/√0.502 = 2.8228 and 1/√0.133 = 2.7420: shares 0.50726 and 0.49274 of 32, 16.23 and 15.77.
    assert sizes.tolist() == [16, 0, 16, 0]


@settings(max_examples=100)
@given(st.lists(st.tuples(st.integers(0, 8), st.floats(0.1, 50)), min_size=1, max_size=50), st.integers(1, 8))
def test_parity_meets_the_budget_with_sizes_of_at_least_0(rows: list[tuple[int, float]], per_prompt: int) -> None:
    p, G = np.array([k / 8 for k, _ in rows]), np.array([g for _, g in rows])
    if not p.any():
        with pytest.raises(ValueError, match="has an accepted sample"):
            reference_sizes(p, G, 8, alpha=1e-3, beta=2.0)
        return
    sizes = reference_sizes(p, G, per_prompt * len(rows), alpha=1e-3, beta=2.0)
    assert sizes.sum() == per_prompt * len(rows)
    assert sizes.min() >= 0
    assert not sizes[p == 0].any()


def test_predicted_variance_is_that_of_a_simulated_raft_gradient() -> None:
    """Gradients of accepted samples are centred normal vectors with E‖g‖² = G², so theirs is the only noise."""
    random = np.random.default_rng(1)
    p, G, n = np.array([0.5, 0.8]), np.array([2.0, 1.0]), np.array([40, 20])
    draws = 40_000
    total = np.zeros((draws, 3))
    for rate, norm, size in zip(p, G, n, strict=True):
        accepted = np.maximum(random.binomial(size, rate, draws), 1)
        spread = norm / np.sqrt(3) / np.sqrt(accepted)  # of a mean of `accepted` vectors in 3 dimensions
        total += random.normal(size=(draws, 3)) * spread[:, None] / len(p)
    simulated = (total**2).sum(axis=1).mean()
    # E[1/|D|] exceeds 1/(np) by (1−p)/(np) relatively, 2.4 % here; the draws' own error is 0.4 %.
    assert predicted_variance(p, G, n) == pytest.approx(simulated, rel=0.045)
    assert predicted_variance(p, G, n) == pytest.approx((4 / 20 + 1 / 16) / 4)


def test_predicted_variance_leaves_out_prompts_without_a_gradient_and_is_infinite_without_samples() -> None:
    p, G = np.array([0.5, 0.0, 0.5]), np.array([1.0, 3.0, 0.0])
    assert predicted_variance(p, G, np.array([2, 1, 0])) == pytest.approx(1 / 9)
    assert predicted_variance(p, G, np.array([0, 1, 2])) == math.inf


PAPER = {"policy": "gvm_paper"}


def observed(allocation: AllocationSpec) -> Posterior:
    posterior = Posterior()
    outcomes = (
        PromptOutcome(id="easy", num_samples=8, num_accepted=8, grad_norms=(1.0,) * 8),
        PromptOutcome(id="hard", num_samples=8, num_accepted=1, grad_norms=(3.0,)),
        PromptOutcome(id="hopeless", num_samples=8, num_accepted=0),
    )
    request = ObserveRequest(iteration=0, key="pilot", stage="pilot", policy_version=0, outcomes=outcomes)
    posterior.observe(request, allocation)
    return posterior


def plan_of(allocation: AllocationSpec, ids: tuple[str, ...], budget: int) -> Plan:
    request = PlanRequest(iteration=0, key="main", policy_version=0, prompt_ids=ids, budget=budget)
    return make_plan(allocation, observed(allocation), request)


def test_a_gvm_plan_predicts_less_variance_than_the_uniform_one_and_spends_on_the_noisy_prompt() -> None:
    plan = plan_of(AllocationSpec(**PAPER, samples_per_prompt=16), ("hard", "easy"), 16)
    assert plan.accept_rates == (0.2, 0.9)
    assert plan.grad_norms == (3.0, 1.0)
    assert plan.num_observed == (8, 8)
    assert plan.sample_sizes == (14, 2)  # continuous: 16 · 6.624/(6.624 + 1.054) = 13.8
    assert plan.predicted_variance == pytest.approx((9 / (14 * 0.2) + 1 / (2 * 0.9)) / 4)
    assert plan.predicted_variance_uniform == pytest.approx((9 / (8 * 0.2) + 1 / (8 * 0.9)) / 4)


def test_a_uniform_plan_of_one_sample_per_prompt_gives_each_prompt_one() -> None:
    plan = plan_of(AllocationSpec(policy="uniform", samples_per_prompt=1), ("hard", "easy", "hopeless"), 3)
    assert plan.sample_sizes == (1, 1, 1)
    assert plan.predicted_variance == plan.predicted_variance_uniform


def test_a_plan_counts_prompts_at_floor_and_cap() -> None:
    plan = plan_of(AllocationSpec(**PAPER, samples_per_prompt=6, max_samples=9), ("hard", "easy", "hopeless"), 13)
    assert sum(plan.sample_sizes) == 13
    assert plan.num_at_floor == plan.sample_sizes.count(1)
    assert plan.num_at_cap == plan.sample_sizes.count(9)


def test_a_uniform_policy_predicts_the_uniform_variance() -> None:
    plan = plan_of(AllocationSpec(policy="uniform"), ("hard", "easy"), 9)
    assert plan.sample_sizes == (5, 4)
    assert plan.predicted_variance == plan.predicted_variance_uniform


def test_a_parity_plan_uses_the_pilots_raw_rates_and_no_floor() -> None:
    plan = plan_of(AllocationSpec(**PAPER, parity="reference"), ("hard", "easy", "hopeless"), 24)
    # Scores 3/√0.133 = 8.226 and 1/√1.001 = 0.9995: 21.40 and 2.60 of 24.
    assert plan.accept_rates == (0.125, 1.0, 0.0)
    assert plan.grad_norms == (3.0, 1.0, 0.0)
    assert plan.sample_sizes == (21, 3, 0)


def test_a_parity_plan_needs_a_pilot_in_its_own_iteration() -> None:
    allocation = AllocationSpec(**PAPER, parity="reference")
    posterior = observed(allocation)
    request = PlanRequest(iteration=1, key="main", policy_version=1, prompt_ids=("hard",), budget=8)
    with pytest.raises(ValueError, match="prompt 'hard' has no pilot samples in iteration 1"):
        make_plan(allocation, posterior, request)


@settings(max_examples=300)
@given(
    st.lists(st.tuples(COEFFICIENT, st.integers(0, 4), st.integers(0, 6)), min_size=1, max_size=5),
    st.floats(0, 1),
)
def test_each_prompt_may_have_its_own_floor_and_cap(rows: list[tuple[float, int, int]], share: float) -> None:
    v = [row[0] for row in rows]
    floor = [row[1] for row in rows]
    cap = [row[1] + row[2] for row in rows]
    budget = sum(floor) + round(share * (sum(cap) - sum(floor)))
    sizes = apportion(np.array(v), budget, floor=np.array(floor), cap=np.array(cap)).tolist()
    assert sum(sizes) == budget
    assert all(low <= n <= high for low, n, high in zip(floor, sizes, cap, strict=True))
    best = list(floor)
    for _ in range(budget - sum(floor)):
        open_ = [i for i in range(len(v)) if best[i] < cap[i]]
        open_ = [i for i in open_ if v[i] > 0] or open_
        first = [i for i in open_ if best[i] == 0 and v[i] > 0]
        gain = (lambda i: v[i]) if first else (lambda i: v[i] / (best[i] * (best[i] + 1)) if best[i] else 0.0)
        best[max(first or open_, key=gain)] += 1
    assert objective(v, sizes)[0] == objective(v, best)[0]
    assert objective(v, sizes)[1] == pytest.approx(objective(v, best)[1])


def test_pooled_pilot_samples_count_towards_what_a_prompt_needs() -> None:
    allocation = AllocationSpec(**PAPER, samples_per_prompt=16)
    request = PlanRequest(
        iteration=0, key="main", policy_version=0, prompt_ids=("hard", "easy"), budget=16, pooled_sizes=(4, 4)
    )
    plan = make_plan(allocation, observed(allocation), request)
    # Of 24 in all the continuous optimum is 20.7 and 3.3, but the easy prompt has 4 already and gets its floor of 1.
    assert plan.sample_sizes == (15, 1)
    assert plan.predicted_variance == pytest.approx((9 / (19 * 0.2) + 1 / (5 * 0.9)) / 4)
    assert plan.predicted_variance_uniform == pytest.approx((9 / (12 * 0.2) + 1 / (12 * 0.9)) / 4)


def test_pooled_sizes_must_be_one_for_each_prompt() -> None:
    allocation = AllocationSpec(**{"policy": "gvm_auto"} | PAPER)
    request = PlanRequest(
        iteration=0, key="main", policy_version=0, prompt_ids=("hard", "easy"), budget=16, pooled_sizes=(4,)
    )
    with pytest.raises(ValueError, match="pooledSizes has 1 entries for 2 prompts"):
        make_plan(allocation, observed(allocation), request)
