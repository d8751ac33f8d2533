"""Generates docs/allocator-api.md, the page with every route of the allocator: `python -m tools.allocator_reference`.

Owns the layout, and what all routes have in common. The rest comes from the application's OpenAPI schema, whose
descriptions are the docstrings of the routes and of the models in `gvm_api.wire`.
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from gvm_allocator.app import create_app
from gvm_allocator.service.ledger import KEPT_ITERATIONS, KEPT_ITERATIONS_WITH_PLANS
from gvm_allocator.service.store import Store
from gvm_api.progress import NOT_REGISTERED, REASON_HEADER
from gvm_api.spec import AllocationSpec
from tools.crd.structural import Schema
from tools.markdown import object_name, table, type_name

_HEAD = f"""\
# Allocator API

The allocator is an HTTP service that decides how many samples each prompt gets. This page lists its routes and their
JSON bodies, which [later releases keep](api-policy.md#programs-keep-working). `make generate` writes the page from the
OpenAPI schema that an allocator serves at `/openapi.json`.

Your own trainer needs three routes. It registers its job once with `PUT /v1/jobs/{{job}}`. In each iteration, it sends
`POST /v1/jobs/{{job}}/rules` before sampling and `POST /v1/jobs/{{job}}/observations` afterwards.
[Use the allocator in another trainer](tutorials/other-trainer.md#any-trainer-over-http) has a complete program.

## Conventions

- **Token.** Routes under `/v1` need the header `Authorization: Bearer TOKEN`. `GET` requests may use the
  [read token](security.md#tokens) instead of the job's token.
- **Retries.** A request for rules or a plan, or a report of observations, is identified by its route,
  `iteration`, `block` and `key`. If you repeat it with the same body, nothing is counted twice, and you get the first
  result. This holds for the newest {KEPT_ITERATIONS} iterations ({KEPT_ITERATIONS_WITH_PLANS} if the job asks for \
plans). Older iterations are closed.
- **Numbers.** JSON has no infinity, so an infinite variance is sent as the string `"Infinity"`.
- **Errors.** The body of an error is `{{"detail": "…"}}`, with one of these status codes:

| status | meaning |
| --- | --- |
| 401 | The token is missing or wrong. |
| 404 | The requested plan or record does not exist, or the job is not registered. In the second case, the response \
has the header `{REASON_HEADER}: {NOT_REGISTERED}`. |
| 409 | The request was already counted with another body, or its iteration is closed or far ahead of the newest one. |
| 413 | The body is too large. |
| 422 | The request is invalid, has an unknown field, or does not suit the job's policy. |
| 503 | The database failed. |
| 507 | The disk is full. |"""

_JOB = "/v1/jobs/{job}"

_TRAINING = f"## Routes for training\n\n`…` stands for `{_JOB}`, where `{{job}}` is the job's name."
_LIVE_PAGE = """\
## Routes of the live page

The [live page](monitoring.md#live-page) reads a run through these routes. `/openapi.json` describes their responses."""
_OPEN = """\
## Routes without a token

These routes need no token. Nor do `/openapi.json` and FastAPI's views of it, `/docs` and `/redoc`."""
_OBJECTS = """\
## Objects

Fields that are not marked as required may be left out of a request. “–” marks a field that is unset by default.
In a response, a field without a value is `null` or left out."""


class Route(NamedTuple):
    """One method of one path, with its part of the OpenAPI schema."""

    method: str
    path: str
    operation: Schema

    @property
    def label(self) -> str:
        """The method and the path, shortened below a job."""
        return f"`{self.method.upper()} {self.path.replace(f'{_JOB}/', '…/')}`"

    @property
    def request(self) -> Schema:
        """The schema of the request's body; empty if it has none."""
        return _json_body(self.operation.get("requestBody", {}))

    @property
    def response(self) -> Schema:
        """The schema of a successful response's body; empty if it has none."""
        return _json_body(self.operation["responses"].get("200", {}))


def text() -> str:
    """The whole page as Markdown."""
    schema = _openapi()
    routes = [
        Route(method, path, each) for path, methods in schema["paths"].items() for method, each in methods.items()
    ]
    live_page = [route for route in routes if route.path == "/v1/jobs" or route.path.startswith(f"{_JOB}/run")]
    training = [route for route in routes if route.path.startswith("/v1/") and route not in live_page]
    without_token = [route for route in routes if route not in training + live_page]
    parts = (
        *(_HEAD, _TRAINING, _routes_with_bodies(training), _parameters(training)),
        *(_LIVE_PAGE, _routes(live_page), _parameters(live_page)),
        *(_OPEN, _routes(without_token)),
        *(_OBJECTS, *_objects(training, schema["components"]["schemas"])),
    )
    return "\n\n".join(parts) + "\n"


def _openapi() -> Schema:
    with TemporaryDirectory() as folder, closing(Store(Path(folder) / "allocator.sqlite")) as store:
        app = create_app(store, "unused")
        app.separate_input_output_schemas = False
        return app.openapi()


def _json_body(message: Schema) -> Schema:
    body: Schema = message.get("content", {}).get("application/json", {}).get("schema", {})
    return body


def _routes(routes: Sequence[Route]) -> str:
    return table(("route", "purpose"), ((route.label, route.operation["description"]) for route in routes))


def _routes_with_bodies(routes: Sequence[Route]) -> str:
    rows = (
        (
            route.label,
            route.operation["description"],
            type_name(route.request) if route.request else "–",
            type_name(route.response) if route.response else "status 204",
        )
        for route in routes
    )
    return table(("route", "purpose", "request", "response"), rows)


def _parameters(routes: Sequence[Route]) -> str:
    rows = (
        (route.label, *_field(parameter["name"], parameter["schema"], is_required=parameter["required"]))
        for route in routes
        for parameter in route.operation.get("parameters", ())
        if parameter["in"] == "query"
    )
    return table(("route", "query parameter", "type", "default", "description"), rows)


def _objects(routes: Sequence[Route], definitions: Schema) -> Iterator[str]:
    """A section for each object that the routes use. Objects that are only returned have no column of defaults."""
    requested = set(_used([route.request for route in routes], definitions))
    for name in dict.fromkeys(_used([[route.request, route.response] for route in routes], definitions)):
        node = definitions[name]
        yield f"### {name}"
        if name == AllocationSpec.__name__:
            yield "The fields of a job's [`spec.allocation`](job-reference.md#specallocation)."
            continue
        yield node["description"]
        required = node.get("required", ())
        rows = [_field(key, child, is_required=key in required) for key, child in node["properties"].items()]
        if name in requested:
            yield table(("field", "type", "default", "description"), rows)
        else:
            yield table(("field", "type", "description"), ((key, kind, meaning) for key, kind, _, meaning in rows))


def _used(node: object, definitions: Schema) -> Iterator[str]:
    """The names of the objects in a schema, each before those that it contains. The job reference has the spec's."""
    if isinstance(node, list):
        for child in node:
            yield from _used(child, definitions)
    elif isinstance(node, dict) and "$ref" in node:
        yield (name := object_name(node))
        if name != AllocationSpec.__name__:
            yield from _used(definitions[name], definitions)
    elif isinstance(node, dict):
        yield from _used(list(node.values()), definitions)


def _field(name: str, node: Schema, *, is_required: bool) -> tuple[str, str, str, str]:
    return f"`{name}`", type_name(node), "**required**" if is_required else _default(node), node["description"]


def _default(node: Schema) -> str:
    value = node.get("default")
    if value is None:
        return "–"
    return "its defaults" if "$ref" in node else f"`{json.dumps(value)}`"


if __name__ == "__main__":
    print(text(), end="")
