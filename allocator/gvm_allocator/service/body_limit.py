"""Limits of request bodies: their size, whether or not it is announced, and the number of fields in an object."""

import json
from collections.abc import Callable
from typing import Any

from fastapi import HTTPException, Request
from fastapi.responses import JSONResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

_MOST_FIELDS = 256
"""More than any object of the API has. Validation would make an error of each unknown one."""


class LimitedRequest(Request):
    """A request whose JSON has no object with more than `_MOST_FIELDS` fields."""

    async def json(self) -> Any:
        """The body. Raises HTTPException 422 at the first such object."""
        return json.loads(await self.body(), object_hook=_limited)


def _limited(fields: dict[str, Any]) -> dict[str, Any]:
    if len(fields) > _MOST_FIELDS:
        raise HTTPException(422, f"body: has an object with {len(fields)} fields; remove those that the API lacks")
    return fields


class BodyLimit:
    """Responds with 413 to bodies of more than `max_bytes(path)`, and stops reading."""

    def __init__(self, app: ASGIApp, max_bytes: Callable[[str], int]) -> None:
        self._app = app
        self._max_bytes = max_bytes

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one connection."""
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        max_bytes = self._max_bytes(scope["path"])
        refusal = f"the request body is above {max_bytes} bytes; send fewer prompts in a request"
        announced = dict(scope["headers"]).get(b"content-length", b"0")
        if announced.isdigit() and int(announced) > max_bytes:
            await JSONResponse({"detail": refusal}, status_code=413)(scope, receive, send)
            return
        received = 0

        async def count() -> Message:
            nonlocal received
            message = await receive()
            received += len(message.get("body", b""))
            if received > max_bytes:
                raise HTTPException(413, refusal)
            return message

        await self._app(scope, count, send)
