"""Health checks that notice an engine that hangs. ASGI middleware for vLLM.

vLLM's own check still succeeds if the engine hangs, as it does with NCCL if the learner dies while it sends weights.
The kubelet has no token, so the answers are only a status.

- `GET /health?engine=true` waits for the engine's answer. The liveness probe allows for the slowest weight sync.
- `GET /health` answers at once, and fails if the engine has given no sign of life for `HUNG_SECONDS`. The pod then
  leaves DNS, and the learner abandons its calls there. So an engine must not fail it while it is merely busy: it cannot
  answer during a step, nor while it loads weights.
"""

import asyncio
import logging
import time
from contextlib import suppress
from http import HTTPStatus
from typing import Any

import psutil
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from gvm_host import gpus

logger = logging.getLogger(__name__)

HUNG_SECONDS = 90.0
"""Far longer than a step on GPUs. One on CPUs may take longer, but shows in the processor time."""
BLOCKING_PATHS = (
    "/init_weight_transfer_engine",
    "/start_weight_update",
    "/update_weights",
    "/finish_weight_update",
    "/weight_checker",
    "/gvm/v1/fingerprints",
    "/sleep",
    "/wake_up",
)
"""Calls during which the engine answers no other. `weightSync.timeoutSeconds` limits them."""
_BUSY_SHARE = 0.01
"""The share of a core above which an engine is computing."""


class EngineHealth:
    """Answers these checks, and passes all other requests through."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._question: asyncio.Task[bool] | None = None
        self._blocking_calls: set[asyncio.Task[None]] = set()
        """For each such call, a task that ends when its caller hangs up."""
        self._alive_at = time.monotonic()
        self._cpu_seconds = 0.0
        """The processor time that the engine had used by `_alive_at`."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request (ASGI)."""
        path = scope["path"] if scope["type"] == "http" else ""
        if path in BLOCKING_PATHS:
            await self._serve_blocking_call(scope, receive, send)
        elif path == "/health" and scope["query_string"] == b"engine=true":
            has_answered = await _ask(scope["app"].state.engine_client)
            status = HTTPStatus.OK if has_answered else HTTPStatus.SERVICE_UNAVAILABLE
            await Response(status_code=status)(scope, receive, send)
        elif path == "/health" and self._hangs(scope["app"].state.engine_client):
            await Response(status_code=HTTPStatus.SERVICE_UNAVAILABLE)(scope, receive, send)
        else:
            await self._app(scope, receive, send)

    def _hangs(self, engine: Any) -> bool:
        """Keep one question open at the engine, and say whether it has been ignored for too long without a reason."""
        now = time.monotonic()
        cpu_seconds, is_stopped = _engine_processes()
        has_answered = self._question is None or self._question.done()
        if has_answered:
            self._question = asyncio.create_task(_ask(engine))

        # A caller that has hung up waits for nothing. A process that hangs on a GPU keeps a core busy.
        is_loading = any(not call.done() for call in self._blocking_calls)
        has_computed = cpu_seconds - self._cpu_seconds > _BUSY_SHARE * (now - self._alive_at)
        is_busy = not is_stopped and (is_loading or (has_computed and not gpus.are_given()))
        if has_answered or is_busy:
            self._alive_at, self._cpu_seconds = now, cpu_seconds
        return now - self._alive_at > HUNG_SECONDS

    async def _serve_blocking_call(self, scope: Scope, receive: Receive, send: Send) -> None:
        messages: asyncio.Queue[Message] = asyncio.Queue()

        async def listen() -> None:
            while True:
                message = await receive()
                messages.put_nowait(message)
                if message["type"] == "http.disconnect":
                    return

        listening = asyncio.create_task(listen())
        self._blocking_calls.add(listening)
        try:
            await self._app(scope, messages.get, send)
        finally:
            self._blocking_calls.remove(listening)
            listening.cancel()


async def _ask(engine: Any) -> bool:
    """Wait until the engine answers, which it also does while it is paused or asleep. False if it has failed."""
    try:
        await engine.get_weight_version()
    except Exception:  # vLLM would send the error's text
        logger.exception("the engine has failed the health check")
        return False
    return True


def _engine_processes() -> tuple[float, bool]:
    """The processor time that the server's other processes have used, and whether a signal has stopped any of them."""
    seconds, is_stopped = 0.0, False
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.NoSuchProcess):
            times = process.cpu_times()
            seconds += times.user + times.system
            is_stopped |= process.status() == psutil.STATUS_STOPPED
    return seconds, is_stopped
