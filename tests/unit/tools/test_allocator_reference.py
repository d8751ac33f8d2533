"""docs/allocator-api.md: fresh, and complete for the application's routes and their bodies."""

import re
from contextlib import closing
from pathlib import Path

import pytest
from fastapi.testclient import TestClient
from tools.allocator_reference import text

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store

PAGE = (Path(__file__).parents[3] / "docs/allocator-api.md").read_text()


@pytest.fixture
def client(tmp_path):
    with closing(Store(tmp_path / "allocator.sqlite")) as store:
        yield TestClient(create_app(store, "secret"))


def routes(markdown):
    rows = re.findall(r"^\| `([A-Z]+) (\S+)` \|", markdown, flags=re.MULTILINE)
    return {(method, path.replace("…", "/v1/jobs/{job}")) for method, path in rows}


def section(heading):
    return PAGE.partition(f"# {heading}\n")[2].partition("\n#")[0]


def fields(name, *, only_required=False):
    rows = re.findall(r"^\| `(\w+)` \| (.*)", section(name), flags=re.MULTILINE)
    return {field for field, cells in rows if "**required**" in cells or not only_required}


def test_the_committed_page_is_what_make_generate_writes():
    assert text() == PAGE, "run `make generate`"


def test_every_route_is_listed_and_needs_a_token_unless_the_page_says_otherwise(client):
    served = {(method.upper(), path) for path, methods in client.app.openapi()["paths"].items() for method in methods}
    assert routes(PAGE) == served
    refused = {(method, path) for method, path in served if client.request(method, path).status_code == 401}
    assert served - refused == routes(section("Routes without a token"))
    assert [client.get(path).status_code for path in ("/openapi.json", "/docs", "/redoc")] == [200] * 3


def test_fields_have_the_names_that_are_sent_and_received(client):
    client.headers["Authorization"] = "Bearer secret"
    client.put("/v1/jobs/demo", json={"allocation": {"policy": "gvm_auto"}, "family": "rloo"}).raise_for_status()
    request = {"iteration": 1, "key": "rules", "policyVersion": 0, "promptIds": ["a", "b"], "budget": 4, "seed": 0}
    rules = client.post("/v1/jobs/demo/rules", json=request).raise_for_status().json()
    assert fields("RulesRequest", only_required=True) == request.keys()
    assert fields("Rules") == rules.keys()
    assert fields("PolicyMemory") == rules["memory"].keys()


def test_every_object_that_is_named_has_a_section():
    assert set(re.findall(r"\[(\w+)\]\(#", PAGE)) == set(re.findall(r"^### (\w+)$", PAGE, flags=re.MULTILINE))
