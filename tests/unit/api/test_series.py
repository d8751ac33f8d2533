"""The table of charts that the live page and the report share."""

from gvm_api.iteration import IterationRecord
from gvm_api.series import CHARTS


def test_every_series_is_a_number_of_the_record() -> None:
    """The live page would take a misspelt key for a value that was not measured."""
    fields = IterationRecord.model_fields
    numbers = {name for name, field in fields.items() if field.annotation in (float | None, int | None)}
    assert {series.key for chart in CHARTS for series in chart.series} - numbers == set()


def test_every_chart_is_shown_somewhere_under_a_name_of_its_own() -> None:
    assert [chart.title for chart in CHARTS if not chart.on_page and not chart.in_report] == []
    for names in ([c.on_page for c in CHARTS if c.on_page], [c.in_report for c in CHARTS if c.in_report]):
        assert len(names) == len(set(names))
