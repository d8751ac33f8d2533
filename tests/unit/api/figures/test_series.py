"""The table of charts that the live page and the report share."""

from typing import get_args, get_origin

from gvm_api.figures.derived import chart_values
from gvm_api.figures.series import CHARTS, Series, values
from gvm_api.iteration import IterationRecord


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
    assert {series.key for chart in CHARTS for series in chart.series} - {*numbers(IterationRecord), *derived} == set()


def test_a_star_gives_a_line_for_each_name_with_gaps_where_it_is_missing() -> None:
    records = [
        {"eval": {"a.b": {"pass_at": {"8": 0.5}}, "c": None}},
        {"eval": None},
        {"eval": {"{}": {"pass_at": {"1": 0}}}},
    ]
    assert values(Series("eval.*.pass_at.*", "{} pass@{}"), records) == {
        "a.b pass@8": [0.5, None, None],
        "{} pass@1": [None, None, 0],
    }
    assert list(values(Series("eval.*.pass_at.*", "{}", needs_nonzero=True), records)) == ["a.b"]


def test_every_chart_is_shown_somewhere_under_a_name_of_its_own() -> None:
    assert [chart.title for chart in CHARTS if not chart.on_page and not chart.in_report] == []
    for names in ([c.on_page for c in CHARTS if c.on_page], [c.in_report for c in CHARTS if c.in_report]):
        assert len(names) == len(set(names))
