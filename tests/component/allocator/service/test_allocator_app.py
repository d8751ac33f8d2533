"""The allocator over HTTP, with a real database: routes, refusals, idempotency, kills and snapshots.

Each test builds its own application in a fresh folder and calls it through httpx2's ASGI transport.
"""

import asyncio
import contextlib
import copy
import hmac
import json
import math
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path
from typing import Any

import httpx2
import pytest
from app_requests import HEADERS, request
from fastapi import FastAPI

from gvm_allocator.app import create_app
from gvm_allocator.service.store import HeldError, Store, open_store
from gvm_api.tokens import read_token
from gvm_cli.run.ports import free_ports

ALLOCATION = {"policy": "gvm_paper", "samplesPerPrompt": 8, "minSamples": 1, "maxSamples": 32}

Call = Callable[..., httpx2.Response]


def caller(app: FastAPI) -> Call:
    return partial(request, app)


@pytest.fixture
def call(store: Store) -> Call:
    call = caller(create_app(store, "secret", page_token="page"))
    assert call("PUT", "/v1/jobs/sums", json={"allocation": ALLOCATION}).status_code == 200
    return call


def observation(iteration: int = 0, key: str = "pilot", **fields: Any) -> dict[str, Any]:
    outcomes = [
        {
            "id": "easy",
            "numSamples": 8,
            "numAccepted": 8,
            "numTokens": 80,
            "gradNorms": [1.0] * 8,
            "predictedRate": 0.7,
        },
        {"id": "hard", "numSamples": 8, "numAccepted": 1, "numTokens": 160, "gradNorms": [3.0]},
    ]
    body = {"iteration": iteration, "block": 0, "key": key, "stage": "pilot", "policyVersion": iteration}
    return {**body, "outcomes": outcomes, **fields}


def plan(iteration: int = 0, key: str = "main", **fields: Any) -> dict[str, Any]:
    body = {"iteration": iteration, "block": 0, "key": key, "policyVersion": iteration, "budget": 16}
    return {**body, "promptIds": ["hard", "easy"], **fields}


def metric(call: Call, name: str) -> float | None:
    lines = call("GET", "/metrics", headers={}).text.splitlines()
    values = [line.rsplit(" ", 1)[1] for line in lines if line.startswith(f"{name}{{")]
    return float(values[0]) if values else None


def test_a_visit_is_observed_planned_and_read_back(call: Call) -> None:
    seen = call("POST", "/v1/jobs/sums/observations", json=observation())
    assert (seen.status_code, seen.json()) == (200, {"isRepeat": False, "numSamples": 16})
    made = call("POST", "/v1/jobs/sums/plans", json=plan())
    assert made.status_code == 200
    assert made.json()["sampleSizes"] == [14, 2]
    assert made.json()["acceptRates"] == [0.2, 0.9]
    assert made.json()["predictedVariance"] < made.json()["predictedVarianceUniform"]
    assert call("GET", "/v1/jobs/sums/plans/0/0").json() == made.json()
    totals = {"numPilot": 16, "numMain": 0, "numAccepted": 9, "numUnjudged": 0, "numTokens": 240, "budget": 0.0}
    totals["memory"] = {"policy": "", "values": []}
    assert call("GET", "/v1/jobs/sums/ledger").json() == totals
    hard, unseen = call("GET", "/v1/jobs/sums/posterior?ids=hard&ids=unseen").json()
    assert (hard["accepted"], hard["rejected"], hard["gradNorm"], hard["meanTokens"]) == (1, 7, 3, 20)
    assert (unseen["numVisits"], unseen["gradNorm"]) == (0, None)
    assert [p["id"] for p in call("GET", "/v1/jobs/sums/posterior?limit=1").json()] == ["easy"]


def test_a_repeated_observation_counts_once_however_its_json_is_spelled(call: Call) -> None:
    first = call("POST", "/v1/jobs/sums/observations", json=observation()).json()
    other = json.dumps(observation(), indent=4, sort_keys=True)
    again = call("POST", "/v1/jobs/sums/observations", content=other)
    assert again.json() == {**first, "isRepeat": True}
    assert call("GET", "/v1/jobs/sums/ledger").json()["numPilot"] == 16
    assert call("GET", "/v1/jobs/sums/posterior?ids=hard").json()[0]["rejected"] == 7
    assert metric(call, "gvm_ledger_samples_total") == 16


