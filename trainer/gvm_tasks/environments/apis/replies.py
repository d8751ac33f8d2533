"""What the replies of all interfaces have in common."""

import json
import secrets
from collections.abc import Iterable, Sequence
from typing import Any

from pydantic import BaseModel
from starlette.responses import Response

from gvm_tasks.environments.apis.chat_request import ChatRequest
from gvm_tasks.environments.endpoint import POLICY


def new_id(prefix: str) -> str:
    """An ID that no other reply has."""
    return prefix + secrets.token_hex(12)


def model_of(request: ChatRequest) -> str:
    """The name under which the policy answers."""
    return request.model or POLICY


def encoded_arguments(call: dict[str, Any]) -> str:
    """A call's arguments as vLLM writes them."""
    return json.dumps(call["function"]["arguments"], ensure_ascii=False)


def as_json(reply: BaseModel) -> str:
    """The fields that were given, under the names of the interface."""
    return reply.model_dump_json(by_alias=True, exclude_unset=True)


def whole(reply: BaseModel) -> Response:
    """A reply that is not streamed."""
    return Response(as_json(reply), media_type="application/json")


def stream(events: Iterable[str]) -> Response:
    """Server-sent events, each given as its lines."""
    return Response("".join(f"{event}\n\n" for event in events), media_type="text/event-stream")


def named_stream(events: Sequence[Any]) -> Response:
    """Server-sent events that are named by their `type`."""
    return stream(f"event: {event.type}\ndata: {as_json(event)}" for event in events)
