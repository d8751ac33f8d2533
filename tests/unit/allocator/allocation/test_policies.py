"""What each policy decides: by hand, against enumeration where it claims an optimum, and on budget for all of them.

Kinds of blocks: a few prompts with beliefs that are worked out by hand; many with beliefs all over.
"""

import hashlib
import itertools
from collections.abc import Callable, Iterator
from dataclasses import replace

import numpy as np
import pytest

from gvm_allocator.allocation.policies import Block, Policy, get_policy
from gvm_allocator.allocation.policies.checking import decide
from gvm_allocator.allocation.policies.greso import kept_chance, rates
from gvm_allocator.allocation.policies.knapsack import gains
from gvm_allocator.allocation.policies.lots import draw_within_budget
from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.stopping_rules import make_rules
from gvm_allocator.service.jobs import Jobs
from gvm_allocator.service.store import Store
from gvm_api.spec import BUILT_IN, AllocationSpec
from gvm_api.stopping import StoppingRule
from gvm_api.wire import LedgerTotals, ObserveRequest, PolicyMemory, PromptOutcome, Rules, RulesRequest

NOTHING = LedgerTotals(num_pilot=0, num_main=0, num_accepted=0, num_unjudged=0, num_tokens=0)
SEQUENTIAL = [name for name, facts in BUILT_IN.items() if facts.is_sequential]


def block(
    a: list[float] | np.ndarray,
    b: list[float] | np.ndarray,
    budget: float,
    *,
    family: str = "rloo",
    seed: int = 0,
    cost: list[float] | None = None,
    **allocation: object,
) -> Block:
    """A block of prompts with Beta(a, b) beliefs."""
    m = len(a)
    return Block(
        prompt_ids=tuple(f"p{i}" for i in range(m)),
        allocation=AllocationSpec.model_validate(allocation),
        family=family,  # type: ignore[arg-type]
        asked=budget,
        budget=budget,
        a=np.array(a, dtype=float),
        b=np.array(b, dtype=float),
        cost=np.ones(m) if cost is None else np.array(cost, dtype=float),
        grad_norm=np.ones(m),
        num_observed=np.zeros(m, dtype=np.int64),
        num_visits=np.zeros(m, dtype=np.int64),
        num_alike=np.zeros(m, dtype=np.int64),
        seed=(seed, 1, 0),
    )


def sizes_of(name: str, a_block: Block) -> list[int]:
    decision = decide(get_policy(name), a_block)
    return decision.first_rounds.tolist()  # type: ignore[no-any-return]


def all_sizes(num: int, budget: int, low: int, high: int) -> Iterator[tuple[int, ...]]:
    return (each for each in itertools.product(range(low, high + 1), repeat=num) if sum(each) == budget)


def observed(outcomes: dict[str, tuple[int, int]], *, version: int) -> ObserveRequest:
    return ObserveRequest(
        iteration=version,
        key="main",
        stage="main",
        policy_version=version,
        outcomes=tuple(
            PromptOutcome(id=name, num_samples=n, num_accepted=k, num_tokens=n * (5 + 10 * (at % 3)))
            for at, (name, (n, k)) in enumerate(outcomes.items())
        ),
    )


def request(num: int, budget: float, *, family: str, seed: int = 3, iteration: int = 3) -> RulesRequest:
    return RulesRequest.model_validate(
        {
            "iteration": iteration,
            "key": "rules",
            "policy_version": iteration,
            "prompt_ids": tuple(f"p{i}" for i in range(num)),
            "budget": budget,
            "seed": seed,
            "family": family,
        }
    )


def seen(num: int = 300) -> Posterior:
    """Prompts of all sorts, visited twice; a sixth never."""
    posterior, generator = Posterior(), np.random.default_rng(8)
    p = generator.beta(0.6, 0.6, num)
    for version in (1, 2):
        posterior.observe(
            observed({f"p{i}": (4, int(generator.binomial(4, p[i]))) for i in range(num) if i % 6}, version=version),
            AllocationSpec(policy="gvm"),
        )
    return posterior


def family_of(name: str) -> str:
    return BUILT_IN[name].families[-1]