def test_repeated_plan_request_returns_the_original_plan_despite_new_observations(call: Call) -> None:
    call("POST", "/v1/jobs/sums/observations", json=observation())
    first = call("POST", "/v1/jobs/sums/plans", json=plan())
    call("POST", "/v1/jobs/sums/observations", json=observation(key="later"))
    again = call("POST", "/v1/jobs/sums/plans", json=plan())
    assert again.content == first.content
    assert metric(call, "gvm_allocation_budget_samples_total") == 16


@pytest.mark.parametrize(
    ("path", "first", "second"),
    [("observations", observation(), observation(policyVersion=7)), ("plans", plan(), plan(budget=17))],
)
def test_the_same_identity_with_another_body_is_a_conflict(call: Call, path: str, first: Any, second: Any) -> None:
    call("POST", f"/v1/jobs/sums/{path}", json=first)
    refused = call("POST", f"/v1/jobs/sums/{path}", json=second)
    assert refused.status_code == 409
    assert "was counted with another body; repeat the first body, or use another key" in refused.json()["detail"]
    assert call("POST", f"/v1/jobs/sums/{path}", json=first).status_code == 200


def test_twenty_simultaneous_repeats_count_once(store: Store) -> None:
    app = create_app(store, "secret")
    caller(app)("PUT", "/v1/jobs/sums", json={"allocation": ALLOCATION})

    async def send_all() -> list[dict[str, Any]]:
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://allocator") as client:
            requests = [
                client.post("/v1/jobs/sums/observations", json=observation(), headers=HEADERS) for _ in range(20)
            ]
            return [response.json() for response in await asyncio.gather(*requests)]

    answers = asyncio.run(send_all())
    assert sum(not answer["isRepeat"] for answer in answers) == 1
    assert {answer["numSamples"] for answer in answers} == {16}
    assert caller(app)("GET", "/v1/jobs/sums/ledger").json()["numPilot"] == 16


def test_reopened_database_keeps_its_state(tmp_path: Path) -> None:
    path = tmp_path / "allocator.sqlite"
    with contextlib.closing(Store(path)) as store:
        call = caller(create_app(store, "secret"))
        call("PUT", "/v1/jobs/sums", json={"allocation": ALLOCATION})
        call("POST", "/v1/jobs/sums/observations", json=observation())
        first = call("POST", "/v1/jobs/sums/plans", json=plan())
        call("PUT", "/v1/jobs/sums/progress", json={"phase": "Running", "iteration": 3})
        snapshot = call("GET", "/v1/jobs/sums/snapshot").json()
        assert [row[:2] for row in snapshot["state"]["rows"]] == [[8.0, 0.0], [1.0, 7.0]]
    with contextlib.closing(Store(path)) as store:
        call = caller(create_app(store, "secret"))
        assert call("GET", "/v1/jobs/sums/snapshot").json() == snapshot
        assert call("POST", "/v1/jobs/sums/observations", json=observation()).json()["isRepeat"] is True
        assert call("POST", "/v1/jobs/sums/plans", json=plan()).content == first.content
        assert call("GET", "/v1/jobs/sums/progress").json()["iteration"] == 3


class FailsAtCommit(Store):
    """A store whose next mutation fails after its first rows were written."""

    is_failing = False

    def _write(self, *arguments: Any) -> None:
        super()._write(*arguments)
        if self.is_failing:
            raise OSError("no space left on device")


