"""Refuses requests without the job's token. ASGI middleware for vLLM's `--middleware`.

vLLM's own `--api-key` leaves the routes open that replace weights and call into workers.
"""

import hmac
from http import HTTPStatus

from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from gvm_api import env

OPEN_PATHS = ("/health", "/metrics")
"""For the kubelet and Prometheus, which have no token."""
_REFUSAL = "this server needs the job's token\n"


class JobToken:
    """Answers with 401 before it reads the body, and passes requests with the token to the server."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._expected = f"Bearer {env.require(env.ALLOCATOR_TOKEN)}".encode()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request (ASGI)."""
        is_open = scope["type"] == "lifespan" or scope["path"] in OPEN_PATHS
        if is_open or hmac.compare_digest(dict(scope["headers"]).get(b"authorization", b""), self._expected):
            await self._app(scope, receive, send)
        else:
            refusal = PlainTextResponse(_REFUSAL, HTTPStatus.UNAUTHORIZED, {"WWW-Authenticate": "Bearer"})
            await refusal(scope, receive, send)
