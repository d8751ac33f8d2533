"""The same runs over three costs: a saving in generated tokens can be a loss in price and in time."""

import json
import math

import pytest
from cluster_in_memory import new_job

from gvm_api.cost import GPU_LIKE
from gvm_api.iteration import IterationRecord
from gvm_cli.compare.comparison import compare_by_each_cost, compare_groups, is_comparable_by
from gvm_cli.compare.costs import COSTS
from gvm_cli.compare.groups import read_groups
from gvm_cli.compare.tables import remarks, result_table, savings_table
from gvm_cli.compare.verdicts import verdicts


def write_run(folder, policy, *, gain, replayed, seconds, counts=True, accounting=None):
    """Every iteration generates 100 tokens, and gains the same accuracy up to 0.6."""
    lines = [
        {
            "iteration": i,
            "accounting": accounting if i else None,
            "tokens_total": 100 * i,
            "seconds": {"total": seconds + 50, "evaluate": 30, "checkpoint": 20},
            "eval": {"a": {"accuracy": min(0.6, 0.2 + gain * i)}},
            "work_total": {"generated": 100 * i, "replayed": replayed * i} if counts and i else None,
        }
        for i in range(17)
    ]
    (folder / policy).mkdir()
    (folder / policy / "job.yaml").write_text(
        json.dumps(new_job("sums", allocation={"policy": policy, "samplesPerPrompt": 8}))
    )
    (folder / policy / "metrics.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    return str(folder / policy)


def groups_of(folder, *, counts=True):
    uniform = write_run(folder, "uniform", gain=0.125, replayed=0, seconds=1, counts=counts)
    return read_groups([uniform, write_run(folder, "gvm", gain=0.25, replayed=600, seconds=2.5)])


def test_each_cost_has_its_own_saving(tmp_path):
    by_cost = compare_by_each_cost(groups_of(tmp_path))
    savings = {name: comparison.results[1].ratio.estimate for name, comparison in by_cost.items()}
    assert savings == pytest.approx({"tokens": 2, "price": 2 / (1 + 6 * GPU_LIKE.trained), "seconds": 0.8})
    assert savings_table(by_cost)[1:] == [("gvm", "2.00x", f"{savings['price']:.2f}x, a loss", "0.80x, a loss")]
    assert savings_table(by_cost)[0][1] == "generated tokens, to 60.0%"
    assert "with 1.25 times more seconds" in verdicts(by_cost["seconds"])[1]
    assert result_table(by_cost["price"])[0][3] == "accuracy at 1,600 priced tokens"


def test_a_cost_that_a_run_did_not_record_is_unknown_and_not_zero(tmp_path):
    groups = groups_of(tmp_path, counts=False)
    assert savings_table(compare_by_each_cost(groups))[1] == ("gvm", "2.00x", "unknown", "0.80x, a loss")
    with pytest.raises(
        ValueError, match=r"--cost price: is unknown for .*uniform, because the run has not recorded it"
    ):
        compare_groups(groups, cost="price")


def test_prices_are_only_compared_within_one_accounting(tmp_path):
    earlier, *current = (
        write_run(tmp_path, policy, gain=0.25, replayed=0, seconds=1, accounting=accounting)
        for policy, accounting in {"uniform": None, "gvm": "shared_prefixes", "gvm_select": "shared_prefixes"}.items()
    )
    assert compare_groups(read_groups(current), cost="price").results[1].ratio.estimate == 1
    mixed = read_groups([earlier, *current])
    assert savings_table(compare_by_each_cost(mixed))[1][2] == "unknown"
    assert not is_comparable_by(mixed, COSTS["price"].spent)
    assert any(remark.startswith("Priced tokens are not compared") for remark in remarks(mixed, 1.0))
    with pytest.raises(ValueError, match=r"--cost price: .* such a release started \S*uniform; use --cost tokens"):
        compare_groups(mixed, cost="price")


def test_seconds_are_unknown_after_a_lost_record():
    lines = [IterationRecord(iteration=i, seconds={"total": 2.0}) for i in (0, 1, 2, 4, 5)]
    assert COSTS["seconds"].spent(lines) == pytest.approx([0, 2, 4, math.nan, math.nan], nan_ok=True)
    assert COSTS["seconds"].spent(lines[1:3]) == [2, 4]
    assert math.isnan(COSTS["seconds"].spent(lines[2:])[0])
