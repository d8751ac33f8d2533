"""A request for stopping rules, from the posterior to the answer."""

import numpy as np
import pytest

from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.stopping_rules import corrected_budget, make_rules, pacing_ratio
from gvm_allocator.service.jobs import Jobs
from gvm_allocator.service.ledger import ConflictError
from gvm_allocator.service.store import Store
from gvm_api.rounds import CEILING
from gvm_api.spec import AllocationSpec, PriorSpec
from gvm_api.stopping import StoppingRule
from gvm_api.wire import (
    GradientMoments,
    GradientsRequest,
    LedgerTotals,
    ObserveRequest,
    Pacing,
    PromptGradients,
    PromptOutcome,
    Rules,
    RulesRequest,
)

NOTHING = LedgerTotals(num_pilot=0, num_main=0, num_accepted=0, num_unjudged=0, num_tokens=0)
SPEC = AllocationSpec(policy="gvm", samples_per_prompt=0.5, max_samples=8)


def request(num: int = 400, *, budget: float = 200.0, iteration: int = 1, **changes: object) -> RulesRequest:
    fields = {
        "iteration": iteration,
        "key": "rules",
        "policy_version": iteration,
        "prompt_ids": tuple(f"p{i}" for i in range(num)),
        "budget": budget,
        "seed": 3,
    }
    return RulesRequest.model_validate(fields | changes)


def seen(outcomes: dict[str, tuple[int, int]], *, tokens: int = 10, version: int = 0) -> ObserveRequest:
    return ObserveRequest(
        iteration=version,
        key="main",
        stage="main",
        policy_version=version,
        outcomes=tuple(
            PromptOutcome(id=name, num_samples=n, num_accepted=k, num_tokens=n * tokens)
            for name, (n, k) in outcomes.items()
        ),
    )


def rules_after(posterior: Posterior, spec: AllocationSpec = SPEC, **changes: object) -> Rules:
    return make_rules(spec, posterior, NOTHING, request(**changes))  # type: ignore[arg-type]


def drawn(rule: StoppingRule, p: float, generator: np.random.Generator) -> int:
    """Follow the rule for a prompt with acceptance rate p, and return its number of samples."""
    n = k = 0
    while size := rule.next_round(n, k):
        n, k = n + size, k + int(generator.binomial(size, p))
    return n


def test_a_cold_block_spends_its_budget_on_some_prompts_and_leaves_others_out() -> None:
    rules = rules_after(Posterior())
    assert sum(rules.expected_sizes) == pytest.approx(200, rel=0.05)
    assert 0 < sum(first == 0 for first in rules.first_rounds) < 400
    assert rules.bound == ""


@pytest.mark.parametrize("rate", [0.05, 0.3, 0.5])
def test_first_block_meets_its_budget_given_the_expected_rate(rate: float) -> None:
    """Without `expected_rate` it would draw 2.4 times as many samples at a mean p of 0.05."""
    truth = np.random.default_rng(0)
    rates = truth.beta(rate, 1.0 - rate, size=2000)
    rules = rules_after(Posterior(), num=2000, budget=2000.0, expected_rate=rate)
    assert sum(drawn(rules.rule(at), p, truth) for at, p in enumerate(rates)) == pytest.approx(2000, rel=0.15)


def test_a_high_expected_rate_does_not_multiply_the_cost_of_hard_prompts() -> None:
    assert rules_after(Posterior(), expected_rate=0.95) == rules_after(Posterior())


def test_an_expected_rate_is_ignored_once_there_are_results_or_if_the_prior_is_fixed() -> None:
    posterior = Posterior()
    posterior.observe(seen({f"p{i}": (2, 1) for i in range(400)}), SPEC)
    assert rules_after(posterior, expected_rate=0.1) == rules_after(posterior)
    fixed = AllocationSpec(policy="gvm", samples_per_prompt=0.5, max_samples=8, prior=PriorSpec(source="fixed"))
    assert rules_after(Posterior(), fixed, expected_rate=0.1) == rules_after(Posterior(), fixed)


def test_a_small_budget_goes_mostly_to_unsolved_prompts() -> None:
    posterior = Posterior()
    posterior.observe(seen({f"p{i}": (4, 4 if i < 2000 else 2) for i in range(4000)}), SPEC)
    rules = rules_after(posterior, SPEC.model_copy(update={"exploration": 0.0}), num=4000, budget=500.0)
    ratio = sum(rules.expected_sizes[2000:]) / sum(rules.expected_sizes[:2000])
    assert 4 < ratio < 6, "solved prompts get few samples, but are not left out"
    assert rules.num_explored == 0 < rules_after(posterior, num=4000, budget=500.0).num_explored


