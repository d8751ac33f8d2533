"""The cost breakdown, and the terminal's remarks on costs, tuning decisions, reward parts, sources and tools."""

import pytest
from featured_records import COST, WORK, featured

from gvm_api.cost import Prices
from gvm_api.iteration import IterationRecord, Work, read_record
from gvm_runs.figures.spending import cost_of, spending
from gvm_runs.figures.summary import remarks, task_facts, tool_trouble


def line(iteration, **changes):
    return IterationRecord(**featured({"iteration": iteration}) | changes)


def test_every_kind_of_token_has_its_price_and_its_part():
    prices = Prices(prefilled=0.5, trained=2.0)
    assert cost_of(Work(**WORK), prices).model_dump() == COST
    assert cost_of(Work(scored=10, measured=100), prices).model_dump() == dict.fromkeys(COST, 0) | {"training": 105}
    assert cost_of(Work(without_gradient=7), prices).total == 0, "they are among the generated tokens"


def test_shares_are_of_the_whole_run():
    spent = spending(read_record(line(3, work=Work(generated=1)).to_json()))
    assert spent.cost.total == 13_500
    assert spent.shares == pytest.approx({"prefill": 1 / 9, "generation": 2 / 9, "training": 4 / 9, "replay": 2 / 9})
    assert spent.work.no_gradient_fraction == 0.4


def test_missing_or_zero_work_has_no_shares():
    assert spending(IterationRecord(iteration=3, tokens_total=1000)) is None
    assert spending(line(3, work_total=None)) is None
    assert spending(line(3, work_total=Work())) is None
    assert Work().no_gradient_fraction is None


def test_the_first_iteration_and_every_tenth_get_an_overview():
    overview = [
        "reward parts in this iteration: correct 0.500, format 0.900",
        "sources in this iteration: code 25 % of prompts, 5.0 % of samples; math 75 % of prompts, 95 % of samples",
        "per episode in this iteration: 2.5 turns, 1.5 calls, 12 tool tokens, 0.05 s in tools",
        "cost so far: 11 % prefill, 22 % generation, 44 % training on new responses, 22 % training on stored responses",
    ]
    assert remarks(line(1, decisions=None)) == remarks(line(20), [line(19)]) == overview
    assert remarks(line(21), [line(20)]) == []


def test_decision_is_not_repeated_if_only_its_numbers_change():
    assert remarks(line(2), [line(1), line(2)]) == []
    assert remarks(line(3), [line(1), line(2)]) == ["stored responses trained on again: 0 (replay does not pay)"]
    assert remarks(line(2)) == [
        "stored responses trained on again: 52 (replay pays: worth 72% of a new one)",
        "baseline for the advantages: token (fitted on earlier iterations)",
    ]


def test_pass_at_k_is_printed_with_its_evaluation():
    assert remarks(IterationRecord(iteration=0, eval={"a": {"accuracy": 0.5, "pass_at": {"1": 0.5, "8": 0.75}}})) == [
        "a: pass@1 0.500, pass@8 0.750"
    ]


def test_means_over_a_run_weigh_iterations_by_their_samples():
    few = line(2, num_samples_main=25, turns_mean=5.0, reward_parts={"format": {"mean": 0.0, "num_scored": 20}})
    facts = task_facts([line(1), few])
    assert facts["reward parts"] == "correct 0.500, format 0.720"
    assert facts["per episode"].startswith("3.0 turns, 2.4 calls")
    assert task_facts([IterationRecord(iteration=1, num_samples_main=5)]) == {}


def test_failed_tool_calls_are_reported_with_their_error():
    assert tool_trouble(line(1)) == "3 of 150 tool calls failed: tools:Calculator.divide raised ZeroDivisionError"
    assert tool_trouble(line(1, num_tool_errors=0)) == ""
    assert tool_trouble(line(1, num_tool_errors=0, unjudged_message="reward math raised")) == ""