@pytest.mark.parametrize(
    ("start", "junk"),
    [(0, b"garbage" * 1000), (0, b"\0" * 4096), (4096, b"\xff" * 4096)],
    ids=["another file", "nulls", "a page"],
)
def test_a_damaged_database_is_kept_aside_and_a_checkpoint_brings_its_state_back(
    tmp_path: Path, start: int, junk: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "allocator.sqlite"
    with contextlib.closing(open_store(path)) as store:
        call = caller(create_app(store, "secret"))
        call("PUT", "/v1/jobs/sums", json={"allocation": ALLOCATION})
        call("POST", "/v1/jobs/sums/observations", json=observation())
        snapshot = call("GET", "/v1/jobs/sums/snapshot").json()
    with path.open("r+b") as file:
        file.seek(start)
        file.write(junk)
    damaged = path.read_bytes()
    with contextlib.closing(open_store(path)) as store:
        call = caller(create_app(store, "secret"))
        assert call("GET", "/v1/jobs/sums/ledger").status_code == 404
        assert call("PUT", "/v1/jobs/sums/snapshot", json=snapshot).status_code == 204
        assert call("GET", "/v1/jobs/sums/ledger").json()["numPilot"] == 16
    assert (tmp_path / "allocator.sqlite.damaged").read_bytes() == damaged
    assert f"{path} is damaged" in caplog.text


def test_a_database_has_one_allocator_and_needs_no_shared_memory(tmp_path: Path) -> None:
    path = tmp_path / "allocator.sqlite"
    with contextlib.closing(Store(path)) as store:
        assert caller(create_app(store, "secret"))("PUT", "/v1/jobs/sums", json={"allocation": ALLOCATION}).is_success
        assert sorted(each.name for each in tmp_path.iterdir()) == ["allocator.sqlite", "allocator.sqlite-wal"]
        with pytest.raises(HeldError, match="held by another process"):
            Store(path, held_seconds=0.05)
    with contextlib.closing(Store(path)) as store:
        assert store.names() == ["sums"]


def test_a_mutation_that_could_not_be_written_was_not_counted_and_may_be_repeated(tmp_path: Path) -> None:
    with contextlib.closing(FailsAtCommit(tmp_path / "allocator.sqlite")) as store:
        call = caller(create_app(store, "secret"))
        call("PUT", "/v1/jobs/sums", json={"allocation": ALLOCATION})
        call("POST", "/v1/jobs/sums/observations", json=observation())
        before = call("GET", "/v1/jobs/sums/snapshot").json()
        store.is_failing = True
        assert call("POST", "/v1/jobs/sums/observations", json=observation(1)).status_code == 500
        assert call("GET", "/v1/jobs/sums/snapshot").json() == before
        store.is_failing = False
        assert call("POST", "/v1/jobs/sums/observations", json=observation(1)).json()["isRepeat"] is False
        assert call("GET", "/v1/jobs/sums/ledger").json()["numPilot"] == 32


def test_a_snapshot_does_not_outgrow_the_body_limit_with_the_iterations_of_a_run(store: Store) -> None:
    # A thousandth of the limit, and of a block of 100,000 prompts: each answer holds a rule for every prompt.
    call = caller(create_app(store, "secret", max_body_bytes=64 * 2**10))
    call("PUT", "/v1/jobs/sums", json={"allocation": {"policy": "gvm_auto", "samplesPerPrompt": 0.5}})
    ids = [f"prompt-{number}" for number in range(100)]
    outcomes = [{"id": name, "numSamples": 8, "numAccepted": at % 8, "numTokens": 900} for at, name in enumerate(ids)]
    seen = {"iteration": 0, "key": "main", "stage": "main", "policyVersion": 0, "outcomes": outcomes}
    assert call("POST", "/v1/jobs/sums/observations", json=seen).status_code == 200
    request = {"key": "rules", "seed": 0, "budget": 50.0, "promptIds": ids}
    for iteration in range(1, 13):
        body = {**request, "iteration": iteration, "policyVersion": iteration}
        assert call("POST", "/v1/jobs/sums/rules", json=body).status_code == 200
    snapshot = call("GET", "/v1/jobs/sums/snapshot")
    assert call("PUT", "/v1/jobs/sums/snapshot", content=snapshot.content).status_code == 204
    assert call("POST", "/v1/jobs/sums/rules", json=body).status_code == 200
    assert call("GET", "/v1/jobs/sums/ledger").json()["budget"] == 12 * 50.0, "a repeat of the newest counts nothing"


def test_a_restored_snapshot_repeats_what_came_after_it(call: Call) -> None:
    call("POST", "/v1/jobs/sums/observations", json=observation(0))
    snapshot = call("GET", "/v1/jobs/sums/snapshot")
    call("POST", "/v1/jobs/sums/observations", json=observation(1))
    expected = call("POST", "/v1/jobs/sums/plans", json=plan(1)).json()
    assert call("PUT", "/v1/jobs/sums/snapshot", content=snapshot.content).status_code == 204
    assert call("GET", "/v1/jobs/sums/snapshot").json() == snapshot.json()
    assert call("POST", "/v1/jobs/sums/observations", json=observation(0)).json()["isRepeat"] is True
    assert call("POST", "/v1/jobs/sums/observations", json=observation(1)).json()["isRepeat"] is False
    assert call("POST", "/v1/jobs/sums/plans", json=plan(1)).json() == expected


def test_a_snapshot_makes_a_job_known_and_an_empty_state_starts_afresh(call: Call) -> None:
    call("POST", "/v1/jobs/sums/observations", json=observation())
    snapshot = call("GET", "/v1/jobs/sums/snapshot").json()
    assert call("PUT", "/v1/jobs/copy/snapshot", json=snapshot).status_code == 204
    assert call("GET", "/v1/jobs/copy/ledger").json()["numPilot"] == 16
    assert call("PUT", "/v1/jobs/copy/snapshot", json={**snapshot, "state": {}}).status_code == 204
    assert call("GET", "/v1/jobs/copy/ledger").json()["numPilot"] == 0
    assert call("POST", "/v1/jobs/copy/observations", json=observation()).json()["isRepeat"] is False


def test_invalid_snapshot_is_refused_and_changes_nothing(call: Call) -> None:
    call("POST", "/v1/jobs/sums/observations", json=observation())
    snapshot = call("GET", "/v1/jobs/sums/snapshot").json()
    for state in ({"ids": 3}, {"rows": [[1]], "ids": ["a"]}, {**snapshot["state"], "columns": ["a"]}):
        assert call("PUT", "/v1/jobs/sums/snapshot", json={**snapshot, "state": state}).status_code == 422
    assert call("GET", "/v1/jobs/sums/snapshot").json() == snapshot


@pytest.mark.parametrize(
    ("column", "value", "message"),
    [
        ("num_judged", 2**63, "num_judged of prompt 'easy' is 9.22337e+18; it is a whole number from 0 to 9.0072e+15"),
        ("visit", 1.5, "visit of prompt 'easy' is 1.5; it is a whole number"),
        ("policy_version", 1e308, "policy_version of prompt 'easy' is 1e+308; it is a whole number"),
        ("accepted", -1, "accepted of prompt 'easy' is -1; it is a number from 0 to 9.0072e+15"),
        ("accepted", math.nan, "state.rows[0][0]: nan is not valid; input should be a finite number"),
        ("accepted", "many", "state.rows[0][0]: 'many' is not valid; input should be a valid number"),
    ],
)
def test_out_of_range_number_in_a_snapshot_is_refused_by_field_name(
    call: Call, column: str, value: Any, message: str
) -> None:
    call("POST", "/v1/jobs/sums/observations", json=observation())
    snapshot = call("GET", "/v1/jobs/sums/snapshot").json()
    rows = copy.deepcopy(snapshot["state"]["rows"])
    rows[0][snapshot["state"]["columns"].index(column)] = value
    spoilt = json.dumps({**snapshot, "state": {**snapshot["state"], "rows": rows}})
    refused = call("PUT", "/v1/jobs/sums/snapshot", content=spoilt)
    assert refused.status_code == 422
    assert refused.json()["detail"].startswith(message)
    assert call("GET", "/v1/jobs/sums/snapshot").json() == snapshot


def test_an_iteration_that_no_database_can_hold_is_refused(call: Call) -> None:
    call("POST", "/v1/jobs/sums/observations", json=observation())
    snapshot = call("GET", "/v1/jobs/sums/snapshot").json()
    snapshot["state"]["entries"][0][1] = 2**63
    refused = call("PUT", "/v1/jobs/sums/snapshot", json=snapshot)
    assert (refused.status_code, refused.json()["detail"][:23]) == (422, "state.entries[0][1]: 92")


def test_iteration_far_ahead_is_refused_without_closing_the_current_one(call: Call) -> None:
    assert call("POST", "/v1/jobs/sums/observations", json=observation(7)).status_code == 200
    refused = call("POST", "/v1/jobs/sums/observations", json=observation(2**53))
    assert refused.status_code == 409
    assert refused.json()["detail"].startswith("iteration 9007199254740992 is far ahead of the newest one, 7")
    assert call("POST", "/v1/jobs/sums/observations", json=observation(8)).status_code == 200


def test_more_prompts_than_an_iteration_has_are_refused_before_anything_is_done_about_them(call: Call) -> None:
    ids = list(map(str, range(2**17 + 1)))
    for path, body in (("plans", plan(promptIds=ids)), ("posterior", {"promptIds": ids})):
        refused = call("POST", f"/v1/jobs/sums/{path}", json=body)
        assert refused.status_code == 422
        expected = "promptIds: a value with 131073 entries is not valid; tuple should have at most 131072 items"
        assert refused.json()["detail"].startswith(expected)


def test_a_snapshot_may_be_larger_than_other_bodies(store: Store) -> None:
    call = caller(create_app(store, "secret", max_body_bytes=1000))
    call("PUT", "/v1/jobs/sums", json={"allocation": ALLOCATION})
    snapshot = call("GET", "/v1/jobs/sums/snapshot").content
    assert call("PUT", "/v1/jobs/sums/snapshot", content=snapshot + b" " * 5000).status_code == 204
    assert call("PUT", "/v1/jobs/sums/snapshot", content=b" " * 40_000).status_code == 413


def test_registering_again_changes_the_allocation_and_keeps_what_was_observed(call: Call) -> None:
    call("POST", "/v1/jobs/sums/observations", json=observation())
    uniform = {"allocation": {**ALLOCATION, "policy": "uniform"}}
    for _ in range(2):
        assert call("PUT", "/v1/jobs/sums", json=uniform).status_code == 200
    made = call("POST", "/v1/jobs/sums/plans", json=plan()).json()
    assert (made["policy"], made["sampleSizes"], made["numObserved"]) == ("uniform", [8, 8], [8, 8])


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "observations", observation()),
        ("POST", "plans", plan()),
        ("GET", "plans/0/0", None),
        ("GET", "posterior", None),
        ("GET", "ledger", None),
        ("GET", "snapshot", None),
        ("GET", "progress", None),
        ("GET", "run", None),
        ("GET", "run/plan", None),
        ("GET", "run/samples", None),
        ("PUT", "progress", {"phase": "Running"}),
    ],
)
def test_an_unknown_job_is_404_and_no_token_is_401(call: Call, method: str, path: str, body: Any) -> None:
    unknown = call(method, f"/v1/jobs/other/{path}", json=body)
    assert unknown.status_code == 404
    assert unknown.json() == {"detail": "job 'other' is not registered; PUT /v1/jobs/other first"}
    assert unknown.headers["Gvm-Reason"] == "NotRegistered"
    for headers in ({}, {"Authorization": "Bearer wrong"}, {"Authorization": "Basic secret"}):
        refused = call(method, f"/v1/jobs/sums/{path}", json=body, headers=headers)
        assert refused.status_code == 401
        assert refused.headers["www-authenticate"] == "Bearer"


