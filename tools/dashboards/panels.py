"""One function for each kind of panel.

Widths and heights are in Grafana's grid, which is 24 wide. Units are Grafana's IDs, or `suffix: …` for those it lacks.
"""

from collections.abc import Mapping, Sequence
from string import ascii_uppercase
from typing import NamedTuple

from grafana_foundation_sdk.builders import (
    bargauge,
    common,
    heatmap,
    prometheus,
    stat,
    statetimeline,
    table,
    timeseries,
    trend,
)
from grafana_foundation_sdk.builders import dashboard as builders
from grafana_foundation_sdk.models import common as kinds
from grafana_foundation_sdk.models import dashboard as models
from grafana_foundation_sdk.models.heatmap import HeatmapColorMode
from grafana_foundation_sdk.models.prometheus import PromQueryFormat

SOURCE = models.DataSourceRef(type_val="prometheus", uid="${datasource}")

SHARE, SECONDS, COUNT, PER_SECOND = "percentunit", "s", "short", "ops"
TOKENS, TOKENS_PER_SECOND = "suffix: tokens", "suffix: tokens/s"
SAMPLES, SAMPLES_PER_SECOND = "suffix: samples", "suffix: samples/s"
NATS, GPUS, GPU_HOURS = "suffix: nats", "suffix: GPUs", "suffix: GPU h"

UNSCRAPED = "no data: is the process scraped?"
NO_OPERATOR = "no data: is the operator scraped?"

PHASE_COLORS = {
    "Pending": "yellow",
    "Starting": "light-blue",
    "Running": "green",
    "Suspended": "purple",
    "Succeeded": "blue",
    "Failed": "red",
    "Collapsed": "orange",
}

Steps = Sequence[tuple[float | None, str]]
"""Thresholds: the colour from each value on. None is the lowest."""

Number = stat.Panel
Lines = timeseries.Panel
Curves = trend.Panel
Buckets = heatmap.Panel
States = statetimeline.Panel
Bars = bargauge.Panel
Table = table.Panel


class Query(NamedTuple):
    """PromQL, and the name of its series; {{label}} inserts a label."""

    expr: str
    legend: str = ""


class Frame(NamedTuple):
    """Settings common to all panels."""

    title: str
    says: str
    """How to read the panel, and what is normal."""
    unit: str
    width: int = 8
    height: int = 7
    none: str = "available after the first iteration"
    """Text if there is no value."""


def number(frame: Frame, *queries: Query, steps: Steps = ((None, "blue"),)) -> Number:
    """The value at the end of the range, in large digits. The last point of a graph could be hours older."""
    panel = _framed(Number(), frame, queries, is_instant=True)
    panel.reduce_options(common.ReduceDataOptions().calcs(["lastNotNull"]).values(False))
    panel.color_mode(kinds.BigValueColorMode.VALUE).graph_mode(kinds.BigValueGraphMode.NONE)
    panel.text_mode(kinds.BigValueTextMode.VALUE_AND_NAME if len(queries) > 1 else kinds.BigValueTextMode.AUTO)
    return panel.thresholds(_thresholds(steps))


def word(frame: Frame, *queries: Query, colors: Mapping[str, str], otherwise: str = "text") -> Number:
    """The names of the current series, as words."""
    panel = number(frame, *queries, steps=((None, otherwise),))
    panel.text_mode(kinds.BigValueTextMode.NAME)
    for name, color in colors.items():
        panel.override_by_name(name, [fixed(color)])
    return panel


def lines(
    frame: Frame, *queries: Query, is_log: bool = False, low: float | None = None, high: float | None = None
) -> Lines:
    """Lines over time. The y-axis starts at `low`, and ends at `high` if all values are below it."""
    panel = _framed(Lines(), frame, queries)
    panel.line_width(2).fill_opacity(0 if is_log else 6).show_points(kinds.VisibilityMode.AUTO).point_size(4)
    panel.legend(_legend()).tooltip(_tooltip())
    if is_log:
        panel.scale_distribution(common.ScaleDistributionConfig().type(kinds.ScaleDistribution.LOG).log(10))
    if low is not None:
        panel.axis_soft_min(low)
    if high is not None:
        panel.axis_soft_max(high)
    return panel


