"""The cost breakdown, and the log's remarks on decisions and tools."""

import pytest
from featured_records import COST, WORK, featured

from gvm_api.cost import Prices
from gvm_api.iteration import IterationRecord, Work, read_record
from gvm_runs.display.decisions import decision_text
from gvm_runs.figures.spending import cost_of, cost_shares, spending
from gvm_runs.figures.summary import tool_trouble


def line(iteration, **changes):
    return IterationRecord(**featured({"iteration": iteration}) | changes)


def test_every_kind_of_token_has_its_price_and_its_part():
    prices = Prices(prefilled=0.5, trained=2.0)
    assert cost_of(Work(**WORK), prices).model_dump() == COST
    assert cost_of(Work(scored=10, measured=100), prices).model_dump() == dict.fromkeys(COST, 0) | {"training": 105}
    assert cost_of(Work(without_gradient=7), prices).total == 0, "they are among the generated tokens"


def test_shares_are_of_the_whole_run():
    record = read_record(line(3, work=Work(generated=1)).to_json())
    spent = spending(record)
    assert spent.total == 13_500
    assert cost_shares(spent) == pytest.approx(
        {"prefill": 1 / 9, "generation": 2 / 9, "training": 4 / 9, "replay": 2 / 9}
    )
    assert record.work_total.no_gradient_fraction == 0.4


def test_missing_or_zero_work_has_no_shares():
    assert spending(IterationRecord(iteration=3, tokens_total=1000)) is None
    assert spending(line(3, work_total=None)) is None
    assert spending(line(3, work_total=Work())) is None
    assert Work().no_gradient_fraction is None


def test_a_decision_is_given_with_its_reason():
    assert [decision_text(*named) for named in line(2).decisions.items()] == [
        "stored responses trained on again: 52 (replay pays: worth 72% of a new one)",
        "baseline for the advantages: token (fitted on earlier iterations)",
    ]


def test_failed_tool_calls_are_reported_with_their_error():
    assert tool_trouble(line(1)) == "3 of 150 tool calls failed: tools:Calculator.divide raised ZeroDivisionError"
    assert tool_trouble(line(1, num_tool_errors=0)) == ""
    assert tool_trouble(line(1, num_tool_errors=0, unjudged_message="reward math raised")) == ""