def spec_of(name: str, **changes: object) -> AllocationSpec:
    whole = {"samples_per_prompt": 2.0, "max_samples": 32, "policy": name}
    return AllocationSpec.model_validate(whole | changes)


# What the job file knows of policies, and what they say of themselves.


@pytest.mark.parametrize("name", SEQUENTIAL)
def test_policy_attributes_match_the_facts_in_the_spec(name: str) -> None:
    policy, facts = get_policy(name), BUILT_IN[name]
    assert (policy.name, policy.families, policy.is_settled, policy.counts_tokens) == (
        name,
        facts.families,
        facts.is_settled,
        facts.counts_tokens,
    )


# Budgets.


def test_random_selection_meets_the_budget_on_average_and_is_uniform() -> None:
    cost = np.array([1.0, 2.0, 3.0, 4.0])
    draws = np.array([draw_within_budget(cost, 4.0, np.random.default_rng(seed)) for seed in range(8_000)])
    assert draws @ cost @ np.ones(8_000) / 8_000 == pytest.approx(4.0, rel=0.01)
    alike = np.array([draw_within_budget(np.full(5, 2.0), 5.0, np.random.default_rng(seed)) for seed in range(8_000)])
    assert alike.mean(axis=0) == pytest.approx(np.full(5, 0.5), abs=0.02)
    assert draw_within_budget(cost, 10.0, np.random.default_rng(0)).all()
    assert not draw_within_budget(cost, 0.0, np.random.default_rng(0)).any()


def test_random_selection_costs_within_one_prompt_of_the_budget() -> None:
    cost = np.random.default_rng(1).uniform(1, 5, 200)
    for seed in range(50):
        assert abs(cost[draw_within_budget(cost, 150.0, np.random.default_rng(seed))].sum() - 150.0) < 5.0


@pytest.mark.parametrize("name", SEQUENTIAL)
def test_expected_totals_meet_the_budget_to_a_percent(name: str) -> None:
    posterior = seen()
    spec = spec_of(name)
    totals = [
        sum(make_rules(spec, posterior, NOTHING, request(300, 600.0, family=family_of(name), seed=seed)).expected_sizes)
        for seed in range(24)
    ]
    assert np.mean(totals) == pytest.approx(600.0, rel=0.01)


@pytest.mark.parametrize("name", ["gvm", "first_accept", "pilot_commit", "dapo_filter"])
def test_simulated_sample_counts_match_the_expected_sizes(name: str) -> None:
    posterior, spec = seen(), spec_of(name)
    rules = make_rules(spec, posterior, NOTHING, request(300, 600.0, family=family_of(name)))
    belief = posterior.believe_beta(rules.prompt_ids, spec, policy_version=3)
    generator = np.random.default_rng(2)
    totals = []
    for _ in range(60):
        p = generator.beta(belief.a, belief.b)
        totals.append(sum(drawn_by(rules.rule(at), p[at], generator) for at in range(300)))
    assert np.mean(totals) == pytest.approx(sum(rules.expected_sizes), rel=0.02)


def drawn_by(rule: StoppingRule, p: float, generator: np.random.Generator) -> int:
    n = k = 0
    while more := rule.next_round(n, k):
        n, k = n + more, k + int(generator.binomial(more, p))
    return n


@pytest.mark.parametrize("name", ["gvm", "first_accept", "dapo_filter", "greso", "pilot_commit"])
def test_a_budget_in_tokens_is_met_by_what_samples_are_expected_to_cost(name: str) -> None:
    posterior = seen()
    spec = spec_of(name, tokens_per_prompt=25.0)
    costs = []
    for seed in range(24):
        rules = make_rules(spec, posterior, NOTHING, request(300, 7_500.0, family=family_of(name), seed=seed))
        costs.append(rules.pacing.expected)
    assert np.mean(costs) == pytest.approx(7_500.0, rel=0.01)


@pytest.mark.parametrize("name", SEQUENTIAL)
def test_rules_are_deterministic_for_a_given_seed(name: str) -> None:
    spec = spec_of(name)

    def rules(seed: int) -> Rules:
        return make_rules(spec, seen(), NOTHING, request(300, 600.0, family=family_of(name), seed=seed))

    assert rules(3).model_dump_json() == rules(3).model_dump_json()
    assert (rules(3).first_rounds != rules(4).first_rounds) == (name != "uniform")