def test_rules_are_deterministic_for_a_given_seed() -> None:
    assert rules_after(Posterior()) == rules_after(Posterior())
    assert rules_after(Posterior()).first_rounds != rules_after(Posterior(), seed=4).first_rounds


def test_rule_returns_the_stopping_rule_of_a_single_prompt() -> None:
    rules = rules_after(Posterior())
    at = next(i for i, first in enumerate(rules.first_rounds) if first)
    assert rules.rule(at).next_round(0, 0) == 1
    assert rules.rule(at).max_samples <= 8
    left_out = rules.first_rounds.index(0)
    assert rules.rule(left_out).next_round(0, 0) == 0


def test_uniform_gives_every_prompt_the_same_whatever_its_verdicts() -> None:
    rules = rules_after(Posterior(), AllocationSpec(policy="uniform", samples_per_prompt=4), budget=1600.0)
    assert set(rules.first_rounds) == {4}
    assert set(rules.limits) == {()}
    assert rules.predicted_error == rules.predicted_error_uniform > 0


def test_rules_predict_a_smaller_error_than_uniform_sampling() -> None:
    posterior = Posterior()
    posterior.observe(seen({f"p{i}": (4, 4 if i < 260 else 1 if i < 370 else 0) for i in range(400)}), SPEC)
    rules = rules_after(posterior, budget=400.0)
    assert 0 < rules.predicted_error < 0.8 * rules.predicted_error_uniform


def test_a_budget_in_tokens_draws_less_of_what_is_long() -> None:
    spec = AllocationSpec(policy="gvm", tokens_per_prompt=20.0, max_samples=8)
    posterior = Posterior()
    posterior.observe(seen({f"p{i}": (2, 1) for i in range(200)}, tokens=10), spec)
    posterior.observe(seen({f"p{i}": (2, 1) for i in range(200, 400)}, tokens=100), spec)
    rules = rules_after(posterior, spec, budget=8_000.0)
    short, long = sum(rules.expected_sizes[:200]), sum(rules.expected_sizes[200:])
    assert short > 3 * long
    assert rules.pacing.expected == pytest.approx(8_000, rel=0.05)


def test_first_block_under_a_token_budget_uses_the_given_response_length() -> None:
    spec = AllocationSpec(policy="gvm", tokens_per_prompt=20.0, max_samples=8)
    rules = rules_after(Posterior(), spec, budget=8_000.0, response_tokens=40.0)
    assert sum(rules.expected_sizes) == pytest.approx(200, rel=0.05)


@pytest.mark.parametrize(("budget", "first_round"), [(30.0, 1), (160.0, 4)])
def test_rounds_are_as_large_as_the_samples_that_a_budget_in_tokens_stands_for(budget: float, first_round: int) -> None:
    """At 40 tokens a response, 30 tokens for each prompt are 3/4 of a sample, and 160 are four."""
    spec = AllocationSpec(policy="gvm", tokens_per_prompt=budget, max_samples=8)
    rules = rules_after(Posterior(), spec, budget=400 * budget, response_tokens=40.0)
    assert set(rules.first_rounds) - {0} == {first_round}


def test_budget_surplus_or_deficit_is_corrected_gradually() -> None:
    assert corrected_budget(200.0, 0.0) == 200.0
    assert corrected_budget(200.0, 100.0) == 275.0
    assert corrected_budget(200.0, -100.0) == 125.0
    assert corrected_budget(200.0, 9000.0) == 300.0
    assert corrected_budget(200.0, -9000.0) == 100.0


def test_pace_tracks_actual_over_expected_cost_within_a_factor_of_two() -> None:
    assert pacing_ratio(Pacing(), 0.0) == 1.0
    assert pacing_ratio(Pacing(ratio=1.0, expected=400.0, spent=1000.0), 1256.0) == pytest.approx(0.8)
    assert pacing_ratio(Pacing(ratio=0.8, expected=400.0, spent=1000.0), 1320.0) == pytest.approx(0.8)
    assert pacing_ratio(Pacing(ratio=0.5, expected=400.0, spent=0.0), 0.0) == 0.5
    assert pacing_ratio(Pacing(ratio=2.0, expected=10.0, spent=0.0), 1e6) == 2.0