def test_a_wrong_token_is_refused_before_the_body_is_read(call: Call) -> None:
    headers = {"Authorization": "Bearer wrong"}
    assert call("PUT", "/v1/jobs/sums/snapshot", content=b"no JSON", headers=headers).status_code == 401
    assert call("PUT", "/v1/jobs/sums/snapshot", content=b"no JSON").status_code == 422


@pytest.mark.parametrize("token", [read_token("secret"), "page"])
def test_read_token_allows_reads_but_not_writes(call: Call, token: str) -> None:
    reader = {"Authorization": f"Bearer {token}"}
    ledger = call("GET", "/v1/jobs/sums/ledger").json()
    assert call("GET", "/v1/jobs/sums/ledger", headers=reader).json() == ledger
    for method, path, body in (("POST", "observations", observation()), ("PUT", "progress", {"phase": "Running"})):
        assert call(method, f"/v1/jobs/sums/{path}", json=body, headers=reader).status_code == 401
    assert call("PUT", "/v1/jobs/sums", json={"allocation": ALLOCATION}, headers=reader).status_code == 401
    assert call("GET", "/v1/jobs/sums/ledger").json() == ledger


@pytest.mark.parametrize("token", ["secret", read_token("secret"), "page"])
def test_a_pages_proof_of_any_token_allows_reads_but_not_writes(call: Call, token: str) -> None:
    challenge = call("GET", "/healthz").headers["Gvm-Challenge"]
    proof = hmac.digest(token.encode(), f"page {challenge}".encode(), "sha256").hex()
    page = {"Authorization": f"Bearer {proof}"}
    assert call("GET", "/v1/jobs/sums/ledger", headers=page).status_code == 200
    assert call("PUT", "/v1/jobs/sums/progress", json={"phase": "Running"}, headers=page).status_code == 401


