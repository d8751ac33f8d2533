"""Passes a request for an `external` model on to the service that its client would have reached without gvm."""

import os
from collections.abc import Mapping

import httpx
from starlette.responses import Response

from gvm_tasks.environments.refusal import Refusal
from gvm_tasks.environments.routing import ANTHROPIC, NO_KEY, OPENAI, Provider

_KEY_HEADERS = {"authorization", "x-api-key"}
_OF_THE_CONNECTION = {
    "host",
    "connection",
    "content-length",
    "transfer-encoding",
    "accept-encoding",
    "content-encoding",
}


async def forward(client: httpx.AsyncClient, path: str, headers: Mapping[str, str], body: bytes) -> Response:
    """The service's reply. A stream is passed on when it is complete. `path` is what follows `/v1/`."""
    provider = ANTHROPIC if path.startswith("messages") else OPENAI
    exported_url = next(filter(None, map(os.environ.get, provider.url_variables)), None)
    sent = _with_key(_without_connection(headers), provider)
    if exported_url is None and not sent.keys() & _KEY_HEADERS:
        fix = f"export {provider.key_variable}, or {provider.url_variables[0]} for another service"
        return Refusal(f"the model is external, but {provider.default_url} needs a key; {fix}", status=401).response()
    service = (exported_url or provider.default_url).rstrip("/")
    url = f"{service}/{path}" if provider.version else f"{service}/v1/{path}"
    try:
        reply = await client.post(url, content=body, headers=sent)
    except httpx.TransportError as error:  # with this status, the agent's failure counts as an outage
        return Refusal(f"{httpx.URL(url).host} did not answer ({error!r})", status=502).response()
    return Response(reply.content, reply.status_code, _without_connection(reply.headers))


def _without_connection(headers: Mapping[str, str]) -> dict[str, str]:
    return {name.lower(): value for name, value in headers.items() if name.lower() not in _OF_THE_CONNECTION}


def _with_key(headers: dict[str, str], provider: Provider) -> dict[str, str]:
    """The client's own key stays. One that had none gets the provider's key, if the user has exported it."""
    unused = {name: value for name in _KEY_HEADERS if (value := headers.get(name, "")).split()[-1:] == [NO_KEY]}
    key = os.environ.get(provider.key_variable)
    if not key:
        return {name: value for name, value in headers.items() if name not in unused}
    return headers | {name: value.replace(NO_KEY, key) for name, value in unused.items()}
