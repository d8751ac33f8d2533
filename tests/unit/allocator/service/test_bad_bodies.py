"""Every field of every body that the allocator takes, with every kind of value that it cannot have: 422, in one line
that names the field, and nothing is counted. The table is made of the bodies' own schemas."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import httpx2
from bad_values import wrong_documents

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_api import wire
from gvm_api.base import Contract
from gvm_api.progress import Progress

ALLOCATION = {
    "policy": "gvm_auto",
    "samplesPerPrompt": 1,
    "maxSamples": 8,
    "prior": {"source": "fixed", "accepted": 1, "rejected": 1},
    "gradNorm": {"parameters": "head", "source": "lagged", "smoothing": 0.5},
}
BLOCK = {"iteration": 1, "block": 0, "key": "a", "policyVersion": 1}
OUTCOME = {
    "id": "p",
    "numSamples": 4,
    "numAccepted": 2,
    "numUnjudged": 1,
    "numTokens": 9,
    "gradNorms": [1.0],
    "predictedRate": 0.5,
}
BODIES: list[tuple[str, str, type[Contract], dict[str, Any]]] = [
    ("PUT", "", wire.RegisterJob, {"allocation": ALLOCATION, "family": "raft"}),
    ("POST", "/observations", wire.ObserveRequest, {**BLOCK, "stage": "main", "outcomes": [OUTCOME]}),
    (
        "POST",
        "/plans",
        wire.PlanRequest,
        {**BLOCK, "promptIds": ["p"], "budget": 2, "pooledSizes": [1], "gradientSource": "lagged"},
    ),
    (
        "POST",
        "/rules",
        wire.RulesRequest,
        {
            **BLOCK,
            "promptIds": ["p"],
            "budget": 2.0,
            "family": "raft",
            "seed": 0,
            "predictedRates": [0.5],
            "costs": {"rejectedShare": 0.5, "width": 2},
        },
    ),
    ("POST", "/posterior", wire.PosteriorRequest, {"promptIds": ["p"]}),
    (
        "PUT",
        "/progress",
        Progress,
        {
            "phase": "Running",
            "stage": "train",
            "iteration": 1,
            "maxIterations": 2,
            "step": 3,
            "accuracy": 0.5,
            "message": "",
            "waiting": {"who": "a", "target": "b", "cause": "c", "since": 1.0},
        },
    ),
    ("PUT", "/snapshot", wire.Snapshot, {"version": 1, "allocation": ALLOCATION, "state": {}}),
]


def test_a_wrong_value_anywhere_is_refused_in_one_line_that_names_its_field(tmp_path: Path) -> None:
    num_refused = asyncio.run(refuse_all(tmp_path))
    assert num_refused > 350


async def refuse_all(folder: Path) -> int:
    num_refused = 0
    async with allocator(folder) as client:
        for method, path, model, right in BODIES:
            model.model_validate(right)
            for where, value, body in wrong_documents(right, model.model_json_schema(by_alias=True)):
                answer = await client.request(method, f"/v1/jobs/j{path}", json=body)
                assert answer.status_code == 422, f"{model.__name__}, {value!r} at {where}: {answer.text}"
                line = answer.json()["detail"]
                assert line.startswith(where), f"{model.__name__}, {value!r} at {where}: {line}"
                assert "\n" not in line
                num_refused += 1
        assert (await client.get("/v1/jobs/j/ledger")).json()["numMain"] == 0
    return num_refused


@contextlib.asynccontextmanager
async def allocator(folder: Path) -> AsyncIterator[httpx2.AsyncClient]:
    with contextlib.closing(Store(folder / "allocator.sqlite")) as store:
        transport = httpx2.ASGITransport(create_app(store, "secret"), raise_app_exceptions=False)
        headers = {"Authorization": "Bearer secret"}
        async with httpx2.AsyncClient(transport=transport, base_url="http://allocator", headers=headers) as client:
            (await client.put("/v1/jobs/j", json={"allocation": ALLOCATION})).raise_for_status()
            yield client
