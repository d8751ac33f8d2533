"""Stopping rules at a price: their tables, and what they draw on average, against every sequence of verdicts."""

from dataclasses import replace
from itertools import product

import numpy as np
import pytest

from gvm_allocator.allocation.estimates.error_formulas import raft_error
from gvm_allocator.allocation.estimates.expected import expected_results
from gvm_allocator.allocation.estimates.lengths import Lengths
from gvm_allocator.allocation.rounds.price import PricedRules, solve
from gvm_allocator.allocation.rounds.rules import Worth, limits_at, worth
from gvm_api.stopping import StoppingRule

ONE_BY_ONE = tuple(range(1, 9))


def enumerated(rule: StoppingRule, a: float, b: float, noise: float) -> tuple[float, float]:
    """Mean size and error over every sequence of verdicts, each with its probability under Beta(a, b)."""
    size = error = 0.0
    for verdicts in product((0, 1), repeat=rule.max_samples):
        chance, n, k = 1.0, 0, 0
        for verdict in verdicts:
            p = (a + k) / (a + b + n)
            chance *= p if verdict else 1 - p
            n, k = n + 1, k + verdict
        n = k = 0
        while more := rule.next_round(n, k):
            k, n = k + sum(verdicts[n : n + more]), n + more
        size += chance * n
        error += chance * float(raft_error(*(np.array([x], float) for x in (a, b, n, k, noise)))[0])
    return size, error


@pytest.mark.parametrize(
    ("looks", "limits"),
    [
        ((1, 2, 3, 4, 5, 6), (6,)),
        ((1, 2, 3, 5, 6), (5, 3)),
        ((4, 8), (8, 8, 8)),
        ((2, 5, 8), (8, 5)),
        ((1, 3, 5, 7), (3, 7)),
        ((3,), ()),
    ],
)
@pytest.mark.parametrize(("a", "b"), [(1.0, 1.0), (0.3, 2.0)])
def test_expected_sizes_and_errors_are_those_of_all_sequences(
    looks: tuple[int, ...], limits: tuple[int, ...], a: float, b: float
) -> None:
    rule = StoppingRule(looks=looks, limits=limits)
    table = np.array([[*limits, 0]])
    expectation = expected_results(
        np.array([a]),
        np.array([b]),
        table,
        looks=looks,
        error=lambda a, b, n, k: raft_error(a, b, n, k, np.array(0.3)),
    )
    assert (expectation.sizes[0], expectation.errors[0]) == pytest.approx(enumerated(rule, a, b, 0.3))


def table_of(a: list[float], b: list[float], *, noise: float = 0.0, cap: int = 8) -> Worth:
    m = len(a)
    looks = tuple(range(1, cap + 1))
    return worth(np.array(a), np.array(b), Lengths.same(np.ones(m)), np.full(m, noise), family="raft", looks=looks)


def priced(values: Worth, cost: np.ndarray, budget: float, exploration: float = 0.1) -> PricedRules:
    def worth_of(part: slice | np.ndarray) -> Worth:
        chosen = {name: getattr(values, name)[part] for name in ("first", "later", "a", "b")}
        return replace(values, **chosen)

    return solve(
        worth_of,
        cost,
        budget,
        first_round=1,
        has_one_round=len(values.looks) == 1,
        exploration=exploration,
        generator=np.random.default_rng(1),
    )


def test_sampling_continues_while_the_next_gain_exceeds_the_price() -> None:
    values = table_of([1.0], [1.0])
    price = float(values.later[0, 4, 0])
    is_sampled, limits = limits_at(values, np.array([price * 0.999]))
    assert (bool(is_sampled[0]), limits.tolist()) == (False, [[5]]) or limits[0, 0] == 5


def test_solved_prompts_are_left_out_and_hopeless_ones_given_up() -> None:
    values = table_of([20.0, 1.0, 0.1], [0.5, 1.0, 12.0])
    is_sampled, limits = limits_at(values, np.full(3, 0.03))
    assert is_sampled.tolist() == [False, True, False]
    assert limits[1, 0] == 8


def test_where_accepted_responses_vary_more_than_one_is_drawn() -> None:
    alike, varied = table_of([1.0], [1.0]), table_of([1.0], [1.0], noise=3.0)
    price = np.array([0.001])
    assert limits_at(alike, price)[1].shape[1] == 1
    assert limits_at(varied, price)[1][0, 1] > 2


