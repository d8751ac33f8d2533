"""The allocator's Prometheus metrics.

catalogue  every family, with its labels and buckets, and no other
plans      no repeats
prompts    known ones, after an observation and after a restore; never named
requests   by route template, method and status code; what no route knows is `other`
"""

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import httpx2
import pytest
from app_requests import request
from prometheus_client.parser import text_string_to_metric_families

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_metrics.allocator import ALLOCATOR

ALLOCATION = {"policy": "gvm_paper", "samplesPerPrompt": 8, "minSamples": 1, "maxSamples": 32}
Call = Callable[..., httpx2.Response]


@pytest.fixture
def call(tmp_path: Path) -> Iterator[Call]:
    with contextlib.closing(Store(tmp_path / "allocator.sqlite")) as store:
        call = partial(request, create_app(store, "secret", namespace="lab"))
        call("PUT", "/v1/jobs/sums", json={"allocation": ALLOCATION})
        yield call


def observe(call: Call, **fields: Any) -> httpx2.Response:
    outcomes = [
        {"id": "easy", "numSamples": 8, "numAccepted": 8, "numTokens": 80, "gradNorms": [1.0] * 8},
        {"id": "hard", "numSamples": 8, "numAccepted": 1, "numTokens": 160, "gradNorms": [3.0]},
    ]
    body = {"iteration": 0, "key": "pilot", "stage": "pilot", "policyVersion": 0, "outcomes": outcomes}
    return call("POST", "/v1/jobs/sums/observations", json={**body, **fields})


def plan(call: Call, **fields: Any) -> httpx2.Response:
    body = {"iteration": 0, "key": "main", "policyVersion": 0, "budget": 16, "promptIds": ["hard", "easy"]}
    return call("POST", "/v1/jobs/sums/plans", json={**body, **fields})


def series(call: Call, name: str) -> dict[tuple[str, ...], float]:
    """Values of a metric by its labels beside namespace and job."""
    families = text_string_to_metric_families(call("GET", "/metrics").text)
    samples = [sample for family in families for sample in family.samples if sample.name == name]
    job_labels = ("namespace", "job")
    return {tuple(v for k, v in sorted(s.labels.items()) if k not in job_labels): s.value for s in samples}


def test_exposed_families_and_labels_match_the_catalogue(call: Call) -> None:
    observe(call)
    plan(call)
    exposed = list(text_string_to_metric_families(call("GET", "/metrics").text))
    labels_by_family = {
        (family.name, family.type): {frozenset(sample.labels) - {"le"} for sample in family.samples}
        for family in exposed
    }
    assert labels_by_family == {
        (family.name.removesuffix("_total"), family.kind): {frozenset(family.labels)} for family in ALLOCATOR
    }
    values = {label for family in exposed for sample in family.samples for label in sample.labels.values()}
    assert {"lab", "sums", "pilot"} <= values
    assert not values & {"easy", "hard"}, "a prompt is not a label"


def test_an_allocator_that_was_restarted_shows_its_jobs_at_once(tmp_path: Path) -> None:
    with contextlib.closing(Store(tmp_path / "allocator.sqlite")) as store:
        first = partial(request, create_app(store, "secret"))
        first("PUT", "/v1/jobs/sums", json={"allocation": ALLOCATION})
        observe(first)
    with contextlib.closing(Store(tmp_path / "allocator.sqlite")) as store:
        again = partial(request, create_app(store, "secret"))
        assert series(again, "gvm_ledger_samples_total") == {("pilot",): 0, ("main",): 0}
        assert series(again, "gvm_allocation_known_prompts") == {(): 2}


def test_repeats_count_once(call: Call) -> None:
    for _ in range(3):
        observe(call)
        plan(call)
    assert series(call, "gvm_ledger_samples_total") == {("pilot",): 16, ("main",): 0}
    assert series(call, "gvm_plan_seconds_count") == {(): 1}
    assert series(call, "gvm_allocation_floor_hits_total") == {(): 0}


def test_known_prompts_follow_observations_and_restores(call: Call) -> None:
    empty = call("GET", "/v1/jobs/sums/snapshot").json()
    observe(call)
    assert series(call, "gvm_allocation_known_prompts") == {(): 2}
    call("PUT", "/v1/jobs/sums/snapshot", json=empty)
    assert series(call, "gvm_allocation_known_prompts") == {(): 0}


def test_allocator_does_not_export_learner_metrics(call: Call) -> None:
    call("PUT", "/v1/jobs/sums/progress", json={"phase": "Running", "iteration": 7, "accuracy": 0.5})
    assert "gvm_accuracy" not in call("GET", "/metrics").text


def test_requests_are_timed_by_route_method_and_code(call: Call) -> None:
    observe(call)
    observe(call, policyVersion=7)
    call("GET", "/v1/jobs/nobody/progress")
    call("DELETE", "/healthz")
    for path in ("/wp-admin", "/v1/jobs/sums/unheard-of", "/v2"):
        call("GET", path)
    call("BREW", "/coffee")
    counts = series(call, "gvm_allocator_request_seconds_count")
    observations = "/v1/jobs/{job}/observations"
    # Sorted by label: code, method, route.
    assert counts["200", "POST", observations] == 1
    assert counts["409", "POST", observations] == 1
    assert counts["404", "GET", "/v1/jobs/{job}/progress"] == 1
    assert counts["405", "DELETE", "/healthz"] == 1
    assert counts["404", "GET", "other"] == 3
    assert counts["404", "other", "other"] == 1


def test_a_request_that_fails_counts_as_500(tmp_path: Path) -> None:
    class Breaking(Store):
        is_broken = False

        def names(self) -> list[str]:
            if self.is_broken:
                raise OSError("no such device")
            return super().names()

    with contextlib.closing(Breaking(tmp_path / "allocator.sqlite")) as store:
        call = partial(request, create_app(store, "secret"))
        store.is_broken = True
        assert call("GET", "/v1/jobs").status_code == 500
        assert series(call, "gvm_allocator_request_seconds_count")["500", "GET", "/v1/jobs"] == 1


def test_a_thousand_prompts_have_as_many_series_as_two(call: Call) -> None:
    def num_series() -> int:
        families = text_string_to_metric_families(call("GET", "/metrics").text)
        return sum(len(family.samples) for family in families)

    observe(call)
    plan(call)
    num_series()  # its own request is a series, too
    before = num_series()
    outcomes = [{"id": f"p{i}", "numSamples": 4, "numAccepted": i % 5, "gradNorms": []} for i in range(1000)]
    assert observe(call, iteration=1, outcomes=outcomes).status_code == 200
    assert plan(call, iteration=1, budget=8000, promptIds=[f"p{i}" for i in range(1000)]).status_code == 200
    assert series(call, "gvm_allocation_known_prompts") == {(): 1002}
    assert num_series() == before