@pytest.mark.parametrize("seed", range(4))
def test_a_run_of_blocks_spends_its_budget_to_a_percent(seed: int) -> None:
    """Beliefs start wrong: a third of the prompts is hopeless, the rest nearly solved, and the policy improves."""
    generator = np.random.default_rng(seed)
    ids = [f"p{i}" for i in range(4000)]
    rates = np.where(generator.random(4000) < 0.35, 0.03, 0.9)
    posterior, totals, num_blocks = Posterior(), NOTHING, 16
    for iteration in range(num_blocks):
        block = generator.permutation(4000)[:800]
        chosen = tuple(ids[i] for i in block)
        rules = make_rules(SPEC, posterior, totals, request(iteration=iteration, prompt_ids=chosen, budget=400.0))
        outcomes = {}
        for at, i in enumerate(block):
            rule, n, k = rules.rule(at), 0, 0
            while more := rule.next_round(n, k):
                n, k = n + more, k + generator.binomial(more, rates[i])
            if n:
                outcomes[ids[i]] = (n, int(k))
        posterior.observe(seen(outcomes, version=iteration), SPEC)
        spent = sum(n for n, _ in outcomes.values())
        assert spent <= CEILING * 400
        totals = totals.model_copy(
            update={"budget": totals.budget + 400.0, "num_main": totals.num_main + spent, "pacing": rules.pacing}
        )
        rates = np.minimum(rates * 1.03, 0.97)
    assert totals.num_main == pytest.approx(400 * num_blocks, rel=0.01)


def test_unspendable_budget_names_the_limiting_setting() -> None:
    rules = rules_after(
        Posterior(), AllocationSpec(policy="gvm", samples_per_prompt=2.0, max_samples=2), num=10, budget=50.0
    )
    assert "10 prompts with up to 2 samples are expected to spend 20 samples of a budget of 50" in rules.bound
    assert rules.bound.endswith("lower samplesPerPrompt or raise maxSamples")


def test_a_budget_beyond_first_accepted_responses_is_spent_on_more_of_them() -> None:
    """8 samples per prompt. Until the first accepted response they draw about two each."""
    rules = rules_after(Posterior(), AllocationSpec(policy="gvm", samples_per_prompt=8), budget=3200.0)
    assert rules.bound == ""
    assert sum(rules.expected_sizes) == pytest.approx(3200, rel=0.02)
    assert max(map(len, rules.limits)) > 1
    tight = rules_after(
        Posterior(), AllocationSpec(policy="gvm", samples_per_prompt=0.75, measure_variance=False), budget=300.0
    )
    assert max(map(len, tight.limits)) == 1


def pairs(num: int, *, noise: float, square: float = 3.0) -> GradientsRequest:
    """One pair of accepted responses of each of the first `num` prompts, ‖μ‖² a quarter of ‖δ‖²."""
    moments = GradientMoments(
        num_responses=2,
        square_sum=2 * square * (0.25 + noise),
        num_pairs=1,
        product_sum=square * 0.25,
        pair_square_sum=square * (0.25 + noise),
    )
    ids = tuple(f"p{i}" for i in range(num))
    return GradientsRequest(
        iteration=0,
        key="gradients",
        policy_version=0,
        prompt_ids=ids,
        num_judged=(4,) * num,
        num_accepted=(2,) * num,
        gradients=tuple(PromptGradients(id=i, accepted=moments) for i in ids),
    )


def half_solved(num: int = 400) -> Posterior:
    """Prompts with p near .5, and no doubt of it."""
    posterior = Posterior()
    posterior.observe(seen({f"p{i}": (400, 200) for i in range(num)}), SURE)
    return posterior


SURE = AllocationSpec(policy="gvm", samples_per_prompt=0.5, max_samples=8, discount=1.0, memory=1000.0)


def test_samples_are_priced_for_the_measured_noise() -> None:
    """Where gradients vary much, a prompt's later accepted responses are worth as much as its first: fewer prompts get
    as many samples as they may. Where they do not, samples go to as many prompts as they suffice for."""
    assert rules_after(half_solved(), SURE, budget=320.0).gradient_noise is None
    firsts = []
    for noise in (0.001, 30.0):
        posterior = half_solved()
        posterior.observe_gradients(pairs(400, noise=noise), SURE)
        rules = rules_after(posterior, SURE, budget=320.0)
        assert rules.gradient_noise == pytest.approx(noise, rel=0.15, abs=0.006)
        assert sum(rules.expected_sizes) == pytest.approx(320, rel=0.1)
        firsts.append(sum(first > 0 for first in rules.first_rounds))
    assert firsts[0] > 2 * firsts[1]