@pytest.mark.parametrize(
    "name", ["first_accept", "dapo_filter", "greso", "cures", "bernoulli", "knapsack", "pilot_commit"]
)
def test_unspendable_budget_names_the_limiting_setting(name: str) -> None:
    spec = spec_of(name, max_samples=8, group_size=8, pilot_samples=2, samples_per_prompt=8.0)
    a_block = block([1.0] * 5, [9.0] * 5, 200.0, family=family_of(name), **spec.model_dump(exclude_defaults=True))
    bound = decide(get_policy(name), a_block).bound
    assert "samples of a budget of 200; lower samplesPerPrompt" in bound


def test_carried_over_budget_causes_no_underspending_warning() -> None:
    a_block = replace(block([1.0] * 5, [9.0] * 5, 200.0), budget=300.0)
    assert a_block.unspent(250.0, "5 prompts") == ""
    assert a_block.unspent(199.0, "5 prompts").startswith("5 prompts are expected to spend 199 samples of a budget of")


def test_policy_inputs_are_read_only() -> None:
    with pytest.raises(ValueError, match="read-only"):
        block([1.0], [1.0], 1.0).a[0] = 5.0


# uniform and gvm: a change of what they decide is a change that users see.


def test_uniform_and_gvm_decide_the_same_from_release_to_release() -> None:
    def digest(rules: Rules) -> str:
        return hashlib.sha256(repr((rules.first_rounds, rules.limits)).encode()).hexdigest()[:16]

    gvm = make_rules(spec_of("gvm"), seen(), NOTHING, request(300, 600.0, family="raft"))
    assert (digest(gvm), gvm.num_explored, gvm.max_samples) == FROZEN["gvm"][:3]
    assert (gvm.price, gvm.predicted_error, sum(gvm.expected_sizes)) == pytest.approx(FROZEN["gvm"][3:], rel=1e-12)
    contrast = make_rules(spec_of("gvm"), seen(), NOTHING, request(300, 600.0, family="rloo"))
    assert (digest(contrast), contrast.num_explored, contrast.max_samples) == FROZEN["contrast"][:3]
    assert (contrast.price, contrast.predicted_error, sum(contrast.expected_sizes)) == pytest.approx(
        FROZEN["contrast"][3:], rel=1e-12
    )
    uniform = make_rules(spec_of("uniform"), seen(), NOTHING, request(300, 600.0, family="raft"))
    assert (set(uniform.first_rounds), set(uniform.limits), uniform.max_samples) == ({2}, {()}, 2)
    assert uniform.predicted_error == uniform.predicted_error_uniform == pytest.approx(FROZEN["uniform"][0], rel=1e-12)


FROZEN: dict[str, tuple] = {
    "gvm": ("9afe222d38f39686", 58, 16, 0.00508986108262352, 0.0007279455302204875, 598.765562967758),
    "contrast": ("ddb0e69860cfb89f", 14, 16, 0.0003689920264974647, 6.436316474271926e-05, 599.1886016803841),
    "uniform": (0.00096556953494132,),
}
"""Rules, prompts explored, the cap; then price, predicted error and samples."""


# first_accept.


def test_first_accept_goes_on_until_the_first_accepted_sample() -> None:
    policy_settings = {"policy": "first_accept", "samples_per_prompt": 2, "max_samples": 2}
    a_block = block([1.0, 1.0], [1.0, 3.0], 100.0, family="raft", **policy_settings)
    decision = decide(get_policy("first_accept"), a_block)
    assert decision.first_rounds.tolist() == [1, 1]
    assert decision.limits.tolist() == [[2], [2]]
    # 1 + P(rejected): 1 + 1/2, and 1 + 3/4.
    assert "expected to spend 3 samples" in decision.bound


def test_first_accept_is_not_made_for_algorithms_that_contrast() -> None:
    with pytest.raises(ValueError, match="policy first_accept is made for the family raft"):
        make_rules(spec_of("first_accept"), Posterior(), NOTHING, request(4, 8.0, family="rloo"))


