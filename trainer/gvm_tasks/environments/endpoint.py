"""An OpenAI-compatible `/v1/chat/completions` on the loopback address. Each API key belongs to one running episode."""

import asyncio
import json
import secrets
import socket
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any, NamedTuple, Self

import uvicorn
from fastapi import FastAPI, Request, Response
from fastapi.responses import JSONResponse
from pydantic import ValidationError
from starlette.requests import ClientDisconnect

from gvm_api.spec.environment import EnvironmentSpec
from gvm_tasks.environments.chat_request import MODEL, ChatRequest
from gvm_tasks.environments.hosted import RESPONSE_ID
from gvm_tasks.environments.recorder import Turn

_MAX_BYTES = 32 * 2**20
_MAX_PENDING = 64
"""Limit on the waiting requests of one episode."""


class Refusal(NamedTuple):
    """Why a request gets no turn, with the code that OpenAI has for it."""

    message: str
    code: str = "invalid_request"


class PendingRequest(NamedTuple):
    """A request, and where its answer goes."""

    request: ChatRequest
    answer: asyncio.Future[Turn | Refusal]


class Endpoint:
    """Passes each request to the episode whose key it has. Answers with a stream only after the turn is complete."""

    def __init__(self, url: str) -> None:
        self.url = self.shared_url = url
        self._episodes: dict[str, tuple[asyncio.Queue[PendingRequest], dict[int, PendingRequest]]] = {}
        """By API key: the queue of waiting requests, and the accepted requests by the hash of their body."""

    @classmethod
    @asynccontextmanager
    async def serving(cls, _: EnvironmentSpec) -> AsyncIterator[Self]:
        """An endpoint on a free port, in this event loop."""
        with socket.create_server(("127.0.0.1", 0), backlog=4096) as listener:
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # or each answer's body waits 40 ms
            endpoint = cls(f"http://127.0.0.1:{listener.getsockname()[1]}/v1")
            app = FastAPI(openapi_url=None)
            app.add_route("/v1/chat/completions", endpoint._complete, methods=["POST"])
            app.add_route("/v1/models", _models)
            app.add_exception_handler(404, _not_found)
            config = uvicorn.Config(
                app, log_config=None, log_level="error", lifespan="off", ws="none", timeout_graceful_shutdown=1
            )
            config.timeout_keep_alive = 600  # a connection that closes while it is reused would repeat a request
            server = _Server(config)
            running = asyncio.create_task(server.serve([listener]))
            try:
                yield endpoint
            finally:
                server.should_exit = True
                await running

    @contextmanager
    def episode(self) -> Iterator[tuple[tuple[str, str], asyncio.Queue[PendingRequest]]]:
        """A URL and a key that are valid in this block, and the requests that come with them."""
        key = f"episode-{secrets.token_hex(16)}"
        requests, _ = self._episodes[key] = asyncio.Queue(_MAX_PENDING), {}
        try:
            yield (self.url, key), requests
        finally:
            del self._episodes[key]
            while not requests.empty():
                requests.get_nowait().answer.set_result(Refusal("the episode has ended"))

    async def _complete(self, request: Request) -> Response:
        body = bytearray()
        try:
            async for chunk in request.stream():
                body += chunk
                if len(body) > _MAX_BYTES:
                    return _error(413, Refusal(f"the request has more than {_MAX_BYTES // 2**20} MiB"))
        except ClientDisconnect:  # its process was killed
            return _error(400, Refusal("the request is incomplete"))
        episode = self._episodes.get(request.headers.get("authorization", "").removeprefix("Bearer "))
        if episode is None:
            return _error(401, Refusal("no running episode has this key; use the api_key of run()", "invalid_api_key"))
        (requests, latest), name = episode, hash(bytes(body))
        # A client that gave up waiting for a long turn gets that turn, so that none is trained on that nobody saw.
        is_repeated = request.headers.get("x-stainless-retry-count", "0") != "0" and name in latest
        try:
            if not is_repeated:
                pending = PendingRequest(
                    ChatRequest.model_validate_json(body), asyncio.get_running_loop().create_future()
                )
                requests.put_nowait(pending)
                latest[name] = pending
        except ValidationError as error:
            fault = error.errors(include_url=False)[-1]
            place = ".".join(map(str, fault["loc"])) or "the body"
            return _error(400, Refusal(f"{place}: {fault['msg']}, not {str(fault['input'])[:80]!r}"))
        except asyncio.QueueFull:
            return _error(429, Refusal(f"{_MAX_PENDING} requests of this episode are waiting", "rate_limit_exceeded"))
        pending = latest[name]
        answer = await asyncio.shield(pending.answer)
        if isinstance(answer, Refusal):
            latest.pop(name, None)
            return _error(400, answer)
        return _answer(pending.request, answer)


class _Server(uvicorn.Server):
    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield  # the learner handles signals


def _answer(request: ChatRequest, turn: Turn) -> Response:
    calls = list(map(_with_encoded_arguments, turn.message.get("tool_calls", ())))
    message = turn.message | ({"tool_calls": calls} if calls else {})
    reason = "length" if turn.is_cut_off else "tool_calls" if calls else "stop"
    head = {"id": f"{RESPONSE_ID}{secrets.token_hex(12)}", "created": int(time.time()), "model": MODEL}
    read, written = turn.num_read, turn.num_written
    usage = {"prompt_tokens": read, "completion_tokens": written, "total_tokens": read + written}
    if not request.stream:
        choice = {"index": 0, "message": message, "finish_reason": reason}
        return JSONResponse(head | {"object": "chat.completion", "choices": [choice], "usage": usage})
    delta = message | ({"tool_calls": [{"index": at, **call} for at, call in enumerate(calls)]} if calls else {})
    chunks: list[dict[str, Any]] = [
        {"choices": [{"index": 0, "delta": delta, "finish_reason": None}]},
        {"choices": [{"index": 0, "delta": {}, "finish_reason": reason}]},
    ]
    if (request.stream_options or {}).get("include_usage"):
        chunks.append({"choices": [], "usage": usage})
    events = [*(json.dumps(head | {"object": "chat.completion.chunk"} | chunk) for chunk in chunks), "[DONE]"]
    return Response("".join(f"data: {event}\n\n" for event in events), media_type="text/event-stream")


def _with_encoded_arguments(call: dict[str, Any]) -> dict[str, Any]:
    arguments = json.dumps(call["function"]["arguments"], ensure_ascii=False)  # as vLLM writes them
    return call | {"function": call["function"] | {"arguments": arguments}}


def _error(status: int, refusal: Refusal) -> Response:
    error = {"message": refusal.message, "type": "invalid_request_error", "param": None, "code": refusal.code}
    return JSONResponse({"error": error}, status)


async def _models(_: Request) -> Response:
    return JSONResponse({"object": "list", "data": [{"id": MODEL, "object": "model", "created": 0, "owned_by": "gvm"}]})


async def _not_found(request: Request, _: Exception) -> Response:
    return _error(404, Refusal(f"{request.url.path} is not served; use /v1/chat/completions"))