def test_an_empty_token_is_refused(store: Store) -> None:
    with pytest.raises(ValueError, match="set GVM_ALLOCATOR_TOKEN"):
        create_app(store, "")


@pytest.mark.parametrize(
    ("path", "body", "message"),
    [
        ("observations", observation(stage="middle"), "stage: 'middle' is not valid; input should be 'pilot' or"),
        ("observations", observation(iteration=-1), "iteration: -1 is not valid"),
        ("observations", observation(outcome=[]), "outcome: unknown field (value []); did you mean 'outcomes'?"),
        ("observations", observation(outcomes=[{"id": "a"}]), "outcomes[0].numSamples: is missing; add numSamples"),
        (
            "observations",
            observation(outcomes=[{"id": "a", "numSamples": 1, "numAccepted": 2}]),
            "outcomes[0].numAccepted: 2 of prompt 'a' exceeds its 1 judged samples",
        ),
        ("plans", plan(budget=1), "budget 1 is too small for 2 prompts; raise it to 2"),
        ("plans", plan(budget=65), "budget 65 is more than the prompts can get; lower it to 64"),
        ("plans", plan(promptIds=[]), "promptIds"),
        ("plans", plan(budget=10**30), "budget"),
        ("rules", {**plan(budget=1e308), "seed": 0}, "budget: 1e+308 is not valid; input should be less than or equal"),
    ],
)
def test_a_wrong_body_is_422_with_the_field_the_value_and_the_fix(
    call: Call, path: str, body: Any, message: str
) -> None:
    refused = call("POST", f"/v1/jobs/sums/{path}", json=body)
    assert refused.status_code == 422
    assert message in refused.json()["detail"]
    assert call("GET", "/v1/jobs/sums/ledger").json()["numPilot"] == 0