# dapo_filter.


def test_dapo_filter_draws_groups_and_asks_for_both_verdicts() -> None:
    spec = spec_of("dapo_filter", group_size=4)
    rules = make_rules(spec, Posterior(), NOTHING, request(100, 200.0, family="raft"))
    assert sorted(set(rules.first_rounds)) == [0, 4]
    assert sum(rules.first_rounds) == 200
    assert (rules.is_settled, rules.needs_both_verdicts, set(rules.limits)) == (True, True, {()})


# greso.


def test_greso_keep_probability_decays_with_the_streak_of_uniform_visits() -> None:
    assert kept_chance(np.array([0, 1, 2, 9, -1, -2]), 0.5, 0.8).tolist() == pytest.approx(
        [1, 0.5, 0.25, 0.01, 0.8, 0.64]
    )


def test_greso_keeps_prompts_at_the_stated_probabilities() -> None:
    num = 3_000
    a_block = replace(
        block([1.0] * num, [1.0] * num, 1e9, policy="greso"),
        num_alike=np.repeat([0, 1, -2], 1_000),
        memory=(0.5, 0.8),
    )
    is_sampled = np.array(sizes_of("greso", a_block)) == 8
    assert is_sampled[:1_000].all()
    assert is_sampled[1_000:2_000].mean() == pytest.approx(0.5, abs=0.04)
    assert is_sampled[2_000:].mean() == pytest.approx(0.64, abs=0.04)


def test_greso_adapts_its_probabilities_to_the_latest_visits() -> None:
    a_block = replace(block([1.0], [1.0], 8.0, policy="greso"), num_observed=np.array([4]), memory=(0.5, 0.5))
    solved = replace(a_block, newest=(np.full(12, 8.0), np.array([8.0] * 2 + [4.0] * 10)))
    assert rates(solved) == pytest.approx((0.49, 0.51))
    hopeless = replace(a_block, newest=(np.full(12, 8.0), np.array([0.0] * 3 + [4.0] * 9)))
    assert rates(hopeless) == pytest.approx((0.51, 0.49))
    assert rates(replace(solved, memory=(0.05, 0.95))) == (0.05, 0.95)
    assert rates(replace(solved, memory=(), num_observed=np.array([0]))) == (0.5, 0.5)


def test_streak_counts_consecutive_visits_with_uniform_verdicts() -> None:
    posterior, spec = Posterior(), AllocationSpec(policy="gvm")
    runs = {"solved": [(4, 4), (4, 4), (2, 2)], "turned": [(4, 4), (4, 0)], "mixed": [(4, 4), (4, 1)], "once": [(4, 0)]}
    for version in range(3):
        now = {name: visits[version] for name, visits in runs.items() if version < len(visits)}
        posterior.observe(observed(now, version=version), spec)
    assert posterior.num_alike([*runs, "never"]).tolist() == [3, -1, 0, -1, 0]
    again = Posterior(posterior.ids, posterior.rows(posterior.ids), posterior.visit_log.rows())
    assert again.num_alike([*runs]).tolist() == [3, -1, 0, -1]


def test_late_observation_counts_towards_the_same_visit() -> None:
    posterior, spec = Posterior(), AllocationSpec(policy="gvm")
    posterior.observe(observed({"p": (2, 2)}, version=0), spec)
    posterior.observe(observed({"p": (2, 2)}, version=1), spec)
    assert posterior.num_alike(["p"]).tolist() == [2]
    late = observed({"p": (2, 0)}, version=1).model_copy(update={"key": "late"})
    posterior.observe(late, spec)
    assert posterior.num_alike(["p"]).tolist() == [0]