@pytest.mark.parametrize("budget", [100.0, 400.0, 1500.0])
@pytest.mark.parametrize("noise", [0.0, 0.1])
def test_the_price_meets_the_budget_and_simulated_verdicts_spend_it(budget: float, noise: float) -> None:
    generator = np.random.default_rng(7)
    a, b = generator.uniform(0.1, 3, 1000), generator.uniform(0.1, 3, 1000)
    values = worth(a, b, Lengths.same(np.ones(1000)), np.full(1000, noise), family="raft", looks=ONE_BY_ONE)
    priced_rules = priced(values, np.ones(1000), budget, 0.1)
    assert priced_rules.is_met
    assert priced_rules.sizes.sum() == pytest.approx(budget, rel=0.05)  # who is explored is drawn by lot
    drawn = []
    for _ in range(40):
        p = generator.beta(a, b)
        total = 0
        for i in np.flatnonzero(priced_rules.is_sampled):
            rule, n, k = StoppingRule(looks=ONE_BY_ONE, limits=tuple(priced_rules.limits[i])), 0, 0
            while rule.next_round(n, k):
                n, k = n + 1, k + int(generator.random() < p[i])
            total += n
        drawn.append(total)
    assert np.mean(drawn) == pytest.approx(priced_rules.sizes.sum(), abs=4 * np.std(drawn) / 40**0.5)


def test_prompts_that_are_not_worth_the_price_share_a_tenth_of_the_budget() -> None:
    a, b = (
        np.concatenate([np.full(500, 30.0), np.full(500, 1.0)]),
        np.concatenate([np.full(500, 0.1), np.full(500, 1.0)]),
    )
    values = worth(a, b, Lengths.same(np.ones(1000)), np.zeros(1000), family="raft", looks=ONE_BY_ONE)
    priced_rules = priced(values, np.ones(1000), 600.0, 0.1)
    assert 35 <= priced_rules.is_explored.sum() <= 90
    assert priced_rules.is_explored[:500].sum() > 0.7 * priced_rules.is_explored.sum()
    none = priced(values, np.ones(1000), 600.0, 0.0)
    assert not none.is_explored.any()
    assert not none.is_sampled[:500].any()


def test_budget_is_met_even_if_all_beliefs_are_identical() -> None:
    values = table_of([1.0] * 400, [1.0] * 400)
    totals = [priced(values, np.ones(400), budget, 0.0).sizes.sum() for budget in (100.0, 200.0, 300.0)]
    assert totals == pytest.approx([100, 200, 300], rel=0.03)


def test_a_kind_of_prompt_below_the_price_still_gets_its_share() -> None:
    """If it got no samples, the model would unlearn it while it trains on the other kinds."""
    rates = np.repeat([0.5, 0.25, 0.12, 0.06, 0.03], 4000)
    values = table_of(list(10 * rates), list(10 * (1 - rates)), cap=1)
    priced_rules = priced(values, np.ones(rates.size), 3000.0, 0.0)
    shares = priced_rules.is_sampled.reshape(5, -1).mean(axis=1)
    expected_shares = 1 - np.exp(-((values.first.reshape(5, -1)[:, 0] / priced_rules.price) ** 2))
    assert shares == pytest.approx(expected_shares, abs=4 * 0.5 / 4000**0.5)
    assert (shares > 0.005).all()


def test_budget_above_all_caps_is_reported_as_unmet() -> None:
    values = table_of([1.0] * 10, [1.0] * 10)
    priced_rules = priced(values, np.ones(10), 80.0, 0.1)
    assert not priced_rules.is_met
    assert priced_rules.is_sampled.all()


def test_expensive_prompts_get_fewer_samples() -> None:
    cost = np.array([1.0] * 200 + [10.0] * 200)
    values = worth(np.ones(400), np.ones(400), Lengths.same(cost), np.zeros(400), family="raft", looks=ONE_BY_ONE)
    priced_rules = priced(values, cost, 300.0, 0.0)
    assert priced_rules.sizes[:200].sum() > 10 * priced_rules.sizes[200:].sum()


def test_a_prompt_that_fails_is_given_up_earlier_where_rejected_responses_are_long() -> None:
    """Nothing but the length of rejected responses differs: it counts for more with every failure."""
    one = np.ones(1)
    lengths = [Lengths(accepted=one, rejected=times * one) for times in (1.0, 5.0)]
    even, long = (worth(one, one, each, 0 * one, family="raft", looks=ONE_BY_ONE) for each in lengths)
    per_token = long.later[0, :, 0] / even.later[0, :, 0]
    assert per_token[0] == pytest.approx(1 / 3)  # of the first, half are rejected
    assert (np.diff(per_token) < 0).all()
