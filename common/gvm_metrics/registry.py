"""Prometheus collectors for the metrics in the catalogue, one registry per process."""

from collections.abc import Callable, Sequence
from typing import Any

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, disable_created_metrics, generate_latest

from gvm_metrics.family import Family


class Registry:
    """The collectors of one process, by the names in the catalogue.

    Every method takes a metric's labels in the catalogue's order.

    Example:
        Registry(LEARNER).set("gvm_accuracy", 0.5, "default", "arithmetic", "heldout")
    """

    def __init__(self, families: Sequence[Family]) -> None:
        # The library would add a series with the creation time to each counter, which doubles their number for no use.
        disable_created_metrics()  # type: ignore[no-untyped-call]  # the library has no type hints
        self.prometheus = CollectorRegistry()
        self._collectors = {family.name: _collector(family, self.prometheus) for family in families}

    def add(self, name: str, amount: float, *labels: str) -> None:
        """Increase a counter. An amount of 0 creates the series."""
        self._series(name, labels).inc(amount)

    def set(self, name: str, value: float, *labels: str) -> None:
        """Set a gauge."""
        self._series(name, labels).set(value)

    def follow(self, name: str, read: Callable[[], float], *labels: str) -> None:
        """Read a gauge's value at every scrape."""
        self._series(name, labels).set_function(read)

    def observe(self, name: str, values: Sequence[float], *labels: str) -> None:
        """Add values to a histogram."""
        series = self._series(name, labels)
        for value in values:
            series.observe(value)

    def remove(self, name: str, *labels: str) -> None:
        """Remove a series, if it exists."""
        self._collectors[name].remove(*labels)

    def render(self) -> bytes:
        """All metrics in Prometheus' text format."""
        return generate_latest(self.prometheus)

    def _series(self, name: str, labels: Sequence[str]) -> Any:
        return self._collectors[name].labels(*labels) if labels else self._collectors[name]


def _collector(family: Family, registry: CollectorRegistry) -> Counter | Gauge | Histogram:
    if family.kind == "histogram":
        return Histogram(family.name, family.meaning, family.labels, buckets=family.buckets, registry=registry)
    kind = Counter if family.kind == "counter" else Gauge
    return kind(family.name, family.meaning, family.labels, registry=registry)
