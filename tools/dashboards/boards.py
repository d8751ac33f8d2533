"""Everything in a dashboard besides its panels: variables, links, annotations and layout."""

import json
from collections.abc import Sequence
from typing import Any, NamedTuple

from grafana_foundation_sdk.builders import dashboard as builders
from grafana_foundation_sdk.cog.builder import Builder
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.models import dashboard as models

from tools.dashboards.panels import SOURCE
from tools.dashboards.promql import JOB_NAME
from tools.dashboards.substitution import panels

CONVERGENCE, TRAINING, FLEET, OPERATOR = "gvm-convergence", "gvm-training", "gvm-fleet", "gvm-operator"
"""UIDs of the dashboards. Links and bookmarks depend on them."""

_TITLES = {CONVERGENCE: "GVM convergence", TRAINING: "GVM training", FLEET: "GVM fleet", OPERATOR: "GVM operator"}


class Row(NamedTuple):
    """A titled row of a dashboard. The widths of its panels add up to whole lines of 24."""

    title: str
    panels: Sequence[Builder[models.Panel]]
    is_collapsed: bool = False
    """For a row that only some jobs fill."""


class Annotation(NamedTuple):
    """Moments to mark in all panels: whenever the query has a value."""

    name: str
    expr: str
    color: str
    text: str
    """What a mark says below the job's name."""


class Board(NamedTuple):
    """One dashboard."""

    uid: str
    says: str
    variables: Sequence[Builder[models.VariableModel]]
    rows: Sequence[Row]
    annotations: Sequence[Annotation]
    span: str = "now-6h"
    """Time range shown at first."""
    refresh: str = "30s"
    """How often an open dashboard repeats its queries. Empty for never."""

    def text(self) -> str:
        """The JSON that Grafana reads."""
        return json.dumps(_document(self), indent=2, ensure_ascii=False) + "\n"


def datasource() -> builders.DatasourceVariable:
    """Variable for the Prometheus to query; initially Grafana's default, instead of the first by name."""
    default = models.VariableOption(selected=True, text="default", value="default")
    return builders.DatasourceVariable("datasource").label("Prometheus").type("prometheus").current(default)


def label_values(name: str, title: str, query: str) -> builders.QueryVariable:
    """Variable with the values of a label, updated with the time range."""
    variable = builders.QueryVariable(name).label(title).datasource(SOURCE)
    variable.query({"query": query, "refId": f"Prometheus-{name}"}).sort(models.VariableSort.ALPHABETICAL_ASC)
    return variable.refresh(models.VariableRefresh.ON_TIME_RANGE_CHANGED)


def any_of(variable: builders.QueryVariable) -> builders.QueryVariable:
    """The same variable, allowing several values; initially all."""
    every = models.VariableOption(selected=True, text="All", value="$__all")
    return variable.multi(True).include_all(True).all_value(".*").current(every)


def window() -> builders.IntervalVariable:
    """Variable for the time over which per-iteration values are averaged; by default a 20th of the range."""
    auto = models.VariableOption(selected=True, text="auto", value="$__auto_interval_window")
    variable = builders.IntervalVariable("window").label("Averaged over").values("2m,5m,15m,30m,1h,3h,6h,12h")
    variable.description("Graphs average the iterations that ended within this time, or else the latest ones.")
    return variable.auto(True).step_count(20).min_interval("2m").current(auto)


def url(uid: str, *, job: bool = False) -> str:
    """Address of another dashboard with the same data source; with `job`, for the job in a table's row."""
    job_variables = "&var-namespace=${__data.fields.namespace}&var-job=${__data.fields.job}&${__url_time_range}"
    return f"/d/{uid}?${{datasource:queryparam}}{job_variables if job else ''}"


def _document(board: Board) -> dict[str, Any]:
    """The SDK's JSON, corrected where Grafana's current schema differs from that of the SDK."""
    document: dict[str, Any] = json.loads(json.dumps(_built(board), cls=JSONEncoder))
    document["annotations"] = {"list": [_annotation(annotation) for annotation in board.annotations]}
    del document["style"]
    for variable in document["templating"]["list"]:
        del variable["id"]
        if variable["type"] != "interval":
            del variable["auto"], variable["auto_min"], variable["auto_count"]
    for panel in panels(document):
        if panel["type"] == "bargauge":  # names beside the bars would be cut off
            panel["options"]["namePlacement"] = "top"
        if panel["type"] == "heatmap":
            panel["options"]["tooltip"] = {"mode": "single"}
        if panel["type"] == "table":
            del panel["options"]["footer"]
            panel["fieldConfig"]["defaults"]["custom"] = {"minWidth": 90}  # so that all columns fit
    document["panels"] = _with_collapsed_rows(document["panels"])
    return document


def _with_collapsed_rows(laid_out: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Move the panels of each collapsed row into it, and those below upwards."""
    shown: list[dict[str, Any]] = []
    row: dict[str, Any] = {}
    rise = 0
    for panel in laid_out:
        if panel["type"] == "row":
            if row.get("collapsed"):
                rise = panel["gridPos"]["y"] - row["gridPos"]["y"] - 1
            row = panel
        panel["gridPos"]["y"] -= rise
        (row["panels"] if row["collapsed"] and panel is not row else shown).append(panel)
    return shown


def _built(board: Board) -> models.Dashboard:
    builder = builders.Dashboard(_TITLES[board.uid]).uid(board.uid).description(board.says).tags(["gvm"]).editable()
    builder.time(board.span, "now").refresh(board.refresh).timezone("browser").tooltip(
        models.DashboardCursorSync.CROSSHAIR
    )
    for variable in board.variables:
        builder.with_variable(variable)
    for uid in _TITLES:
        if uid != board.uid:
            builder.link(_link(uid))
    for row in board.rows:
        builder.with_row(builders.Row(row.title).collapsed(row.is_collapsed))
        for panel in row.panels:
            builder.with_panel(panel)
    built = builder.build()
    for number, built_panel in enumerate(built.panels or [], start=1):
        built_panel.id_val = number
    return built


def _link(uid: str) -> builders.DashboardLink:
    link = builders.DashboardLink(_TITLES[uid]).type(models.DashboardLinkType.LINK).icon("dashboard")
    return link.url(url(uid)).keep_time(True).include_vars(False)


def _annotation(annotation: Annotation) -> dict[str, Any]:
    """Written by hand, because the SDK lacks the keys of Prometheus' annotations."""
    return {
        "name": annotation.name,
        "datasource": SOURCE.to_json(),
        "enable": True,
        "iconColor": annotation.color,
        "expr": annotation.expr,
        "titleFormat": JOB_NAME,
        "textFormat": annotation.text,
    }