def test_greso_resumes_exactly_from_a_snapshot(tmp_path) -> None:
    spec = spec_of("greso", group_size=2)
    jobs = Jobs(Store(tmp_path / "a.db"))
    jobs.register("j", spec, "rloo")
    for iteration in range(3):
        rules, _ = jobs.rules("j", request(40, 40.0, family="rloo", iteration=iteration))
        outcomes = {
            name: (n, n * (at % 2))
            for at, (name, n) in enumerate(zip(rules.prompt_ids, rules.first_rounds, strict=True))
            if n
        }
        jobs.observe("j", observed(outcomes, version=iteration))
    snapshot = jobs.snapshot("j")
    other = Jobs(Store(tmp_path / "b.db"))
    other.restore("j", snapshot)
    wanted = request(40, 40.0, family="rloo", iteration=3)
    assert jobs.rules("j", wanted)[0] == other.rules("j", wanted)[0]
    # All visits have one verdict, half of them either: both chances fall from the second block on.
    assert other.totals("j").memory.policy == "greso"
    assert other.totals("j").memory.values == pytest.approx((0.47, 0.47))


def test_a_policy_does_not_see_what_another_one_kept() -> None:
    spec = spec_of("greso", group_size=2)
    kept = NOTHING.model_copy(update={"memory": PolicyMemory(policy="other", values=(0.1, 0.2))})
    assert make_rules(spec, Posterior(), kept, request(4, 8.0, family="raft")).memory.values == (0.5, 0.5)


# bernoulli, cures, knapsack: against every allocation there is.


def uncertain(a: np.ndarray, b: np.ndarray, function: Callable[[np.ndarray], np.ndarray]) -> np.ndarray:
    """The mean of a function of p under Beta(a, b), by the midpoint rule."""
    p = (np.arange(20_000) + 0.5) / 20_000
    density = p ** (a[:, None] - 1) * (1 - p) ** (b[:, None] - 1)
    return (density * function(p)).sum(axis=1) / density.sum(axis=1)


A, B = [1.0, 3.0, 8.0, 1.0], [1.0, 2.0, 2.0, 9.0]


@pytest.mark.parametrize("budget", [8, 13, 20])
def test_bernoulli_has_the_least_variance_of_all_allocations(budget: int) -> None:
    sizes = sizes_of("bernoulli", block(A, B, budget, policy="bernoulli", group_size=2, max_samples=9))
    v = uncertain(np.array(A), np.array(B), lambda p: p * (1 - p))

    def variance(n: tuple[int, ...]) -> float:
        return float((v / (np.array(n) - 1)).sum())

    assert sum(sizes) == budget
    assert variance(tuple(sizes)) == pytest.approx(min(map(variance, all_sizes(4, budget, 2, 9))), rel=1e-6)


def test_bernoulli_by_hand() -> None:
    # Nearly certain beliefs of p = .5 and .9: a = .25 and .09, roots 5 : 3, and n − 1 shares 16 samples as 10 : 6.
    sizes = sizes_of("bernoulli", block([5e6, 9e6], [5e6, 1e6], 18, policy="bernoulli"))
    assert sizes == [11, 7]


@pytest.mark.parametrize("budget", [8, 13, 20])
def test_cures_has_the_least_variance_of_all_allocations(budget: int) -> None:
    a_block = replace(
        block(A, B, budget, policy="cures", group_size=2, max_samples=9), grad_norm=np.array([1.0, 2.0, 0.5, 3.0])
    )
    sizes = sizes_of("cures", a_block)
    v = uncertain(np.array(A), np.array(B), lambda p: p * (1 - p)) * a_block.grad_norm**2

    def variance(n: tuple[int, ...]) -> float:
        return float((v / np.array(n)).sum())

    assert sum(sizes) == budget
    assert variance(tuple(sizes)) == pytest.approx(min(map(variance, all_sizes(4, budget, 2, 9))), rel=1e-6)


def test_cures_draws_prompts_of_middling_difficulty_more_often() -> None:
    # √(p(1−p)) = .5 and .3: weights e^2.5 and e^1.5, so one of the two is the first in e/(1 + e) of the draws.
    first = [
        sizes_of("cures", block([5e6, 9e6], [5e6, 1e6], 8, seed=seed, policy="cures"))[0] > 0 for seed in range(3_000)
    ]
    assert np.mean(first) == pytest.approx(np.e / (1 + np.e), abs=0.025)


