"""The server on the loopback address that gets all requests of an agent's clients, and gives each one destination.

A request for a model that the job calls `external` is passed on to its service. Any other goes into the queue of its
episode, where `answering` reads it. The endpoint knows the episode by the secret in the URL or, if that is the
shared one, by the address from which the request comes. `routing` explains why there are both.
"""

import asyncio
import itertools
import re
import secrets
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from ipaddress import IPv4Network
from typing import Any, NamedTuple, Self

import httpx
import uvicorn
from pydantic_core import from_json
from starlette.applications import Starlette
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route

from gvm_api.spec.environment import EnvironmentSpec
from gvm_tasks.environments import external
from gvm_tasks.environments.refusal import Refusal
from gvm_tasks.environments.routing import GIVEN

POLICY = "policy"
"""The policy's name, unless the agent has another one for it."""
ENDED = Refusal("the episode has ended")

_MAX_BYTES = 32 * 2**20
_MAX_PENDING = 64
"""Limit on the waiting requests of one episode."""
_SOURCES = IPv4Network("127.128.0.0/9")
"""The episodes' addresses. Linux treats all of 127.0.0.0/8 as this machine."""
_VERSIONS = re.compile(r"^(v1/)+")
"""Anthropic's client adds a second one if it is given the `base_url` for OpenAI's."""


class PendingRequest(NamedTuple):
    """A request, and where its reply goes."""

    path: str
    """What follows `/v1/`."""
    body: dict[str, Any]
    is_from_default_client: bool
    """Whether it came to the URL in the variables, and not to the one that the agent was given."""
    reply: asyncio.Future[Response]


@dataclass(slots=True)
class _Episode:
    requests: asyncio.Queue[PendingRequest] = field(default_factory=lambda: asyncio.Queue(_MAX_PENDING))
    replies: dict[int, asyncio.Future[Response]] = field(default_factory=dict)
    """By the hash of a request's body."""


class Endpoint:
    """Passes each request to its episode, or to an external service."""

    def __init__(self, origin: str, spec: EnvironmentSpec, client: httpx.AsyncClient) -> None:
        self._origin = origin
        self._models = spec.models
        self._client = client
        self._shared_secret = secrets.token_hex(16)
        self.shared_url = f"{origin}/{self._shared_secret}"
        self._by_secret: dict[str, _Episode] = {}
        self._by_address: dict[str, _Episode] = {}
        self._numbers = itertools.count()

    @classmethod
    @asynccontextmanager
    async def serving(cls, spec: EnvironmentSpec) -> AsyncIterator[Self]:
        """An endpoint on a free port, in this event loop."""
        unlimited = httpx.Limits(max_connections=None)  # each episode would have had a client of its own
        async with httpx.AsyncClient(timeout=spec.step_timeout_seconds, limits=unlimited) as client:
            with socket.create_server(("127.0.0.1", 0), backlog=4096) as listener:
                listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # or each reply's body waits 40 ms
                endpoint = cls(f"http://127.0.0.1:{listener.getsockname()[1]}", spec, client)
                route = Route("/{secret}/{path:path}", endpoint._receive, methods=["GET", "POST"])
                async with _running(Starlette(routes=[route]), listener):
                    yield endpoint

    @contextmanager
    def episode(self) -> Iterator[tuple[tuple[str, str], asyncio.Queue[PendingRequest]]]:
        """A URL and a source address that are valid in this block, and the requests that come with them."""
        secret = secrets.token_hex(16)
        address = str(_SOURCES[next(self._numbers) % (_SOURCES.num_addresses - 1)])  # the last is for broadcasts
        episode = self._by_secret[secret] = self._by_address[address] = _Episode()
        try:
            yield (f"{self._origin}/{secret}", address), episode.requests
        finally:
            del self._by_secret[secret], self._by_address[address]
            while not episode.requests.empty():
                episode.requests.get_nowait().reply.set_result(ENDED.response())

    async def _receive(self, request: Request) -> Response:
        raw = await _body_of(request)
        if isinstance(raw, Refusal):
            return raw.response()
        secret = request.path_params["secret"]
        if secret == self._shared_secret:
            episode = self._by_address.get(request.client.host) if request.client else None
        elif (episode := self._by_secret.get(secret)) is None:
            return Refusal(
                "no running episode has this URL; use the base_url of run()", "invalid_api_key", 401
            ).response()
        response = await self._route(request, raw, episode)
        if episode is None:  # it comes from the import, and no episode may inherit that process's connection
            response.headers["connection"] = "close"
        return response

    async def _route(self, request: Request, raw: bytes, episode: _Episode | None) -> Response:
        whole_path = request.path_params["path"]
        path = _VERSIONS.sub("", whole_path.removeprefix(GIVEN))
        if path == "models":
            return self._list_models()
        body = _as_object(raw)
        if body is None:
            fix = "for anything else, give the client its service's URL as base_url"
            return Refusal(f"the request for /v1/{path} has no JSON object that names a model; {fix}").response()
        model = str(body.get("model"))
        if self._models.get(model) == "external":
            return await external.forward(self._client, path, request.headers, raw)
        if episode is None:
            fix = f"ask the policy only while run() runs, or set environment.models: {{{model!r}: external}}"
            return Refusal(f"the request for {model!r} comes from no episode; {fix}").response()
        is_retry = request.headers.get("x-stainless-retry-count", "0") != "0"
        reply = asyncio.get_running_loop().create_future()
        pending = PendingRequest(path, body, not whole_path.startswith(GIVEN), reply)
        return await _reply_of(episode, pending, name=hash(raw), is_retry=is_retry)

    def _list_models(self) -> Response:
        names = dict.fromkeys([POLICY, *self._models])
        models = [{"id": name, "object": "model", "created": 0, "owned_by": "gvm"} for name in names]
        return JSONResponse({"object": "list", "data": models})


async def _reply_of(episode: _Episode, pending: PendingRequest, *, name: int, is_retry: bool) -> Response:
    """A client that gave up waiting for a long turn gets that turn, so that none is trained on that nobody saw."""
    if not (is_retry and name in episode.replies):
        if episode.requests.full():
            return Refusal(
                f"{_MAX_PENDING} requests of this episode are waiting", "rate_limit_exceeded", 429
            ).response()
        episode.replies[name] = pending.reply
        episode.requests.put_nowait(pending)
    return await asyncio.shield(episode.replies[name])


async def _body_of(request: Request) -> bytes | Refusal:
    body = bytearray()
    try:
        async for chunk in request.stream():
            body += chunk
            if len(body) > _MAX_BYTES:
                return Refusal(f"the request has more than {_MAX_BYTES // 2**20} MiB", status=413)
    except ClientDisconnect:  # its process was killed
        return Refusal("the request is incomplete")
    return bytes(body)


def _as_object(raw: bytes) -> dict[str, Any] | None:
    try:
        body = from_json(raw)
    except ValueError:
        return None
    return body if isinstance(body, dict) else None


@asynccontextmanager
async def _running(app: Starlette, listener: socket.socket) -> AsyncIterator[None]:
    config = uvicorn.Config(
        app,
        log_config=None,
        log_level="error",
        lifespan="off",
        ws="none",
        proxy_headers=False,  # a header must not be able to name the source address
        timeout_graceful_shutdown=1,
        timeout_keep_alive=600,  # a connection that closes while it is reused would repeat a request
    )
    server = _Server(config)
    running = asyncio.create_task(server.serve([listener]))
    try:
        yield
    finally:
        server.should_exit = True
        await running


class _Server(uvicorn.Server):
    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield  # the learner handles signals
