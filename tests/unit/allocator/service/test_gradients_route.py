"""Gradient reports are counted once, stored in the database and snapshots, and refused if invalid."""

import contextlib
import sqlite3
from pathlib import Path
from typing import Any

import httpx
import pytest
from app_requests import request

from gvm_allocator.allocation.estimates.rows import COLUMNS, RETIRED_COLUMNS
from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store

JOB = "/v1/jobs/sums"
OUTCOMES = [{"id": "a", "numSamples": 4, "numAccepted": 2}, {"id": "b", "numSamples": 2, "numAccepted": 1}]
OBSERVATION = {"iteration": 1, "key": "main", "stage": "main", "policyVersion": 0, "outcomes": OUTCOMES}
PAIR = {"numResponses": 2, "squareSum": 10.0, "numPairs": 1, "productSum": 3.0, "pairSquareSum": 5.0}
SINGLE = {"numResponses": 1, "squareSum": 9.0}


def gradients(**changes: Any) -> dict[str, Any]:
    return {
        "iteration": 1,
        "key": "gradients",
        "policyVersion": 0,
        "promptIds": ["a", "b", "left out"],
        "numJudged": [4, 2, 0],
        "numAccepted": [2, 1, 0],
        "gradients": [{"id": "a", "accepted": PAIR}, {"id": "b", "accepted": SINGLE}],
        **changes,
    }


NUM_NEW = 5
"""Columns of compared pairs, the last ones, which earlier versions did not have."""


class Allocator:
    """One job's allocator over a database file."""

    def __init__(self, path: Path) -> None:
        self.store = Store(path)
        self._app = create_app(self.store, "secret")

    def call(self, method: str, path: str, body: Any = None) -> httpx.Response:
        return request(self._app, method, JOB + path, json=body)

    def observed(self) -> "Allocator":
        assert self.call("PUT", "", {"allocation": {"samplesPerPrompt": 2}}).status_code == 200
        assert self.call("POST", "/observations", OBSERVATION).status_code == 200
        return self


@pytest.fixture
def allocator(tmp_path: Path):
    observed_allocator = Allocator(tmp_path / "allocator.sqlite").observed()
    with contextlib.closing(observed_allocator.store):
        yield observed_allocator


def test_gradients_are_counted_once_and_the_reply_has_block_statistics(allocator: Allocator) -> None:
    first = allocator.call("POST", "/gradients", gradients()).json()
    again = allocator.call("POST", "/gradients", gradients()).json()
    assert (first["isRepeat"], again["isRepeat"]) == (False, True)
    assert {**again, "isRepeat": False} == first
    assert first["numPairs"] == 1.0
    assert 0.1 < first["gradientNoise"] < 0.2
    assert first["realisedVariance"] > 0
    assert first["realisedVarianceUniform"] > 0
    norms = {p["id"]: p["gradNorm"] for p in allocator.call("GET", "/posterior").json()}
    assert norms == {"a": pytest.approx(5.0**0.5), "b": 3.0}


def test_rules_report_the_gradient_noise_used_for_pricing(allocator: Allocator) -> None:
    request = {"key": "rules", "policyVersion": 1, "promptIds": ["a", "b"], "budget": 4.0, "seed": 0}
    assert allocator.call("POST", "/rules", {"iteration": 1, **request}).json()["gradientNoise"] is None
    told = allocator.call("POST", "/gradients", gradients()).json()["gradientNoise"]
    priced = allocator.call("POST", "/rules", {"iteration": 2, **request}).json()["gradientNoise"]
    assert priced == pytest.approx(told, rel=0.05)


def test_gradients_survive_a_restart_and_a_snapshot(tmp_path: Path) -> None:
    path = tmp_path / "allocator.sqlite"
    first = Allocator(path).observed()
    told = first.call("POST", "/gradients", gradients()).json()
    snapshot = first.call("GET", "/snapshot").json()
    first.store.close()
    reopened, fresh = Allocator(path), Allocator(tmp_path / "other.sqlite")
    assert fresh.call("PUT", "/snapshot", snapshot).status_code == 204
    for allocator in (reopened, fresh):
        assert allocator.call("GET", "/snapshot").json() == snapshot
        assert allocator.call("POST", "/gradients", gradients()).json() == {**told, "isRepeat": True}
        allocator.store.close()


def test_a_snapshot_from_before_gradients_were_compared_is_restored_without_any(allocator: Allocator) -> None:
    snapshot = allocator.call("GET", "/snapshot").json()
    state = snapshot["state"]
    older = {
        **{name: value for name, value in state.items() if name != "visits"},
        "columns": [*RETIRED_COLUMNS, *state["columns"][:-NUM_NEW]],
        "rows": [[2, 1, *row[:-NUM_NEW]] for row in state["rows"]],
    }
    assert allocator.call("PUT", "/snapshot", {**snapshot, "state": older}).status_code == 204
    assert allocator.call("GET", "/snapshot").json() == {**snapshot, "state": {**state, "visits": []}}
    assert allocator.call("POST", "/gradients", gradients()).json()["numPairs"] == 1.0


def test_a_database_of_an_earlier_version_is_brought_up_to_date(tmp_path: Path) -> None:
    path = tmp_path / "allocator.sqlite"
    first = Allocator(path).observed()
    first.store.close()
    with contextlib.closing(sqlite3.connect(path)) as database:
        for column in RETIRED_COLUMNS:
            database.execute(f"ALTER TABLE prompts ADD COLUMN {column} NOT NULL DEFAULT 3")
        for column in COLUMNS[-NUM_NEW:]:
            database.execute(f"ALTER TABLE prompts DROP COLUMN {column}")
        database.execute("ALTER TABLE jobs DROP COLUMN visits")
        database.commit()
    reopened = Allocator(path)
    assert reopened.call("POST", "/observations", {**OBSERVATION, "iteration": 2}).status_code == 200
    assert reopened.call("POST", "/gradients", gradients()).json()["numPairs"] == 1.0
    reopened.store.close()


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"gradients": [{"id": "new", "accepted": PAIR}]}, "prompt 'new' was never observed; post its observation"),
        ({"numJudged": [4, 2]}, "numJudged and numAccepted have 3, 2 and 3 entries; give one of each for every prompt"),
        ({"numAccepted": [5, 1, 0]}, "numAccepted: 5 of prompt 'a' exceeds its 4 judged samples"),
        (
            {"gradients": [{"id": "a", "accepted": {**PAIR, "productSum": 6.0}}]},
            "productSum: 6 exceeds pairSquareSum 5; a product is at most the mean of both squares",
        ),
        (
            {"gradients": [{"id": "a", "accepted": {**PAIR, "numPairs": 0}}]},
            "numPairs: is 0 and its sum of squares 5; count what was added up",
        ),
        ({"gradients": [{"id": "a", "accepted": {**PAIR, "squareSum": "NaN"}}]}, "squareSum"),
        ({"promptIds": [], "numJudged": [], "numAccepted": []}, "promptIds"),
    ],
)
def test_invalid_gradients_return_422_and_change_nothing(
    allocator: Allocator, changes: dict[str, Any], message: str
) -> None:
    before = allocator.call("GET", "/snapshot").json()
    answer = allocator.call("POST", "/gradients", gradients(**changes))
    assert answer.status_code == 422
    assert message in answer.json()["detail"]
    assert allocator.call("GET", "/snapshot").json() == before


def test_different_body_with_the_same_key_is_a_conflict(allocator: Allocator) -> None:
    allocator.call("POST", "/gradients", gradients())
    assert allocator.call("POST", "/gradients", gradients(policyVersion=1)).status_code == 409
