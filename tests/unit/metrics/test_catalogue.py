"""The catalogue of metrics: Prometheus' conventions, and labels that cannot grow with the data."""

import re
from collections import Counter

import pytest

from gvm_api.iteration import IterationRecord
from gvm_metrics.catalogue import BY_PROCESS
from gvm_metrics.family import Family
from gvm_metrics.iteration_gauges import ITERATION_GAUGES

FAMILIES = [family for families in BY_PROCESS.values() for family in families]
BOUNDED = {
    # of the cluster's jobs
    "namespace",
    "job",
    "policy",
    "algorithm",
    "model",
    # of the code
    "stage",
    "role",
    "phase",
    "kind",
    "target",
    "cause",
    "queue",
    "accept_rate",
    "source",
    "route",
    "method",
    "code",
    "verb",
    "resource",
    "result",
    "reason",
    "span",
    "lever",
    "choice",
    "bound",
    "when",
    # of the job file, 32 at most
    "set",
    "k",
    "part",
    # of the reward's code, 64 at most
    "metric",
    # of the learning curve, which is thinned to 200 points
    "iteration",
}


def ids(family: Family) -> str:
    return family.name


@pytest.mark.parametrize("family", FAMILIES, ids=ids)
def test_a_metric_follows_prometheus_conventions(family: Family) -> None:
    assert re.fullmatch(r"gvm_[a-z]+(_[a-z]+)*", family.name)
    assert family.name.endswith("_total") == (family.kind == "counter")
    for suffix, unit in (("seconds", "seconds"), ("bytes", "bytes"), ("nats", "nats")):
        if re.search(rf"_{suffix}(_total)?$", family.name) and "_gpu_seconds" not in family.name:
            assert family.unit == unit
    assert family.meaning.endswith(".")
    assert bool(family.buckets) == (family.kind == "histogram")
    assert list(family.buckets) == sorted(set(family.buckets))


@pytest.mark.parametrize("family", FAMILIES, ids=ids)
def test_no_label_grows_with_prompts_samples_or_time(family: Family) -> None:
    assert set(family.labels) <= BOUNDED


def test_no_name_has_two_meanings() -> None:
    assert [name for name, times in Counter(family.name for family in FAMILIES).items() if times > 1] == []


def test_a_marked_field_becomes_a_gauge_with_its_docstring_and_value():
    gauge = next(family for family in BY_PROCESS["learner"] if family.key == "entropy")
    assert (gauge.name, gauge.unit) == ("gvm_entropy_nats", "nats")
    assert gauge.meaning.startswith("Entropy of the policy, in nats per token. With a fitted baseline, the mean")
    assert ITERATION_GAUGES[gauge](IterationRecord(iteration=1, entropy=0.25)) == 0.25
    assert ITERATION_GAUGES[gauge](IterationRecord(iteration=1)) is None
