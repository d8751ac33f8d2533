"""Fake rollout servers with good and bad behaviour, and a client that samples from them."""

import asyncio
import base64
import json
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any

import httpx2
import numpy as np

from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.messages import SamplingParams

A, B = "http://a:8000", "http://b:8000"

Handler = Callable[[dict[str, Any]], Awaitable[httpx2.Response]]


def requests_for(name: str, count: int, *, seed: int = 0) -> list[SampleRequest]:
    return [SampleRequest(token_ids=tuple(name.encode()), seed=seed + i) for i in range(count)]


def sample_lines(body: dict[str, Any], *versions: str) -> list[bytes]:
    """What the samples endpoint would send, were the sample of seed s the tokens (s, 1); the last row first."""
    logprobs = base64.b64encode(np.array([-0.5, -0.25], "<f4").tobytes()).decode()
    lines = [
        {
            "row": row,
            "token_ids": [seed, 1],
            "logprobs": logprobs,
            "finish_reason": "stop",
            "weight_versions": versions or ["default"],
            "switches": [1] * len(versions[1:]),
        }
        for row, (_, seed) in enumerate(body["rows"])
    ]
    return [json.dumps(line).encode() + b"\n" for line in (*reversed(lines), {"end": len(lines)})]


def num_samples(body: dict[str, Any]) -> int:
    return len(body["rows"])


class Servers(httpx2.AsyncBaseTransport):
    """Fake servers by host name; a host without a handler answers as a healthy server does."""

    def __init__(self, **handlers: Handler) -> None:
        self.handlers = handlers
        self.info: dict[str, Any] | None = None
        self.queries: list[dict[str, str]] = []
        self.bodies: defaultdict[str, list[dict[str, Any]]] = defaultdict(list)
        self.in_flight: Counter[str] = Counter()
        self.most_in_flight: Counter[str] = Counter()

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        host = request.url.host
        if request.url.path == "/health":
            return await self.handlers[host]({}) if host in self.handlers else httpx2.Response(200)
        if request.url.path == "/gvm/v1/info":
            return httpx2.Response(200, json=self.info or {"cache_tokens": None})
        body = json.loads(request.content)
        self.queries.append(dict(request.url.params))
        assert request.url.path == "/gvm/v1/samples"
        self.bodies[host].append(body)
        self.in_flight[host] += num_samples(body)
        self.most_in_flight[host] = max(self.most_in_flight[host], self.in_flight[host])
        try:
            async with asyncio.timeout(request.extensions["timeout"]["read"]):
                await asyncio.sleep(0.001)
                return await self.handlers.get(host, healthy)(body)
        except TimeoutError as error:
            raise httpx2.ReadTimeout("") from error
        finally:
            self.in_flight[host] -= num_samples(body)


def serving(version: str) -> Handler:
    async def handle(body: dict[str, Any]) -> httpx2.Response:
        return httpx2.Response(200, content=b"".join(sample_lines(body, version)))

    return handle


healthy = serving("default")


class Breaking(httpx2.AsyncByteStream):
    """An answer that breaks off behind its first lines."""

    def __init__(self, lines: Sequence[bytes]) -> None:
        self.lines = lines

    async def __aiter__(self) -> AsyncIterator[bytes]:
        for line in self.lines:
            yield line
        raise httpx2.ReadError("connection reset")


def breaking_after(count: int) -> Handler:
    async def handle(body: dict[str, Any]) -> httpx2.Response:
        return httpx2.Response(200, stream=Breaking(sample_lines(body)[:count]))

    return handle


def without_drawing(error: str) -> Handler:
    """Cannot draw any row."""

    async def handle(body: dict[str, Any]) -> httpx2.Response:
        lines = [{"row": row, "error": error} for row in range(len(body["rows"]))]
        text = "".join(f"{json.dumps(line)}\n" for line in (*lines, {"end": len(lines)}))
        return httpx2.Response(200, content=text.encode())

    return handle


async def down(body: dict[str, Any]) -> httpx2.Response:
    raise httpx2.ConnectError("connection refused")


async def hanging(body: dict[str, Any]) -> httpx2.Response:
    await asyncio.sleep(3600)
    raise AssertionError


def first(count: int, then: Handler, before: Handler) -> Handler:
    """`before` for the first `count` calls, `then` for the rest."""
    calls = 0

    async def handle(body: dict[str, Any]) -> httpx2.Response:
        nonlocal calls
        calls += 1
        return await (before if calls <= count else then)(body)

    return handle


def open_client(servers: Servers, urls: Sequence[str] = (A, B), **settings: Any) -> RolloutClient:
    defaults: dict[str, Any] = {
        "max_tokens": 8,
        "concurrency": 16,
        "timeout_seconds": 5.0,
        "retries": 2,
        "cool_down_seconds": 0.01,
        "transport": servers,
    }
    return RolloutClient(urls, **(defaults | settings))


async def collect(
    client: RolloutClient, requests: Sequence[SampleRequest], params: SamplingParams | None = None
) -> list[Completion]:
    async with client.stream(params) as stream:
        return await asyncio.gather(*(stream.draw(request) for request in requests))


def sample(
    client: RolloutClient, requests: Sequence[SampleRequest], params: SamplingParams | None = None
) -> list[Completion]:
    """What is drawn; more than 20 s is a hang."""

    async def run() -> list[Completion]:
        async with asyncio.timeout(20), client:
            return await collect(client, requests, params)

    return asyncio.run(run())


def assert_each_once(completions: Sequence[Completion], requests: Sequence[SampleRequest]) -> None:
    drawn = Counter((c.request, tuple(c.token_ids)) for c in completions)
    asked = Counter((r, (r.seed, 1)) for r in requests)
    assert drawn == asked


async def failing(body: dict[str, Any]) -> httpx2.Response:
    return httpx2.Response(500, text="engine died")


async def until(is_so: Callable[[], bool]) -> None:
    while not is_so():
        await asyncio.sleep(0.001)
