"""A malformed request costs the allocator no more memory than a valid one of its size."""

import json
import tracemalloc
from collections.abc import Iterator
from typing import Any

import pytest
from app_requests import request
from fastapi import FastAPI
from fastapi.routing import APIRoute
from pydantic import TypeAdapter

from gvm_allocator.app import create_app
from gvm_allocator.service.snapshots import _State
from gvm_allocator.service.store import Store

SIZE = 100_000
ALLOCATION = {"policy": "gvm_paper"}
IDENTITY = {"iteration": 0, "block": 0, "key": "a"}
UNKNOWN = {str(number): 0 for number in range(SIZE // 9)}
MALFORMED = {
    "empty results": ("POST", "/observations", IDENTITY | {"outcomes": [{}] * (SIZE // 3)}),
    "numbers as IDs": ("POST", "/rules", IDENTITY | {"promptIds": [0] * (SIZE // 2)}),
    "unknown fields": ("POST", "/rules", IDENTITY | UNKNOWN),
    "unknown settings": ("PUT", "", {"allocation": UNKNOWN}),
    "texts in a snapshot": ("PUT", "/snapshot", {"allocation": ALLOCATION, "state": {"rows": [[""] * (SIZE // 3)]}}),
    "numbers as findings": ("PUT", "/progress", {"phase": "Running", "findings": [0] * (SIZE // 2)}),
}


def cost(app: FastAPI, method: str, path: str, body: Any) -> tuple[int, float]:
    """The status, and the peak of Python's memory per byte of the body."""
    content = json.dumps(body, separators=(",", ":")).encode()
    tracemalloc.start()
    try:
        status = request(app, method, f"/v1/jobs/sums{path}", content=content).status_code
        return status, tracemalloc.get_traced_memory()[1] / len(content)
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("case", MALFORMED)
def test_a_malformed_request_takes_no_more_memory_than_a_valid_one(store: Store, case: str) -> None:
    app = create_app(store, "secret")
    assert request(app, "PUT", "/v1/jobs/sums", json={"allocation": ALLOCATION}).status_code == 200
    valid = IDENTITY | {"policyVersion": 0, "promptIds": [f"{number:x}" for number in range(SIZE // 7)], "budget": SIZE}
    status, of_valid = cost(app, "POST", "/plans", valid)
    assert status == 200

    status, of_malformed = cost(app, *MALFORMED[case])

    assert status == 422
    assert of_malformed <= of_valid


def lists_in(schema: Any) -> Iterator[dict[str, Any]]:
    if isinstance(schema, dict) and (schema.get("type") == "list" or "variadic_item_index" in schema):
        yield schema
    for part in schema.values() if isinstance(schema, dict) else schema if isinstance(schema, list) else ():
        yield from lists_in(part)


def test_every_list_in_a_request_is_given_up_at_its_first_wrong_item(store: Store) -> None:
    routes = [route for route in create_app(store, "secret").routes if isinstance(route, APIRoute)]
    bodies = [_State, *(route.body_field.field_info.annotation for route in routes if route.body_field)]
    lists = [(body, found) for body in bodies for found in lists_in(TypeAdapter(body).core_schema)]
    assert len(lists) >= 20
    assert [body for body, found in lists if not found.get("fail_fast")] == []
