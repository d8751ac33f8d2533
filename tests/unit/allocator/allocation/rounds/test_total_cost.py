"""Stopping rules for a total cost, for a fitted baseline, and for the sources of a mixture."""

from copy import deepcopy

import numpy as np
import pytest
from in_memory_allocator import InMemoryAllocator

from gvm_allocator.allocation.estimates.error_formulas import baseline_error
from gvm_allocator.allocation.estimates.lengths import Lengths
from gvm_allocator.allocation.rounds.gains import baseline_gain
from gvm_allocator.allocation.rounds.total_cost import total_cost
from gvm_allocator.service.jobs import Jobs
from gvm_allocator.service.store import Store
from gvm_api.spec import AllocationSpec
from gvm_api.spec.policies import REJECTED_NOISE
from gvm_api.wire import ObserveRequest, PromptOutcome, RulesRequest, SampleCosts

M = 2000
SURE = np.array([1e7])


def allocator_with(**allocation):
    return InMemoryAllocator(AllocationSpec(**{"policy": "gvm"} | allocation))


def asking(budget=M / 4, **fields):
    ids = tuple(f"p{at}" for at in range(M))
    return RulesRequest(iteration=2, key="rules", policy_version=1, prompt_ids=ids, budget=budget, seed=3, **fields)


def rules_of(jobs, **fields):
    return jobs.rules(asking(**fields))


def seen(*outcomes):
    return ObserveRequest(iteration=1, key="main", stage="main", policy_version=0, outcomes=outcomes)


@pytest.mark.parametrize(
    ("estimator", "size", "accepted", "rejected"),
    [("raft", 1, 20 + 5 + 90, 40 + 5), ("baseline", 1, 115, 45 + 150), ("rloo", 4, 21.25 + 78.75, 41.25 + 131.25)],
)
def test_a_sample_costs_its_prefill_its_tokens_and_the_training_that_follows(estimator, size, accepted, rejected):
    lengths = Lengths(accepted=np.array([20.0]), rejected=np.array([40.0]))
    costs = SampleCosts(prefilled=0.5, trained=3, prompt_tokens=(10,))
    cost = total_cost(lengths, costs, SURE, SURE, estimator=estimator, first_round=size)  # 7 of 8 groups are mixed
    assert (cost.accepted[0], cost.rejected[0]) == pytest.approx((accepted, rejected))


def test_a_baseline_that_skips_all_rejected_responses_chooses_prompts_as_raft_does() -> None:
    allocator = allocator_with(memory=8)
    allocator.observe(seen(*(PromptOutcome(id=f"p{at}", num_samples=8, num_accepted=at % 9) for at in range(M))))

    def sizes(rejected_share, **fields):
        costs = SampleCosts(prefilled=0.62, trained=3.1, prompt_tokens=(60,) * M, rejected_share=rejected_share)
        return rules_of(deepcopy(allocator), costs=costs, **fields).first_rounds

    assert sizes(0, family="rloo", fits_baseline=True) == sizes(0) != sizes(1, family="rloo", fits_baseline=True)


