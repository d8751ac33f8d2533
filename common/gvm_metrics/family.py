"""How a metric is declared. Labels have few values: a job, a stage or a role, but never a prompt."""

from dataclasses import dataclass
from typing import Literal

Kind = Literal["counter", "gauge", "histogram"]

JOB = ("namespace", "job")
"""Labels that identify the training job; every metric of an allocator or a learner has them."""

STAGES = ("pilot", "main", "evaluate")
"""Stages in which the servers generate samples."""

DIFFICULTIES = ("0.0-0.2", "0.2-0.4", "0.4-0.6", "0.6-0.8", "0.8-1.0")
"""Classes of the estimated acceptance rate. Lower bounds are inclusive, upper bounds exclusive."""

DIFFICULTY_BOUNDS = tuple(float(name.partition("-")[0]) for name in DIFFICULTIES[1:])
"""Where one class ends and the next begins. Decimals, because 0.6 · 5 is below 3 in binary."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Family:
    """One metric. A counter's name ends in `_total`.

    Example:
        Family(name="gvm_accuracy", kind="gauge", unit="1", meaning="Held-out accuracy.", labels=(*JOB, "set"))
    """

    name: str
    kind: Kind
    unit: str
    """Unit of the value: seconds, bytes, tokens, samples, nats, …; 1 for shares and plain counts."""
    meaning: str
    labels: tuple[str, ...] = ()
    buckets: tuple[float, ...] = ()
    """Upper bounds of a histogram's buckets, without +Inf."""
    key: str = ""
    """The key of metrics.jsonl that the metric shows, if there is one."""


def of_job(name: str, kind: Kind, unit: str, meaning: str, *more: str, buckets: tuple[float, ...] = ()) -> Family:
    """A metric with the labels of a job, and `more`."""
    return Family(name=name, kind=kind, unit=unit, meaning=meaning, labels=(*JOB, *more), buckets=buckets)


def of_process(name: str, kind: Kind, unit: str, meaning: str, *labels: str, buckets: tuple[float, ...] = ()) -> Family:
    """A metric that belongs to no single job."""
    return Family(name=name, kind=kind, unit=unit, meaning=meaning, labels=labels, buckets=buckets)
