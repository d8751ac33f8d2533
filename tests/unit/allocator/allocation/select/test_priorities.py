"""Each term of gvm_auto's formula, against a numerical integral or the frequencies of its choices."""

from dataclasses import replace

import numpy as np
import pytest
from in_memory_allocator import InMemoryAllocator
from scipy.stats import beta

from gvm_allocator.allocation.interface import Block
from gvm_allocator.allocation.select.policy import GvmAuto, priorities
from gvm_api.spec import AllocationSpec
from gvm_api.wire import ObserveRequest, PromptOutcome, RulesRequest, SampleCosts

A, B = np.array([1.0, 2.0, 9.0, 1.5]), np.array([1.0, 7.0, 2.0, 30.0])


def block(a=A, b=B, *, budget=4.0, exploration=0.1, **fields):
    zeros = np.zeros(len(a), dtype=np.int64)
    unvisited = Block(
        prompt_ids=tuple(map(str, range(len(a)))),
        allocation=AllocationSpec(policy="gvm_auto", exploration=exploration),
        family="rloo",
        asked=budget,
        budget=budget,
        a=np.array(a, dtype=float),
        b=np.array(b, dtype=float),
        num_observed=zeros,
        num_visits=zeros,
        seed=(0,),
    )
    return replace(unvisited, **fields)


def thinned(share):
    return SampleCosts(rejected_share=share)


@pytest.mark.parametrize(
    ("fields", "of_rejected"),
    [
        ({"family": "raft"}, 0),
        ({"family": "rloo"}, 1),
        ({"fits_baseline": True}, 1 / 2.4),
        ({"fits_baseline": True, "costs": thinned(0.25)}, 0.25 / 2.4),
    ],
    ids=["raft", "grpo", "fitted baseline", "thinned baseline"],
)
def test_priority_matches_the_numerical_integral_over_the_belief(fields, of_rejected):
    p = (np.arange(20_000)[:, None] + 0.5) / 20_000
    value = (beta.pdf(p, A, B) * p * (1 - p) * (1 - p + of_rejected * p)).mean(axis=0)
    assert priorities(block(**fields)) == pytest.approx(value, rel=1e-4)


def test_grpo_prefers_a_rate_of_one_half_and_raft_one_third():
    rates = np.arange(1, 60) / 60
    certain = {family: block(1e6 * rates, 1e6 * (1 - rates), family=family) for family in ("rloo", "raft")}
    assert [rates[priorities(prompts).argmax()] for prompts in certain.values()] == pytest.approx([1 / 2, 1 / 3])


def test_earlier_samples_lower_the_priority():
    visited = block(num_observed=np.array([0, 8, 56, 208]))
    assert priorities(visited) / priorities(block()) == pytest.approx([1, 2 ** (-2 / 3), 1 / 4, 1 / 9])


def test_samples_that_will_not_be_judged_are_worth_nothing():
    shares = np.array([1.0, 0.5, 0.1, 0.01])
    assert priorities(block(judged_share=shares)) == pytest.approx(shares * priorities(block()))


def test_prompts_whose_samples_were_not_judged_are_chosen_only_for_exploration():
    allocator, ids = InMemoryAllocator(AllocationSpec(policy="gvm_auto")), tuple(map(str, range(800)))
    outcomes = tuple(PromptOutcome(id=name, num_samples=4, num_accepted=0, num_unjudged=4) for name in ids[:400])
    allocator.observe(ObserveRequest(iteration=0, key="main", stage="main", policy_version=0, outcomes=outcomes))
    request = RulesRequest(
        iteration=1, key="rules", policy_version=1, prompt_ids=ids, budget=400, family="rloo", seed=1
    )
    sizes = np.array(allocator.rules(request).first_rounds)
    assert np.count_nonzero(sizes[:400]) == pytest.approx(0.1 * np.count_nonzero(sizes) / 2, abs=1)


@pytest.mark.parametrize(("focus", "power"), [(0, 2), (0.5, 5.5), (1, 9)])
def test_the_focus_sets_the_power_of_the_priority(focus, power):
    judged, ones = np.repeat([1.0, 0.8], 2000), np.ones(4000)
    sizes = GvmAuto().decide(block(ones, ones, budget=4000, judged_share=judged, focus=focus)).first_rounds
    assert sizes[2000:].sum() / sizes[:2000].sum() == pytest.approx(0.8**power, rel=0.01)


@pytest.mark.parametrize("exploration", [0.1, 0.4])
def test_exploration_is_a_share_of_the_chance_under_a_random_choice(exploration):
    solved = np.repeat([1.0, 1000.0], 400)
    decision = GvmAuto().decide(block(solved, np.ones(800), budget=800, exploration=exploration))
    assert decision.is_explored.tolist() == [False] * 400 + (decision.first_rounds[400:] > 0).tolist()
    assert decision.is_explored.sum() == pytest.approx(exploration * 400 / 4, abs=1)


def test_equal_prompts_are_chosen_equally_often_over_seeds():
    ones = np.ones(4)
    choices = [GvmAuto().decide(block(ones, ones, seed=(seed,))).first_rounds > 0 for seed in range(200)]
    assert np.mean(choices, axis=0) == pytest.approx(0.25, abs=0.1)


def test_a_policy_cannot_change_what_it_is_told():
    with pytest.raises(ValueError, match="read-only"):
        block().a[0] = 5.0


def test_a_budget_below_one_group_still_samples_one():
    assert all(GvmAuto().decide(block(budget=1.0, seed=(seed,))).first_rounds.sum() == 4 for seed in range(10))
