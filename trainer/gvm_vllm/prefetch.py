"""`POST /gvm/v1/prefetch`: downloads a shard of the next policy version while the server goes on sampling.

This is ASGI middleware for vLLM's `--middleware`. The shard becomes available to the server's workers, whose
weight-transfer engine (`gvm_http`) then finds it on the disk. A failed download is an error of the weight sync.

The body is `{"source": {…}, "shard": {…}, "is_first": true}`: the fields of `HttpSource`, one element of the
announcement, and whether a new version begins. With `"relay_port"` the server also offers its shards to others that
have the token, on that port if it is free, and answers with `{"port": …}`.
"""

import asyncio
import errno
import logging
from http import HTTPStatus
from pathlib import Path

from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from gvm_host.file_server import FileServer
from gvm_vllm import shards
from gvm_vllm.shards import HttpSource, Shard, Spool, WeightsRejectedError

logger = logging.getLogger(__name__)

PATH = "/gvm/v1/prefetch"


class PrefetchEndpoint:
    """Answers `PATH`, and passes all other requests to the server's own routes."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._prefetched: list[Path] = []
        self._relay: FileServer | None = None
        shards.delete_abandoned()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request (ASGI)."""
        if (scope["type"], scope.get("method"), scope.get("path")) != ("http", "POST", PATH):
            await self._app(scope, receive, send)
            return
        response = await self._answer(Request(scope, receive))
        await response(scope, receive, send)

    async def _answer(self, request: Request) -> Response:
        try:
            body = await request.json()
            source, shard, is_first = HttpSource(**body["source"]), Shard.from_wire(body["shard"]), body["is_first"]
            port = None if body.get("relay_port") is None else int(body["relay_port"])
        except (ValueError, KeyError, TypeError) as error:
            return PlainTextResponse(f"malformed request: {error!r}\n", HTTPStatus.BAD_REQUEST)
        if is_first:
            # A learner that died before its update left them here.
            shards.stop_sharing(self._prefetched)
            self._prefetched = []
        try:
            self._prefetched += await asyncio.to_thread(_prefetch, source, shard)
        except (WeightsRejectedError, OSError) as error:
            return PlainTextResponse(f"{error}\n", HTTPStatus.BAD_GATEWAY)
        if port is not None:
            try:
                relay = await asyncio.to_thread(self._offer, request.scope["server"][0], port, source.token)
                return JSONResponse({"port": relay.port})
            except OSError as error:
                logger.warning("this server cannot pass weights on, so others get them from its source: %s", error)
        return Response(status_code=HTTPStatus.NO_CONTENT)

    def _offer(self, host: str, port: int, token: str) -> FileServer:
        """Serve the shards at the address under which the learner has reached this server."""
        if self._relay is not None and self._relay.token != token:  # the learner has restarted
            self._relay.close()
            self._relay = None
        if self._relay is None:
            try:
                self._relay = FileServer(shards.shared_folder(), host=host, port=port, token=token)
            except OSError as error:
                if error.errno != errno.EADDRINUSE:  # by the learner, or another server on this machine
                    raise
                self._relay = FileServer(shards.shared_folder(), host=host, port=0, token=token)
        return self._relay


def _prefetch(source: HttpSource, shard: Shard) -> list[Path]:
    # Only the link for neighbouring spools stays, so the disk has room again as soon as the workers are done with it.
    with Spool() as spool:
        return source.fetch([shard], Path(spool))
