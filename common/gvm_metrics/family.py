"""How a metric is declared. Labels have few values: a job, a stage or a role, but never a prompt."""

from dataclasses import dataclass
from typing import Literal

JOB = ("namespace", "job")
"""Labels that identify the training job; every metric of an allocator or a learner has them."""
PROCESS = ()

STAGES = ("pilot", "main", "evaluate")
"""Stages in which the servers generate samples."""

DIFFICULTIES = ("0.0-0.2", "0.2-0.4", "0.4-0.6", "0.6-0.8", "0.8-1.0")
"""Classes of the estimated acceptance rate. Lower bounds are inclusive, upper bounds exclusive."""

DIFFICULTY_BOUNDS = tuple(float(name.partition("-")[0]) for name in DIFFICULTIES[1:])
"""Where one class ends and the next begins. Decimals, because 0.6 · 5 is below 3 in binary."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Family:
    """One metric, as `gauge`, `counter` and `histogram` declare it."""

    name: str
    kind: Literal["counter", "gauge", "histogram"]
    unit: str
    """Unit of the value: seconds, bytes, tokens, samples, nats, …; 1 for shares and plain counts."""
    meaning: str
    labels: tuple[str, ...] = ()
    buckets: tuple[float, ...] = ()
    """Upper bounds of a histogram's buckets, without +Inf."""
    key: str = ""
    """The key of metrics.jsonl that the metric shows, if there is one."""


def gauge(name: str, unit: str, meaning: str, *labels: str, of: tuple[str, ...] = JOB) -> Family:
    """A gauge with the labels of a job, and `labels`. With `of=PROCESS`, it belongs to no single job."""
    return Family(name=name, kind="gauge", unit=unit, meaning=meaning, labels=(*of, *labels))


def counter(name: str, unit: str, meaning: str, *labels: str, of: tuple[str, ...] = JOB) -> Family:
    """Like `gauge`. The name ends in `_total`."""
    return Family(name=name, kind="counter", unit=unit, meaning=meaning, labels=(*of, *labels))


def histogram(
    name: str, unit: str, meaning: str, *labels: str, buckets: tuple[float, ...], of: tuple[str, ...] = JOB
) -> Family:
    """Like `gauge`, with the upper bounds of its buckets."""
    return Family(name=name, kind="histogram", unit=unit, meaning=meaning, labels=(*of, *labels), buckets=buckets)
