"""Limits how long a vLLM server waits for open requests before it exits. ASGI middleware for `--middleware`.

When vLLM shuts down, or has lost its engine, requests that still need the engine never end. vLLM would wait for them
without a limit, and neither answer nor exit.
"""

from starlette.types import ASGIApp, Receive, Scope, Send

GRACE_SECONDS = 3


class LimitedShutdown:
    """Sets the limit when the server starts, and passes all requests through."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request (ASGI)."""
        if scope["type"] == "lifespan":
            scope["app"].state.server.config.timeout_graceful_shutdown = GRACE_SECONDS
        await self._app(scope, receive, send)
