"""The ledger: totals, and mutations that count once."""

from typing import Literal

import pytest
from pydantic import ValidationError

from gvm_allocator.service.ledger import KEPT_ITERATIONS, ConflictError, Ledger
from gvm_api.spec import AllocationSpec
from gvm_api.wire import LedgerTotals, ObserveRequest, PlanRequest, PromptOutcome


def observation(
    iteration: int = 0, key: str = "pilot", accepted: int = 3, stage: Literal["pilot", "main"] = "pilot"
) -> ObserveRequest:
    outcomes = (
        PromptOutcome(id="a", num_samples=8, num_accepted=accepted, num_unjudged=1, num_tokens=100),
        PromptOutcome(id="b", num_samples=4, num_accepted=0, num_tokens=50),
    )
    return ObserveRequest(iteration=iteration, key=key, stage=stage, policy_version=0, outcomes=outcomes)


def plan(iteration: int = 0, key: str = "main", budget: int = 8, block: int = 0) -> PlanRequest:
    return PlanRequest(iteration=iteration, block=block, key=key, policy_version=0, prompt_ids=("a",), budget=budget)


def test_totals_count_samples_by_stage() -> None:
    ledger = Ledger()
    ledger.count(observation())
    ledger.count(observation(stage="main", key="main"))
    totals = ledger.totals
    assert (totals.num_pilot, totals.num_main) == (12, 12)
    assert (totals.num_accepted, totals.num_unjudged, totals.num_tokens) == (6, 2, 300)


def test_a_recorded_mutation_is_recalled_with_its_first_answer() -> None:
    ledger = Ledger()
    assert ledger.recall("observation", observation()) is None
    ledger.record("observation", observation(), "first")
    assert ledger.recall("observation", observation()) == "first"
    assert ledger.recall("observation", observation(iteration=1)) is None


def test_another_body_under_the_same_identity_is_a_conflict() -> None:
    ledger = Ledger()
    ledger.record("observation", observation(), "first")
    with pytest.raises(ConflictError, match=r"iteration 0, block 0, key 'pilot'\) was counted with another body"):
        ledger.recall("observation", observation(accepted=4))


def test_a_plan_and_an_observation_may_share_a_key() -> None:
    ledger = Ledger()
    ledger.record("observation", observation(key="main"), "observed")
    assert ledger.recall("plan", plan(key="main")) is None


def test_old_iterations_are_forgotten_and_closed() -> None:
    ledger = Ledger()
    ledger.record("observation", observation(0), "0")
    ledger.record("observation", observation(KEPT_ITERATIONS - 1), "last")
    assert ledger.recall("observation", observation(0)) == "0"
    ledger.record("observation", observation(KEPT_ITERATIONS), "next")
    assert [entry.answer for entry in ledger.entries] == ["last", "next"]
    with pytest.raises(ConflictError, match="iteration 0 is closed, the oldest open one is 1"):
        ledger.recall("observation", observation(0))


def test_the_newest_plan_of_a_block_is_the_one_read() -> None:
    ledger = Ledger()
    ledger.record("plan", plan(key="x"), "x")
    ledger.record("plan", plan(key="y"), "y")
    ledger.record("plan", plan(block=1), "other block")
    assert ledger.newest_plan(0, 0) == "y"
    assert ledger.newest_plan(1, 0) is None


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"num_accepted": 8, "num_unjudged": 1}, "numAccepted: 8 of prompt 'a' exceeds its 7 judged samples"),
        ({"num_accepted": 1, "grad_norms": (1.0, 2.0)}, "holds 2 norms of 1 accepted"),
        ({"num_accepted": 1, "grad_norms": (float("nan"),)}, "finite"),
        ({"num_accepted": 1, "grad_norms": (-1.0,)}, "greater than or equal to 0"),
        ({"num_accepted": -1}, "greater than or equal to 0"),
        ({"num_accepted": 1, "predicted_rate": 1.5}, "less than or equal to 1"),
        ({"num_accepted": 1, "predicted_rate": float("nan")}, "less than or equal to 1"),
    ],
)
def test_impossible_outcomes_are_refused(fields: dict[str, object], message: str) -> None:
    with pytest.raises(ValidationError, match=message):
        PromptOutcome.model_validate({"id": "a", "num_samples": 8, **fields})


TWO_STAGE = AllocationSpec(policy="gvm_paper")


@pytest.mark.parametrize(
    ("before", "after", "budget"),
    [
        (AllocationSpec(policy="gvm_auto"), AllocationSpec(policy="gvm_auto", samples_per_prompt=2), 512.0),
        (TWO_STAGE, AllocationSpec(policy="gvm_auto"), 300.0),
    ],
)
def test_leaving_two_stages_starts_a_new_account_of_the_budget(
    before: AllocationSpec, after: AllocationSpec, budget: float
) -> None:
    totals = LedgerTotals(num_pilot=100, num_main=200, num_accepted=50, num_unjudged=0, num_tokens=9000, budget=512.0)
    ledger = Ledger(totals)
    ledger.follow(before, after)
    assert ledger.totals == totals.model_copy(update={"budget": budget})
