"""`GET /health?engine=true`: a health check that only succeeds if the engine answers. ASGI middleware for vLLM.

vLLM's own check still succeeds if the engine hangs, as it does with NCCL if the learner dies while it sends weights.
The kubelet has no token, so the answer is only a status.
"""

import logging
from http import HTTPStatus

from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

logger = logging.getLogger(__name__)


class EngineHealth:
    """Answers that check, and passes all other requests through."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request (ASGI)."""
        if scope["type"] != "http" or (scope["path"], scope["query_string"]) != ("/health", b"engine=true"):
            await self._app(scope, receive, send)
            return
        status = HTTPStatus.OK
        try:
            await scope["app"].state.engine_client.get_weight_version()
        except Exception:  # vLLM would send the error's text
            logger.exception("the engine has failed the health check")
            status = HTTPStatus.SERVICE_UNAVAILABLE
        await Response(status_code=status)(scope, receive, send)
