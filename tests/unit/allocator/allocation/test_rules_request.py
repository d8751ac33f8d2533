"""A request for rules, from the posterior to the answer."""

from contextlib import closing

import numpy as np
import pytest

from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.rules import corrected_budget, make_rules
from gvm_allocator.service.jobs import Jobs
from gvm_allocator.service.ledger import ConflictError
from gvm_allocator.service.store import Store
from gvm_api.spec import AllocationSpec
from gvm_api.wire import (
    LedgerTotals,
    ObserveRequest,
    PromptOutcome,
    Rules,
    RulesRequest,
    Snapshot,
)

NOTHING = LedgerTotals(num_pilot=0, num_main=0, num_accepted=0, num_unjudged=0, num_tokens=0)
SPEC = AllocationSpec(policy="gvm_auto", samples_per_prompt=0.5, max_samples=8)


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


def test_a_cold_block_spends_its_budget_on_some_prompts_and_leaves_others_out() -> None:
    rules = rules_after(Posterior())
    assert sum(rules.first_rounds) == pytest.approx(200, rel=0.05)
    assert 0 < sum(first == 0 for first in rules.first_rounds) < 400
    assert rules.bound == ""


def test_rules_are_deterministic_for_a_given_seed() -> None:
    assert rules_after(Posterior()) == rules_after(Posterior())
    assert rules_after(Posterior()).first_rounds != rules_after(Posterior(), seed=4).first_rounds


def test_uniform_gives_every_prompt_the_same_whatever_its_verdicts() -> None:
    rules = rules_after(Posterior(), AllocationSpec(policy="uniform", samples_per_prompt=4), budget=1600.0)
    assert set(rules.first_rounds) == {4}


def test_budget_surplus_or_deficit_is_corrected_gradually() -> None:
    assert corrected_budget(200.0, 0.0) == 200.0
    assert corrected_budget(200.0, 100.0) == 275.0
    assert corrected_budget(200.0, -100.0) == 125.0
    assert corrected_budget(200.0, 9000.0) == 300.0
    assert corrected_budget(200.0, -9000.0) == 100.0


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
        for i, n in zip(block, rules.first_rounds, strict=True):
            if n:
                outcomes[ids[i]] = (n, int(generator.binomial(n, rates[i])))
        posterior.observe(seen(outcomes, version=iteration), SPEC)
        spent = sum(n for n, _ in outcomes.values())
        assert spent <= 1.5 * 400 + 1
        totals = totals.model_copy(update={"budget": totals.budget + 400.0, "num_main": totals.num_main + spent})
        rates = np.minimum(rates * 1.03, 0.97)
    assert totals.num_main == pytest.approx(400 * num_blocks, rel=0.01)


def test_contrasting_estimators_get_groups_of_four() -> None:
    rules = rules_after(Posterior(), family="rloo")
    assert set(rules.first_rounds) <= {0, 4}
    assert 4 in rules.first_rounds


def test_a_policy_of_two_stages_is_referred_to_plans() -> None:
    with pytest.raises(ValueError, match=r"policy gvm_paper samples in two stages; ask for a plan, POST .*/plans"):
        rules_after(Posterior(), AllocationSpec(policy="gvm_paper"))


def test_a_request_from_the_journal_of_an_earlier_release_gets_the_same_rules() -> None:
    work = dict.fromkeys(("prefilledOnce", "prefilledEach", "trainedOnce", "trainedEach"), [9] * 400)
    costs = {"prefilled": 1, "trained": 3, "promptTokens": [9] * 400, "promptWork": work, "width": 2}
    rules = rules_after(Posterior(), expectedRate=0.1, responseTokens=40.0, costs=costs)
    assert rules == rules_after(Posterior(), costs={"width": 2})
    assert set(rules.first_rounds) == {0, 2}


@pytest.mark.parametrize(("expected", "budget"), [(0.0, 512.0), (8000.0, 3.0)], ids=["samples", "perhaps tokens"])
def test_a_snapshot_from_the_time_of_rounds_keeps_its_results(tmp_path, expected: float, budget: float) -> None:
    with closing(Store(tmp_path / "allocator.db")) as store:
        jobs = Jobs(store)
        jobs.register("j", SPEC)
        jobs.observe("j", seen({"p1": (3, 1)}))
        snapshot = jobs.snapshot("j").model_dump(mode="json")
        state = snapshot["state"]
        state["visits"], state["columns"] = [[0, 0.5, 0, 0, 3, 1, 0]], [*state["columns"], "pairs"]
        state["rows"][0].append(2.0)
        state["totals"] |= {"budget": 512.0, "pacing": {"ratio": 1.0, "expected": expected, "spent": 0.0}}
        state["entries"] += [[kind, 1, 0, kind, "digest", '{"limits": []}'] for kind in ("rules", "gradients")]
        snapshot["allocation"] |= {"policy": "gvm", "schedule": "sequential", "cost": "generated"}
        jobs.restore("j", Snapshot.model_validate(snapshot))
        assert (jobs.totals("j").budget, jobs.known("j", ["p1"])[0].accepted) == (budget, 1.0)
        assert jobs.observe("j", seen({"p1": (3, 1)})).is_repeat
        rules, is_repeat = jobs.rules("j", request())
        assert (rules.policy, is_repeat) == ("gvm_auto", False)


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
    assert rules.prior == "predicted"
    assert sum(rules.first_rounds) == pytest.approx(200, rel=0.05)
    assert sum(rules.first_rounds[200:]) > 5 * sum(rules.first_rounds[:200])
    assert rules.accept_rates[0] == pytest.approx(0.95, abs=0.02)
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
        AllocationSpec(policy="gvm_auto", samples_per_prompt=2, max_samples=8),
        np.random.default_rng(0),
    )
    rates = generator.beta(4.0, 0.5, size=200)
    shares = []
    for iteration in range(12):
        rules = make_rules(spec, posterior, NOTHING, request(200, budget=400.0, iteration=iteration))
        outcomes, num_unjudged = [], 0
        for at, name in enumerate(rules.prompt_ids):
            if n := rules.first_rounds[at]:
                k = 0 if at < 20 else generator.binomial(n, rates[at])
                unjudged = n if at < 20 else 0
                num_unjudged += unjudged
                outcomes.append(
                    PromptOutcome(id=name, num_samples=n, num_accepted=int(k), num_unjudged=unjudged, num_tokens=10 * n)
                )
        shares.append(num_unjudged / sum(outcome.num_samples for outcome in outcomes))
        results = seen({}, version=iteration).model_copy(update={"outcomes": tuple(outcomes)})
        posterior.observe(results, spec)
    assert np.mean(shares[4:]) < 0.12