def test_a_refusal_does_not_send_a_large_body_back(call: Call) -> None:
    refused = call("POST", "/v1/jobs/sums/plans", json=plan(budget="x" * 10_000))
    assert refused.status_code == 422
    assert refused.json()["detail"].startswith("budget: 'xxx")
    assert len(refused.text) < 700


def test_id_with_a_lone_surrogate_is_refused(call: Call) -> None:
    body = observation(outcomes=[{"id": "\ud800", "numSamples": 1, "numAccepted": 0}])
    refused = call("POST", "/v1/jobs/sums/observations", content=json.dumps(body))
    assert refused.status_code == 422
    assert refused.json()["detail"].startswith(r"outcomes[0].id: '\ud800' is not valid; input should be a valid string")


def test_a_body_that_is_not_json_is_422(call: Call) -> None:
    refused = call("POST", "/v1/jobs/sums/plans", content="{", headers={**HEADERS, "content-type": "application/json"})
    assert refused.status_code == 422
    assert "body: is not JSON" in refused.json()["detail"]


def test_a_body_above_the_limit_is_413_announced_or_not(store: Store) -> None:
    call = caller(create_app(store, "secret", max_body_bytes=1000))
    small, large = {"allocation": ALLOCATION}, b" " * 1001

    async def chunks() -> AsyncIterator[bytes]:
        for _ in range(3):
            yield b" " * 400

    assert call("PUT", "/v1/jobs/sums", json=small).status_code == 200
    for content in (large, chunks()):
        refused = call("PUT", "/v1/jobs/sums", content=content)
        assert refused.status_code == 413
        assert refused.json()["detail"].startswith("the request body is above 1000 bytes")


def test_a_plan_that_is_not_there_is_404(call: Call) -> None:
    missing = call("GET", "/v1/jobs/sums/plans/4/2")
    assert missing.status_code == 404
    assert "no plan for iteration 4, block 2" in missing.json()["detail"]


def test_an_infinite_variance_survives_the_wire(call: Call) -> None:
    call("PUT", "/v1/jobs/sums", json={"allocation": {**ALLOCATION, "minSamples": 0}})
    made = call("POST", "/v1/jobs/sums/plans", json=plan(budget=1))
    assert made.status_code == 200
    assert made.json()["predictedVariance"] == "Infinity"
    assert call("POST", "/v1/jobs/sums/plans", json=plan(budget=1)).content == made.content


def test_progress_is_kept_and_shown(call: Call) -> None:
    assert call("GET", "/v1/jobs/sums/progress").json()["phase"] == "Starting"
    body = {"phase": "Running", "iteration": 7, "accuracy": 0.5, "realisedVarianceReduction": 1.4}
    assert call("PUT", "/v1/jobs/sums/progress", json=body).status_code == 200
    assert call("GET", "/v1/jobs/sums/progress").json()["realisedVarianceReduction"] == 1.4