def test_knapsack_gains_match_a_hand_calculation() -> None:
    assert gains(np.array([1.0]), np.array([1.0]), 3)[0] == pytest.approx([1 / 60])
    p, marginal_gains = 0.3, gains(np.array([3e6]), np.array([7e6]), 6)[0]
    value = [(1 - p**n - (1 - p) ** n) * p * (1 - p) ** 2 for n in range(2, 7)]
    assert marginal_gains.tolist() == pytest.approx(np.diff(value).tolist(), rel=1e-5)


@pytest.mark.parametrize("budget", [8, 13, 20])
def test_knapsack_has_the_greatest_value_of_all_allocations(budget: int) -> None:
    sizes = sizes_of("knapsack", block(A, B, budget, policy="knapsack", group_size=2, max_samples=9))
    a, b = np.array(A), np.array(B)
    table = {n: uncertain(a, b, lambda p, n=n: (1 - p**n - (1 - p) ** n) * p * (1 - p) ** 2) for n in range(2, 10)}

    def value(n: tuple[int, ...]) -> float:
        return sum(float(table[size][at]) for at, size in enumerate(n))

    assert sum(sizes) == budget
    assert value(tuple(sizes)) == pytest.approx(max(map(value, all_sizes(4, budget, 2, 9))), rel=1e-6)


@pytest.mark.parametrize("name", ["cures", "bernoulli", "knapsack"])
def test_a_wide_block_has_as_many_groups_as_the_budget_pays_for(name: str) -> None:
    sizes = np.array(sizes_of(name, block([1.0] * 100, [2.0] * 100, 160.4, policy=name, samples_per_prompt=1)))
    assert (sizes > 0).sum() == 20
    assert sizes.sum() in (160, 161)
    assert sizes[sizes > 0].min() >= 2


@pytest.mark.parametrize("name", ["cures", "bernoulli", "knapsack"])
@pytest.mark.parametrize("budget", [0.3, 1.2, 2.0, 3.0, 7.9])
def test_a_budget_below_one_group_is_no_error(name: str, budget: float) -> None:
    assert sum(sizes_of(name, block([1.0] * 3, [2.0] * 3, budget, policy=name))) in (0, 2, 3, 7, 8)


# pilot_commit.


def test_pilot_commit_goes_on_where_the_pilot_is_neither_hopeless_nor_solved() -> None:
    a_block = block([1.0], [1.0], 100.0, policy="pilot_commit", pilot_samples=4, group_size=8, samples_per_prompt=8)
    decision = decide(get_policy("pilot_commit"), a_block)
    assert (decision.first_rounds.tolist(), decision.looks) == ([4], (8,))
    rule = StoppingRule(looks=(4, *decision.looks), limits=tuple(decision.limits[0].tolist()))
    assert [rule.next_round(4, k) for k in range(5)] == [0, 4, 4, 4, 0]
    assert [rule.next_round(8, k) for k in range(9)] == [0] * 9
    # Under Beta(1, 1) three of the five counts are committed to: 4 + 4·3/5.
    assert "expected to spend 6 samples" in decision.bound


def test_pilot_commit_continues_between_one_eighth_and_three_quarters_accepted() -> None:
    a_block = block([1.0], [1.0], 9.0, policy="pilot_commit", pilot_samples=16, group_size=32)
    limits = decide(get_policy("pilot_commit"), a_block).limits[0]
    assert np.flatnonzero(limits).tolist() == list(range(2, 13))


def test_every_policy_is_a_class_of_its_own() -> None:
    assert len({type(get_policy(name)) for name in SEQUENTIAL}) == len(SEQUENTIAL)
    assert all(isinstance(get_policy(name), Policy) for name in SEQUENTIAL)


@pytest.mark.parametrize(("most", "looks"), [(6, (6,)), (7, (6, 7)), (12, (6, 10, 12))])
@pytest.mark.parametrize("family", ["raft", "rloo"])
def test_rounds_grow_and_no_prompt_gets_more_than_max_samples(family: str, most: int, looks: tuple[int, ...]) -> None:
    spec = AllocationSpec(policy="gvm", samples_per_prompt=6.0, max_samples=most)
    rules = make_rules(spec, seen(), NOTHING, request(300, 6.0 * 300, family=family))
    assert (rules.looks, rules.max_samples) == (looks, most)
    assert max(rules.rule(at).max_samples for at in range(300)) <= most