def curves(frame: Frame, *queries: Query, x: str, each: str, axis: str, is_whole: bool) -> Curves:
    """The first query's values against the field `x`, as a line for each value of the label `each`.

    Fields are named as in `rows`. `axis` is the title of the x-axis, and `is_whole` allows only whole numbers on it.
    """
    panel = _framed(Curves(), frame, queries, is_instant=True, format_=PromQueryFormat.TABLE)
    y = "Value #A" if len(queries) > 1 else "Value"
    x_of_matrix = f"{x}\\{each}"
    for name, options in (
        ("merge", {}),
        ("convertFieldType", _as_number(x)),
        ("sortBy", {"sort": [{"field": each}]}),  # so that the lines have the same colours in all panels
        ("sortBy", {"sort": [{"field": x}]}),
        ("groupingToMatrix", {"rowField": x, "columnField": each, "valueField": y, "emptyValue": "null"}),
        ("convertFieldType", _as_number(x_of_matrix)),  # before Grafana 11.6, that field is text again
    ):
        panel.with_transformation(models.DataTransformerConfig(id_val=name, options=options))
    of_axis = {
        "displayName": axis,
        "custom.axisLabel": axis,
        **({"unit": "none", "decimals": 0} if is_whole else {"unit": COUNT}),
    }
    panel.override_by_name(x_of_matrix, [models.DynamicConfigValue(key, value) for key, value in of_axis.items()])
    panel.axis_placement(kinds.AxisPlacement.RIGHT)  # which leaves room for the x-axis' last number
    panel.color_scheme(builders.FieldColor().mode(models.FieldColorModeId.PALETTE_CLASSIC))
    panel.line_width(2).span_nulls(True).show_points(kinds.VisibilityMode.ALWAYS).point_size(5)
    return panel.legend(_legend(calcs=())).tooltip(_tooltip())


def _as_number(field: str) -> dict[str, object]:
    """Options of the transformation convertFieldType. A label is text."""
    return {"conversions": [{"targetField": field, "destinationType": "number"}]}


def with_unit(panel: Curves, names: str, unit: str) -> Curves:
    """The same with another unit, and so another y-axis, for the lines whose names match a regular expression."""
    return panel.override_by_regexp(names, [models.DynamicConfigValue("unit", unit)])


def sorted_by(panel: Table, title: str) -> Table:
    """The same with the highest value of a column first."""
    options = {"sort": [{"field": title, "desc": True}]}
    return panel.with_transformation(models.DataTransformerConfig(id_val="sortBy", options=options))


def with_numeric_column(panel: Table, title: str) -> Table:
    """The same, with a label's column sorted and aligned as numbers."""
    return panel.with_transformation(models.DataTransformerConfig(id_val="convertFieldType", options=_as_number(title)))


def stacked(frame: Frame, *queries: Query, is_share: bool = False) -> Lines:
    """Stacked areas. With `is_share` they are shares of their sum."""
    mode = kinds.StackingMode.PERCENT if is_share else kinds.StackingMode.NORMAL
    panel = lines(frame, *queries, low=0)
    return panel.line_width(1).fill_opacity(45).stacking(common.StackingConfig().mode(mode).group("A"))


def with_line_at(panel: Lines, value: float) -> Lines:
    """The same with a dashed horizontal line."""
    style = common.GraphThresholdsStyleConfig().mode(kinds.GraphTresholdsStyleMode.DASHED)
    panel.color_scheme(builders.FieldColor().mode(models.FieldColorModeId.PALETTE_CLASSIC))
    return panel.thresholds(_thresholds(((None, "transparent"), (value, "red")))).thresholds_style(style)


def buckets(frame: Frame, query: Query) -> Buckets:
    """The distribution of a histogram's values over time. The query returns the share up to each bound `le`."""
    panel = _framed(Buckets(), frame, [query], format_=PromQueryFormat.HEATMAP)
    panel.calculate(False).cell_gap(1).show_legend().show_tooltip()
    panel.color(heatmap.HeatmapColorOptions().mode(HeatmapColorMode.SCHEME).scheme("Viridis").steps(64))
    panel.y_axis(heatmap.YAxisConfig().unit(frame.unit).axis_placement(kinds.AxisPlacement.LEFT))
    return panel.cell_values(heatmap.CellValues().unit(SHARE))


def states(frame: Frame, *queries: Query, texts: Mapping[int, tuple[str, str]]) -> States:
    """One bar per series over time. `texts` contains the word and the colour for each value."""
    panel = _framed(States(), frame, queries)
    panel.mappings([_mapping(texts)]).merge_values(True).show_value(kinds.VisibilityMode.NEVER).row_height(0.8)
    # With colours by thresholds, Grafana merges the values by threshold, and ignores the mapping.
    panel.color_scheme(builders.FieldColor().mode(models.FieldColorModeId.FIXED)).line_width(0).fill_opacity(85)
    return panel.legend(_legend(calcs=())).tooltip(_tooltip())