def test_a_learner_that_falls_silent_is_noticed(call: Call, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gvm_allocator.service.jobs.SILENCE_SECONDS", 0.0)
    for phase, is_silent in (("Starting", False), ("Running", True), ("Succeeded", False)):
        before = time.time()
        call("PUT", "/v1/jobs/sums/progress", json={"phase": phase})
        since = call("GET", "/v1/jobs/sums/progress").json().get("silentSince")
        assert (since is not None and before <= since <= time.time()) == is_silent


def test_a_learner_that_froze_before_the_allocator_restarted_is_silent_too(
    call: Call, store: Store, monkeypatch
) -> None:
    call("PUT", "/v1/jobs/sums/progress", json={"phase": "Running"})
    restarted = caller(create_app(store, "secret"))
    assert restarted("GET", "/v1/jobs/sums/progress").json().get("silentSince") is None
    monkeypatch.setattr("gvm_allocator.service.jobs.SILENCE_SECONDS", 0.0)
    assert restarted("GET", "/v1/jobs/sums/progress").json()["silentSince"] is not None


def test_probes_are_open_and_readiness_asks_the_database(store: Store) -> None:
    call = caller(create_app(store, "secret"))
    assert call("GET", "/healthz", headers={}).status_code == 200
    assert call("GET", "/readyz", headers={}).status_code == 200
    store.close()
    assert call("GET", "/healthz", headers={}).status_code == 200
    assert call("GET", "/readyz", headers={}).status_code == 503


def test_an_allocator_that_works_on_a_large_request_is_ready(tmp_path: Path) -> None:
    begun, go_on = threading.Event(), threading.Event()

    class SlowStore(Store):
        def delete(self, name: str) -> None:
            begun.set()
            assert go_on.wait(60)
            super().delete(name)

    with contextlib.closing(SlowStore(tmp_path / "allocator.sqlite")) as slow:
        call, answers = caller(create_app(slow, "secret")), list[int]()
        delete = threading.Thread(target=call, args=("DELETE", "/v1/jobs/sums"))
        asks = threading.Thread(target=lambda: answers.append(call("GET", "/readyz", headers={}).status_code))
        delete.start()
        assert begun.wait(60)
        asks.start()
        asks.join(20)
        in_between = list(answers)
        go_on.set()
        delete.join(60)
        asks.join(60)
        assert in_between == [200]


def wait_until_ready(url: str, process: subprocess.Popen[bytes]) -> None:
    for _ in range(300):
        assert process.poll() is None, "the allocator ended"
        with contextlib.suppress(httpx2.TransportError):
            if httpx2.get(f"{url}/readyz").status_code == 200:
                return
        time.sleep(0.1)
    raise AssertionError("the allocator is not ready after 30 s")


def test_acknowledged_writes_survive_sigkill_and_sigterm_exits_0(tmp_path: Path) -> None:
    port = free_ports(1)[0]
    url = f"http://127.0.0.1:{port}"
    environment = {
        **os.environ,
        "GVM_RUN_DIR": str(tmp_path / "run"),
        "GVM_HOST": "127.0.0.1",
        "GVM_PORT": str(port),
        "GVM_ALLOCATOR_TOKEN": "secret",
    }
    command = [sys.executable, "-m", "gvm_allocator"]
    process = subprocess.Popen(command, env=environment, cwd=tmp_path)
    try:
        wait_until_ready(url, process)
        httpx2.put(f"{url}/v1/jobs/sums", json={"allocation": ALLOCATION}, headers=HEADERS).raise_for_status()
        httpx2.post(f"{url}/v1/jobs/sums/observations", json=observation(), headers=HEADERS).raise_for_status()
        process.kill()
        process.wait(10)
        process = subprocess.Popen(command, env=environment, cwd=tmp_path)
        wait_until_ready(url, process)
        again = httpx2.post(f"{url}/v1/jobs/sums/observations", json=observation(), headers=HEADERS)
        assert again.json() == {"isRepeat": True, "numSamples": 16}
        process.send_signal(signal.SIGTERM)
        assert process.wait(15) == 0
        assert not (tmp_path / "run" / "allocator.sqlite-wal").exists(), "the database was closed"
    finally:
        process.kill()
        process.wait(10)
