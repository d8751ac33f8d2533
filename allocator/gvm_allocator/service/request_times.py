"""ASGI middleware that measures requests by the template of their route.

Labels are bounded: unknown routes and unusual methods are `other`.
"""

import time
from collections.abc import Callable

from starlette.types import ASGIApp, Message, Receive, Scope, Send

OTHER = "other"
_METHODS = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})

Record = Callable[[str, str, int, float], None]
"""Takes method, route, status code and seconds."""


class RequestTimes:
    """Calls `record` when a response is complete, or when the request failed."""

    def __init__(self, app: ASGIApp, record: Record) -> None:
        self._app = app
        self._record = record

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one connection."""
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        started, code = time.perf_counter(), 500  # if the request fails before the response starts

        async def note(message: Message) -> None:
            nonlocal code
            if message["type"] == "http.response.start":
                code = message["status"]
            await send(message)

        try:
            await self._app(scope, receive, note)
        finally:
            method = scope["method"] if scope["method"] in _METHODS else OTHER
            route = getattr(scope.get("route"), "path", OTHER)  # as declared, such as /v1/jobs/{job}/plans
            self._record(method, route, code, time.perf_counter() - started)