def test_some_prompts_draw_a_second_accepted_response_until_enough_pairs_are_measured() -> None:
    single = PromptGradients(id="p0", accepted=GradientMoments(num_responses=1, square_sum=1.0))

    def extra(num_pairs: int) -> float:
        posterior = half_solved()
        told = (
            pairs(num_pairs, noise=0.0)
            if num_pairs
            else pairs(1, noise=0.0).model_copy(update={"gradients": (single,)})
        )
        posterior.observe_gradients(told, SURE)
        rules = rules_after(posterior, SURE, budget=240.0)
        totals = [sum(rules_after(posterior, SURE, budget=240.0, seed=seed).expected_sizes) for seed in range(8)]
        assert np.mean(totals) == pytest.approx(240, rel=0.05)  # lots decide who is explored, and who goes on
        longer = [limits for limits in rules.limits if len(limits) > 1 and limits[1] == rules.max_samples]
        return len(longer) / sum(first > 0 for first in rules.first_rounds)

    assert 0.02 < extra(0) < 0.2
    assert extra(400) < extra(100) < extra(0)


def test_small_budget_draws_single_samples_and_occasional_pairs() -> None:
    """A prompt that fails is not asked again: there are enough others. The second samples are there to be compared."""
    spec = AllocationSpec(policy="gvm", max_samples=8)
    rules = rules_after(Posterior(), spec, num=4000, budget=2000.0)
    assert sum(rules.expected_sizes) == pytest.approx(2000, rel=0.05)
    assert set(rules.limits) == {()}
    sizes = np.bincount(rules.first_rounds)
    assert len(sizes) == 3
    assert 0.01 < sizes[2] / sizes[1] < 0.1
    for others in (spec.model_copy(update={"max_samples": 1}), spec.model_copy(update={"measure_variance": False})):
        assert set(rules_after(Posterior(), others, num=4000, budget=2000.0).first_rounds) == {0, 1}


def test_no_extra_pairs_are_drawn_if_gradients_are_not_measured() -> None:
    """For example, a model without gradient sketches: its prompts were observed, but have no norms."""
    for posterior, most in ((half_solved(), 1), (Posterior(), 2)):
        assert max(map(len, rules_after(posterior, SURE, budget=240.0).limits)) == most


def test_contrasting_estimators_get_a_first_round_of_four() -> None:
    rules = rules_after(Posterior(), family="rloo")
    assert set(rules.first_rounds) <= {0, 4}
    assert 4 in rules.first_rounds


def most_drawn(rule: StoppingRule) -> int:
    """The most samples that any verdicts lead to."""
    most, open_states = 0, {(0, 0)}
    while open_states:
        n, k = open_states.pop()
        most, more = max(most, n), rule.next_round(n, k)
        open_states |= {(n + more, k + accepted) for accepted in range(more + 1)} if more else set()
    return most


@pytest.mark.parametrize("family", ["raft", "rloo"])
def test_max_samples_of_a_rule_is_reachable(family: str) -> None:
    spec, posterior = AllocationSpec(policy="gvm", samples_per_prompt=4, max_samples=16), Posterior()
    posterior.observe(seen({f"p{i}": (8, i % 9) for i in range(400)}), spec)
    posterior.observe_gradients(pairs(400, noise=0.5), spec)
    rules = rules_after(posterior, spec, budget=3200.0, family=family)
    prompt_rules = [rules.rule(at) for at in range(400)]
    assert [rule.max_samples for rule in prompt_rules] == [most_drawn(rule) for rule in prompt_rules]
    assert 0 < sum(rule.max_samples == 16 for rule in prompt_rules) < 400


def test_repeated_rules_request_gets_the_same_answer_and_is_budgeted_once(tmp_path) -> None:
    store = Store(tmp_path / "allocator.db")
    jobs = Jobs(store)
    jobs.register("j", SPEC)
    first, is_repeat = jobs.rules("j", request())
    again, is_second_repeat = jobs.rules("j", request())
    assert (is_repeat, is_second_repeat, first) == (False, True, again)
    assert jobs.totals("j").budget == 200.0
    with pytest.raises(ConflictError):
        jobs.rules("j", request(budget=300.0))
    store.close()


