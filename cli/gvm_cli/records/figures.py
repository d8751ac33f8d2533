"""Statistics over the iterations of a run, and formatting of counts and durations. Pure."""

import math
from collections.abc import Sequence
from dataclasses import dataclass

from gvm_api.iteration import IterationRecord, Metric
from gvm_cli.records.run import Read

Table = list[tuple[str, ...]]
"""Header and rows."""


def total_samples(line: IterationRecord) -> int:
    """Number of samples up to and including this record, in all stages. 0 before training."""
    return line.samples_total or 0


def total_tokens(line: IterationRecord) -> int:
    """Number of generated tokens up to and including this record, in all stages. 0 before training."""
    return line.tokens_total or 0


def total(lines: Sequence[IterationRecord], read: Read) -> float:
    """Sum of the recorded values."""
    return sum(read(line) or 0 for line in lines)


def duration(seconds: float) -> str:
    """A readable duration: 8.2 s, 3 min 20 s, 2 h 05 min."""
    if math.isnan(seconds):
        return "not measured"
    if seconds < 60:
        return f"{seconds:.1f} s"
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes} min {rest:02} s" if minutes < 60 else f"{minutes // 60:,} h {minutes % 60:02} min"


def share(part: float, whole: float) -> str:
    """A count and its percentage: 2,048 (25%)."""
    return f"{part:,.0f} ({part / whole:.0%})" if whole else "0"


@dataclass(frozen=True, kw_only=True, slots=True)
class MetricFormat:
    """How pages write a metric: accuracy in percent and its differences in points, and rewards as they are."""

    name: str
    factor: int = 1
    digits: int = 3
    unit: str = ""
    difference_unit: str = ""

    def number(self, value: float, sign: str = "") -> str:
        """A value without its unit."""
        return f"{self.factor * value:{sign}.{self.digits}f}"

    def value(self, value: float) -> str:
        """For example 45.0%."""
        return self.number(value) + self.unit

    def difference(self, value: float) -> str:
        """For example +3.0 points."""
        return self.number(value, "+") + self.difference_unit

    def interval(self, low: float, high: float, sign: str = "") -> str:
        """For example 40.0 to 50.0."""
        return f"{self.number(low, sign)} to {self.number(high, sign)}"


FORMATS: dict[Metric, MetricFormat] = {
    "accuracy": MetricFormat(name="accuracy", factor=100, digits=1, unit="%", difference_unit=" points"),
    "reward": MetricFormat(name="mean reward"),
}