def bars(frame: Frame, *queries: Query) -> Bars:
    """One bar per series, showing its value at the end of the range."""
    panel = _framed(Bars(), frame, queries, is_instant=True).min(0)
    panel.reduce_options(common.ReduceDataOptions().calcs(["lastNotNull"]).values(False))
    panel.text(common.VizTextDisplayOptions().title_size(14).value_size(16))
    panel.orientation(kinds.VizOrientation.HORIZONTAL).display_mode(kinds.BarGaugeDisplayMode.GRADIENT)
    return panel.color_scheme(builders.FieldColor().mode(models.FieldColorModeId.PALETTE_CLASSIC_BY_NAME))


def rows(frame: Frame, *queries: Query, columns: Mapping[str, str], drop: Sequence[str] = ()) -> Table:
    """A table with one row per set of labels. `columns` lists fields and titles in their order.

    The value of the n-th query is in the field `Value #A`, `Value #B`, …, or `Value` if there is only one query.
    """
    panel = _framed(Table(), frame, queries, is_instant=True, format_=PromQueryFormat.TABLE)
    panel.show_header(True).with_transformation(models.DataTransformerConfig(id_val="merge", options={}))
    # The frame's text is for an empty table, and would also fill empty cells.
    panel.override_by_regexp(".*", [models.DynamicConfigValue(id_val="noValue", value="–")])
    options = {
        "excludeByName": dict.fromkeys(("Time", *drop), True),
        "indexByName": {field: index for index, field in enumerate(columns)},
        "renameByName": {field: title for field, title in columns.items() if field != title},
    }
    return panel.with_transformation(models.DataTransformerConfig(id_val="organize", options=options))


def column(
    panel: Table, title: str, *, unit: str = "", decimals: int | None = None, link: tuple[str, str] | None = None
) -> Table:
    """The same with the unit and decimals of a column, and a link (title, URL) on its cells."""
    properties = [models.DynamicConfigValue(id_val="unit", value=unit)] if unit else []
    if decimals is not None:
        properties.append(models.DynamicConfigValue(id_val="decimals", value=decimals))
    if link:
        links = [{"title": link[0], "url": link[1]}]
        properties.append(models.DynamicConfigValue(id_val="links", value=links))
    return panel.override_by_name(title, properties)


def _framed[Panel: (Number, Lines, Curves, Buckets, States, Bars, Table)](
    panel: Panel,
    frame: Frame,
    queries: Sequence[Query],
    *,
    is_instant: bool = False,
    format_: PromQueryFormat = PromQueryFormat.TIME_SERIES,
) -> Panel:
    panel.title(frame.title).description(frame.says).datasource(SOURCE).unit(frame.unit).no_value(frame.none)
    panel.span(frame.width).height(frame.height)
    if frame.unit == "sci":  # which otherwise shows all digits
        panel.decimals(2)
    for ref_id, query in zip(ascii_uppercase, queries, strict=False):
        target = prometheus.Dataquery().datasource(SOURCE).ref_id(ref_id).expr(query.expr).format(format_)
        target.legend_format(query.legend or "__auto")
        panel.with_target(target.instant() if is_instant else target.range())
    return panel


def _legend(calcs: Sequence[str] = ("lastNotNull",)) -> common.VizLegendOptions:
    legend = common.VizLegendOptions().display_mode(kinds.LegendDisplayMode.LIST)
    return legend.placement(kinds.LegendPlacement.BOTTOM).show_legend(True).calcs(list(calcs))


def _tooltip() -> common.VizTooltipOptions:
    return common.VizTooltipOptions().mode(kinds.TooltipDisplayMode.MULTI).sort(kinds.SortOrder.DESCENDING)


def _thresholds(steps: Steps) -> builders.ThresholdsConfig:
    thresholds = [models.Threshold(value=value, color=color) for value, color in steps]
    return builders.ThresholdsConfig().mode(models.ThresholdsMode.ABSOLUTE).steps(thresholds)


def _mapping(texts: Mapping[int, tuple[str, str]]) -> models.ValueMap:
    results = {
        str(value): models.ValueMappingResult(text=text, color=color, index=index)
        for index, (value, (text, color)) in enumerate(texts.items())
    }
    return models.ValueMap(options=results)


def fixed(color: str) -> models.DynamicConfigValue:
    """An override with the colour of a series."""
    return models.DynamicConfigValue(id_val="color", value={"mode": "fixed", "fixedColor": color})
