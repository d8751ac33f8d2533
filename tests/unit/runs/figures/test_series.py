"""The table of charts that the live page and the report share."""

import math
from typing import get_args, get_origin

import pytest

from gvm_api.iteration import IterationRecord
from gvm_runs.display.charts import ACCURACY, CHARTS, PLAN_CHARTS
from gvm_runs.display.curves import ChartData
from gvm_runs.figures.derived import chart_values
from gvm_runs.figures.histogram import reward_histogram
from gvm_runs.figures.stages import STAGES
from gvm_runs.figures.variance import VARIANCES


def curves(name, *lines):
    (chart,) = (chart for chart in CHARTS if chart.in_report == name)
    records = [IterationRecord(iteration=at, **line) for at, line in enumerate(lines, start=1)]
    return {curve.label: curve for curve in ChartData(records).curves(chart)}


def numbers(kind, path=()):
    """The paths of all numbers in a type."""
    if kind in (int, float):
        yield ".".join(path)
    elif get_origin(kind) is dict:
        yield from numbers(get_args(kind)[1], (*path, "*"))
    elif hasattr(kind, "model_fields"):
        for name, field in kind.model_fields.items():
            yield from numbers(field.annotation, (*path, name))
    else:
        for each in get_args(kind):
            yield from numbers(each, path)


def test_every_series_is_a_number_of_the_record() -> None:
    """The live page would take a misspelt key for a value that was not measured."""
    derived = {f"derived.values.{name}" for name in chart_values(IterationRecord(iteration=1))}
    derived |= {f"derived.varianceRatios.{kind}" for kind in VARIANCES}
    derived |= {f"seconds.{stage}" for stage in STAGES}
    assert {chart.only_if for chart in CHARTS if chart.only_if} <= derived
    assert {series.key for chart in CHARTS for series in chart.series} - {*numbers(IterationRecord), *derived} == set()


@pytest.mark.parametrize("chart", ["accept_rate", "loss"])
def test_a_chart_is_left_out_if_it_only_repeats_the_reward_or_shows_rounding_noise(chart) -> None:
    idle = {"accept_rate": 0.25, "reward_mean": 0.25, "loss": 4e-9}
    assert not curves(chart, idle, {}, idle)
    (curve,) = curves(chart, idle, {"accept_rate": 0.0, "reward_mean": 0.3, "loss": 2e-5}).values()
    assert curve.y[0] == idle[chart]


def test_wildcard_series_draws_one_curve_per_name_with_gaps_for_missing_values() -> None:
    drawn = curves("reward_metrics", {"reward_metrics": {"a.b": 0.5}}, {}, {"reward_metrics": {"{}": 0}})
    assert drawn["a.b"].y == pytest.approx([0.5, math.nan, math.nan], nan_ok=True)
    assert drawn["{}"].y == pytest.approx([math.nan, math.nan, 0], nan_ok=True)


def test_held_out_curves_have_only_the_scores_that_are_comparable_with_the_latest() -> None:
    def evaluated(fingerprint):
        score = {"accuracy": 0.5, "num_prompts": 256, "pass_at": {"8": 0.75}, "fingerprint": fingerprint}
        return {"eval": {"held": score, "failed": None}}

    lines = evaluated("old"), evaluated("new"), {"eval": {"held": None}}, evaluated("new")
    (accuracy,) = curves(ACCURACY.in_report, *lines).values()
    assert accuracy.x == curves("pass_at_k", *lines)["held pass@8"].x == [2, 4]
    assert accuracy.intervals[0] == pytest.approx((0.439, 0.561), abs=0.001)


@pytest.mark.parametrize(("reward", "labels"), [(0.5, []), (0.7, ["held"])])
def test_the_held_out_reward_is_drawn_only_if_it_differs_from_the_accuracy(reward, labels) -> None:
    assert list(curves("held_out_reward", {"eval": {"held": {"accuracy": 0.5, "reward_mean": reward}}})) == labels


def test_the_stages_and_the_other_time_add_up_to_the_iteration() -> None:
    drawn = curves("stage_times", {"seconds": {"main": 4.0, "checkpoint": 3.0, "total": 8.0}})
    assert {label: curve.y for label, curve in drawn.items()} == {"sampling": [4], "checkpoint": [3], "other": [1]}


def test_the_parts_of_a_whole_are_divided_by_their_sum() -> None:
    drawn = curves("samples_by_source", {"sources": {"code": {"num_samples": 1}, "math": {"num_samples": 3}}})
    assert {label: curve.y for label, curve in drawn.items()} == {"code": [0.25], "math": [0.75]}


def test_every_chart_is_shown_under_a_name_of_its_own() -> None:
    charts = (*CHARTS, *PLAN_CHARTS)
    for names in ([c.on_page for c in charts], [c.in_report for c in CHARTS]):
        assert len(names) == len(set(names))


def test_the_histogram_has_a_bar_for_each_of_a_few_rewards_and_ranges_for_many() -> None:
    assert reward_histogram([1, 0.7, None, math.nan, 0.1 + 0.3 * 3, -0.0, 0]) == [("0", 2), ("0.7", 1), ("1", 2)]
    assert reward_histogram([None]) == []
    for offset in (0, -12, 10_000):
        labels, counts = zip(*reward_histogram(offset + at / 2 for at in range(25)), strict=True)
        assert (labels[0], counts) == (f"{offset} to {offset + 1}", (*[2] * 11, 3))