def test_sample_costs_favour_short_prompts_at_the_same_sample_count() -> None:
    lengths = np.tile([20, 400], M // 2)
    costs = SampleCosts(prefilled=0.62, trained=3.1, prompt_tokens=lengths.tolist())
    plain, thrifty = (
        np.array(rules_of(allocator_with(), response_tokens=100, costs=c).first_rounds) for c in (None, costs)
    )
    assert thrifty.sum() == pytest.approx(plain.sum(), rel=0.05)
    assert plain @ lengths / plain.sum() == pytest.approx(210, rel=0.1)
    assert thrifty @ lengths / thrifty.sum() < 100


@pytest.mark.parametrize(("most", "size"), [(64, 4), (3, 3)])
@pytest.mark.parametrize("estimator", [{}, {"family": "rloo", "fits_baseline": True}], ids=["raft", "baseline"])
def test_a_width_gives_fewer_prompts_one_larger_round_for_the_same_budget(most, size, estimator) -> None:
    costs = SampleCosts(prefilled=0.62, trained=3.1, prompt_tokens=(60,) * M, width=4)
    rules = rules_of(allocator_with(max_samples=most), costs=costs, **estimator)
    assert set(rules.first_rounds) == set(rules.expected_sizes) == {0, size}
    assert not any(rules.limits)
    assert sum(rules.first_rounds) == pytest.approx(M / 4, rel=0.1)


def test_a_group_is_no_larger_than_the_budget() -> None:
    costs = SampleCosts(prefilled=0.62, trained=3.1, prompt_tokens=(60,) * M, width=64)
    assert max(rules_of(allocator_with(exploration=0), budget=4, costs=costs).first_rounds) == 4


def test_costs_and_sources_must_describe_every_prompt() -> None:
    with pytest.raises(ValueError, match=r"costs\.promptTokens: has 0 entries for 2000 prompts"):
        rules_of(allocator_with(), costs=SampleCosts(prefilled=1, trained=1, prompt_tokens=()))
    with pytest.raises(ValueError, match="sources: has 1 entries for 2000 prompts"):
        rules_of(allocator_with(), sources=("math",))


def test_request_omits_unset_newer_fields_so_the_ledger_recognises_repeats() -> None:
    request = RulesRequest(iteration=1, key="rules", policy_version=0, prompt_ids=("a",), budget=1, seed=0)
    assert not {"fitsBaseline", "costs", "sources"} & request.model_dump().keys()
    assert "source" not in PromptOutcome(id="a", num_samples=1, num_accepted=0).model_dump()


@pytest.mark.parametrize("p", [0.1, 0.5, 0.8])
def test_with_a_baseline_a_sample_is_worth_its_squared_gradient_over_the_least_noise(p) -> None:
    baselines = np.linspace(0, 1, 10_001)
    noise = (p * (1 - baselines) ** 2 + (1 - p) * REJECTED_NOISE * baselines**2).min()
    assert baseline_gain(p * SURE, (1 - p) * SURE, np.zeros(1)) == pytest.approx((p * (1 - p)) ** 2 / noise, rel=1e-4)


@pytest.mark.parametrize("n", [0, 1, 3])
def test_the_error_with_a_baseline_is_that_of_drawn_samples(n) -> None:
    p, noise, draw = 0.3, 0.5, np.random.default_rng(0)
    advantages = (draw.random((200_000, n)) < p) - p
    scores = advantages + np.sqrt(noise) * draw.standard_normal(advantages.shape)  # their means are q and −p
    error = (((advantages * scores).sum(axis=1) / max(n, 1) - p * (1 - p)) ** 2).mean()
    predicted_error = baseline_error(p * SURE, (1 - p) * SURE, np.array([float(n)]), np.zeros(1), np.array([noise]))
    assert predicted_error == pytest.approx(error, rel=0.02)


@pytest.mark.parametrize("size", [0.25, 1, 4])
def test_with_a_baseline_sizes_are_fixed_beforehand_meet_the_budget_and_favour_open_prompts(size) -> None:
    jobs = allocator_with(memory=8, samples_per_prompt=size)
    jobs.observe(seen(*(PromptOutcome(id=f"p{at}", num_samples=8, num_accepted=4 + at % 2 * 4) for at in range(M))))
    rules = rules_of(jobs, budget=size * M, family="rloo", fits_baseline=True)
    sizes = np.array(rules.first_rounds)
    assert rules.is_settled
    assert not any(rules.limits)
    assert sizes.sum() == pytest.approx(rules.pacing.expected)
    assert sizes.sum() == pytest.approx(size * M / 2, rel=0.05), "half, because the observed samples were overspent"
    assert sizes[::2].mean() > 1.5 * sizes[1::2].mean() > 0
    assert (np.median(sizes[sizes > 0]) == 1) == (size <= 1)


OF_THREE_SOURCES = seen(
    *(
        PromptOutcome(id=f"{name}{at}", num_samples=1, num_accepted=at % 100 < percent, num_tokens=n, source=name)
        for name, percent, n in (("easy", 98, 10), ("open", 30, 10), ("long", 30, 200))
        for at in range(300)
    )
)


def mixture():
    jobs = allocator_with(measure_variance=False)
    jobs.observe(OF_THREE_SOURCES)
    return jobs


def test_each_source_has_its_own_prior_and_lengths_under_one_price_and_a_new_one_has_those_of_all() -> None:
    sources = np.repeat(["easy", "open", "long", "new"], M // 4)
    rules = rules_of(mixture(), sources=tuple(sources.tolist()))
    rates, sizes = (np.reshape(each, (4, -1)).mean(axis=1) for each in (rules.accept_rates, rules.first_rounds))
    assert rates == pytest.approx([0.98, 0.3, 0.3, 0.53], abs=0.02)
    assert sizes[1] > 5 * max(sizes[0], sizes[2])


def test_a_small_source_that_is_not_worth_the_price_gets_an_equal_part_of_the_exploration() -> None:
    rules = rules_of(mixture(), budget=M / 2, sources=("easy",) * 100 + ("open",) * (M - 100))
    assert sum(rules.first_rounds[:100]) == pytest.approx(0.05 * sum(rules.first_rounds), rel=0.35)


def test_sources_survive_the_database_and_a_snapshot(tmp_path) -> None:
    jobs, sources = Jobs(Store(tmp_path / "allocator.db")), ("easy", "long") * (M // 2)
    jobs.register("j", AllocationSpec(policy="gvm", measure_variance=False))
    jobs.observe("j", OF_THREE_SOURCES)
    jobs.restore("other", jobs.snapshot("j"))  # a restored job is read from the database
    assert jobs.rules("other", asking(sources=sources))[0] == rules_of(mixture(), sources=sources)