def test_a_snapshot_brings_back_beliefs_and_the_budget(tmp_path) -> None:
    store = Store(tmp_path / "allocator.db")
    jobs = Jobs(store)
    jobs.register("j", SPEC)
    jobs.rules("j", request())
    jobs.observe("j", seen({"p1": (3, 1)}, version=1))
    snapshot = jobs.snapshot("j")
    expected, _ = jobs.rules("j", request(iteration=2))
    jobs.restore("j", snapshot)
    assert jobs.totals("j").budget == 200.0
    assert jobs.rules("j", request(iteration=2))[0] == expected
    store.close()


def test_prompts_that_are_predicted_to_be_solved_are_left_out_although_nobody_has_seen_them() -> None:
    random, posterior = np.random.default_rng(0), Posterior()
    predicted = random.choice([0.05, 0.5, 0.95], 1500)
    earlier = tuple(
        PromptOutcome(id=f"seen{i}", num_samples=4, num_accepted=int(random.binomial(4, p)), predicted_rate=float(p))
        for i, p in enumerate(predicted)
    )
    posterior.observe(ObserveRequest(iteration=0, key="main", stage="main", policy_version=0, outcomes=earlier), SPEC)
    rules = rules_after(posterior, predicted_rates=(0.95,) * 200 + (0.5,) * 200)
    assert (rules.prior, rules.prior_strength > 8) == ("predicted", True)
    assert sum(rules.expected_sizes) == pytest.approx(200, rel=0.05)
    assert sum(rules.expected_sizes[200:]) > 5 * sum(rules.expected_sizes[:200])
    assert rules.accept_rates[0] == pytest.approx(0.95)
    assert rules_after(posterior).prior == "population"
    uniform = AllocationSpec(policy="uniform", samples_per_prompt=2)
    assert rules_after(posterior, uniform).prior == "population"


def test_predictions_are_one_for_each_prompt() -> None:
    with pytest.raises(ValueError, match="predictedRates: has 3 entries for 400 prompts"):
        request(predicted_rates=(0.5,) * 3)


def test_prompts_that_cannot_be_judged_soon_get_few_samples() -> None:
    """A tenth of the prompts, for example because the reward cannot read their reference answers."""
    posterior, spec, generator = (
        Posterior(),
        AllocationSpec(policy="gvm", samples_per_prompt=2, max_samples=8),
        np.random.default_rng(0),
    )
    rates = generator.beta(4.0, 0.5, size=200)
    shares = []
    for iteration in range(12):
        rules = make_rules(spec, posterior, NOTHING, request(200, budget=400.0, iteration=iteration))
        outcomes, num_unjudged = [], 0
        for at, name in enumerate(rules.prompt_ids):
            rule, n, k = rules.rule(at), 0, 0
            while more := rule.next_round(n, k):
                n, k = n + more, k + (0 if at < 20 else generator.binomial(more, rates[at]))
            if n:
                unjudged = n if at < 20 else 0
                num_unjudged += unjudged
                outcomes.append(
                    PromptOutcome(id=name, num_samples=n, num_accepted=int(k), num_unjudged=unjudged, num_tokens=10 * n)
                )
        shares.append(num_unjudged / sum(outcome.num_samples for outcome in outcomes))
        results = seen({}, version=iteration).model_copy(update={"outcomes": tuple(outcomes)})
        posterior.observe(results, spec)
    assert np.mean(shares[4:]) < 0.12


@pytest.mark.parametrize("family", ["raft", "rloo"])
def test_gvm_select_chooses_the_same_prompts_without_measured_gradients(family: str) -> None:
    spec, posterior = AllocationSpec(policy="gvm_select"), Posterior()
    posterior.observe(seen({f"p{i}": (4, i % 5) for i in range(400)}), spec)
    unmeasured = rules_after(posterior, spec.model_copy(update={"measure_variance": False}), family=family)
    posterior.observe_gradients(pairs(400, noise=5.0), spec)
    measured = rules_after(posterior, spec, family=family)
    assert (unmeasured.gradient_noise, measured.gradient_noise > 1) == (None, True)
    assert measured.first_rounds == unmeasured.first_rounds
