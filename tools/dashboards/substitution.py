"""The queries of a dashboard as Grafana sends them, with variables filled in. Used to query Prometheus without Grafana.

Depends only on the dashboards' JSON, not on how it is created.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

_AUTO_STEPS, _AUTO_LEAST_SECONDS = 20, 120
"""Shortest value of the variable `window` if it is auto, which is a 20th of the time range."""


class Target(NamedTuple):
    """One query of a panel."""

    panel: str
    ref_id: str
    expr: str
    legend: str
    is_instant: bool


@dataclass(frozen=True, kw_only=True, slots=True)
class View:
    """The state of a dashboard: values of its variables, and the time range.

    Example:
        View(values={"job": "a"}, seconds=60, step=1, scrape=1).fill('x{job="$job"}[$__range]') == 'x{job="a"}[60s]'
    """

    values: Mapping[str, str]
    """Values of the dashboard's own variables. Without one, `window` is auto."""
    seconds: float
    """Length of the time range, in seconds."""
    step: float
    """Seconds between two points."""
    scrape: float
    """Scrape interval of the data source, in seconds."""

    def fill(self, text: str) -> str:
        """The query with all variables filled in.

        Raises:
            ValueError: a variable has no value.
        """
        return re.sub(r"\$(?:\{(\w+)\}|(\w+))", lambda match: self._value(match[1] or match[2]), text)

    def _value(self, name: str) -> str:
        values = {
            "window": _seconds(max(_AUTO_LEAST_SECONDS, self.seconds / _AUTO_STEPS)),
            **self.values,
            "__range": _seconds(self.seconds),
            "__interval": _seconds(self.step),
            "__interval_ms": f"{max(1, round(self.step)) * 1000}",
            "__rate_interval": _seconds(max(self.step + self.scrape, 4 * self.scrape)),
        }
        if name not in values:
            raise ValueError(f"${name} has no value; give one of values {sorted(self.values)}")
        return values[name]


def panels(board: Mapping[str, Any], *, with_collapsed: bool = True) -> list[dict[str, Any]]:
    """The panels in a dashboard's JSON, without rows."""
    inside = (panel for row in board["panels"] if with_collapsed for panel in row.get("panels", ()))
    return [*(panel for panel in board["panels"] if panel["type"] != "row"), *inside]


def targets(board: Mapping[str, Any]) -> Iterator[Target]:
    """All queries in a dashboard's JSON."""
    for panel in panels(board):
        for target in panel["targets"]:
            legend = target["legendFormat"].replace("__auto", "")
            yield Target(panel["title"], target["refId"], target["expr"], legend, target.get("instant", False))


def _seconds(number: float) -> str:
    return f"{max(1, round(number))}s"
