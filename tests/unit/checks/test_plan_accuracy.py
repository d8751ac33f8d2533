"""Planned times and prices against the published runs in benchmarks/plan."""

import statistics

import pytest
from benchmarks.plan.accuracy import left_out, ratios, share_within
from benchmarks.plan.published_prices import MEDIAN
from benchmarks.plan.records import Record, read_records

from gvm_api.cost import GPU_LIKE
from gvm_checks.plan.estimate import RANGE

RECORDS = read_records()


@pytest.mark.parametrize("figure", ["sampling", "training", "price"])
def test_the_median_is_within_a_quarter_and_four_in_five_records_within_a_factor_of_two(figure):
    values = [ratio for record in RECORDS if (ratio := getattr(ratios(record), figure))]
    assert len(values) >= 16
    assert 0.8 <= statistics.median(values) <= 1.25
    assert share_within(values, 0.5, 2) >= 0.8


def test_the_range_that_the_plan_gives_holds_four_in_five_stages():
    times = [ratio for found in map(ratios, RECORDS) for ratio in (found.sampling, found.training) if ratio]
    assert 0.8 <= share_within(times, *RANGE) < 0.95


def test_the_gpu_like_prices_are_the_median_of_the_published_runs():
    assert GPU_LIKE == MEDIAN


def test_a_source_has_no_say_in_its_own_fit():
    (usual,) = (record for record in RECORDS if record.row["id"] == "rlinf-1.5b")
    slow = Record(usual.row | {"source": "slow", "update_s": "200", "sampling_s": "800"})
    (of_usual, _), (of_slow, found) = left_out([usual, slow])
    assert found.training == pytest.approx(200 / 66.53, rel=0.1), "its shares fit the other source"
    assert ratios(slow, of_usual).training < ratios(slow, of_slow).training / 1.3
