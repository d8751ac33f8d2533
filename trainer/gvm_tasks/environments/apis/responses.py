"""OpenAI's Responses. Nothing is stored between requests, as in vLLM by default, so each has the whole history."""

import time
from collections.abc import Iterator, Sequence
from typing import Any

from openai.types import responses as types
from pydantic import BaseModel, TypeAdapter
from starlette.responses import Response

from gvm_tasks.environments.apis import replies
from gvm_tasks.environments.apis.chat_request import ChatRequest
from gvm_tasks.environments.turns import Turn

_Json = dict[str, Any]
_EVENT: TypeAdapter[Any] = TypeAdapter(types.ResponseStreamEvent)
_NEED_A_STORE = ("previous_response_id", "continuation_id", "conversation", "background", "prompt")


class _Request(BaseModel, extra="allow"):
    """The fields that Chat Completions lacks, or has in another form. All others are passed on."""

    input: str | list[Any]
    instructions: str | None = None
    tools: list[_Json] | None = None
    tool_choice: str | _Json | None = None
    text: _Json | None = None
    reasoning: _Json | None = None
    max_output_tokens: int | None = None


def read(body: _Json) -> ChatRequest:
    """The request. Raises ValueError if it cannot be served, or KeyError if an item lacks a field."""
    for name in _NEED_A_STORE:
        if body.get(name):
            raise ValueError(f"{name}: {body[name]!r} needs a server that stores responses; send the whole history")
    request = _Request.model_validate(body)
    items = [{"role": "user", "content": request.input}] if isinstance(request.input, str) else request.input
    messages = [{"role": "system", "content": request.instructions}] if request.instructions else []
    for item in items:
        _add_item(messages, item)
    translated = {
        "messages": messages,
        "continue_final_message": bool(items) and _is_unfinished(items[-1]),
        "tools": [_tool(tool) for tool in request.tools or ()],
        "tool_choice": _tool_choice(request.tool_choice),
        "response_format": _response_format((request.text or {}).get("format")),
        "reasoning_effort": (request.reasoning or {}).get("effort"),
        "max_tokens": request.max_output_tokens,
        "n": 1,
    }
    return ChatRequest.model_validate((request.model_extra or {}) | translated)


def _add_item(messages: list[_Json], item: _Json) -> None:
    """A turn of the model comes as several items: its reasoning, its text, and each of its calls."""
    match item.get("type", "message"):
        case "reasoning":
            texts = item.get("content") or item.get("summary") or [{"text": ""}]
            _turn_without(messages, "reasoning")["reasoning"] = texts[0]["text"]
        case "message" if item["role"] == "assistant":
            _turn_without(messages, "content")["content"] = _content(item["content"])
        case "message":
            messages.append({"role": item["role"], "content": _content(item["content"])})
        case "function_call":
            call = {"id": item["call_id"], "function": {"name": item["name"], "arguments": item["arguments"]}}
            _turn_without(messages, None).setdefault("tool_calls", []).append(call)
        case "function_call_output":
            messages.append({"role": "tool", "tool_call_id": item["call_id"], "content": _content(item["output"])})
        case other:
            raise ValueError(f"input has an item of type {other!r}; send messages, reasoning, and calls of functions")


def _turn_without(messages: list[_Json], key: str | None) -> _Json:
    """The last message if it is the model's and lacks this key. Otherwise a new one, which is appended."""
    if not messages or messages[-1]["role"] != "assistant" or key in messages[-1]:
        messages.append({"role": "assistant"})
    return messages[-1]


def _content(content: Any) -> Any:
    if not isinstance(content, list):
        return content
    return [part | {"type": "text"} if part["type"] in ("input_text", "output_text") else part for part in content]


def _is_unfinished(item: _Json) -> bool:
    return item.get("role") == "assistant" and item.get("status") in ("in_progress", "incomplete")


def _tool(tool: _Json) -> _Json:
    if tool["type"] != "function":
        raise ValueError(f"tools has one of type {tool['type']!r}; only functions that the agent runs can be used")
    return {"function": tool}


def _tool_choice(choice: str | _Json | None) -> str | _Json | None:
    if isinstance(choice, dict) and choice["type"] == "function":
        return {"type": "function", "function": {"name": choice["name"]}}
    return choice


def _response_format(text_format: _Json | None) -> _Json | None:
    if text_format and text_format["type"] == "json_schema":
        return {"type": "json_schema", "json_schema": text_format}
    return text_format


def write(request: ChatRequest, turns: Sequence[Turn]) -> Response:
    """The reply for the one turn."""
    (turn,) = turns
    begun = {
        "id": replies.new_id("resp_"),
        "object": "response",
        "created_at": int(time.time()),
        "model": replies.model_of(request),
        "status": "in_progress",
        "output": [],
        "tools": [{"type": "function", **tool["function"]} for tool in request.tool_schemas()],
        "tool_choice": request.tool_choice if isinstance(request.tool_choice, str) else "auto",
        "parallel_tool_calls": request.parallel_tool_calls is not False,
    }
    ended = begun | {"status": _status(turn), "output": list(_items(turn)), "usage": _usage(turn)}
    if turn.is_cut_off:
        ended["incomplete_details"] = {"reason": "max_output_tokens"}
    if not request.stream:
        return replies.whole(types.Response.model_validate(ended))
    numbered = [event | {"sequence_number": number} for number, event in enumerate(_events(begun, ended))]
    return replies.named_stream([_EVENT.validate_python(event) for event in numbered])


def _status(turn: Turn) -> str:
    return "incomplete" if turn.is_cut_off else "completed"


def _items(turn: Turn) -> Iterator[_Json]:
    if turn.reasoning:
        thought = {"type": "reasoning_text", "text": turn.reasoning}
        yield {"type": "reasoning", "id": replies.new_id("rs_"), "summary": [], "content": [thought]}
    if turn.message["content"] or not turn.calls:
        text = {"type": "output_text", "text": turn.message["content"], "annotations": []}
        message = {"type": "message", "id": replies.new_id("msg_"), "role": "assistant", "status": _status(turn)}
        yield message | {"content": [text]}
    for call in turn.calls:
        item = {"type": "function_call", "id": replies.new_id("fc_"), "call_id": call["id"], "status": "completed"}
        yield item | {"name": call["function"]["name"], "arguments": replies.encoded_arguments(call)}


def _usage(turn: Turn) -> _Json:
    return {
        "input_tokens": turn.num_read,
        "input_tokens_details": {"cached_tokens": 0, "cache_write_tokens": 0},
        "output_tokens": turn.num_written,
        "output_tokens_details": {"reasoning_tokens": 0},
        "total_tokens": turn.num_read + turn.num_written,
    }


def _events(begun: _Json, ended: _Json) -> Iterator[_Json]:
    yield {"type": "response.created", "response": begun}
    yield {"type": "response.in_progress", "response": begun}
    for index, item in enumerate(ended["output"]):
        nothing: _Json = {"arguments": ""} if item["type"] == "function_call" else {"content": []}
        empty = item | nothing
        yield {"type": "response.output_item.added", "output_index": index, "item": empty}
        for event in _item_events(item):
            yield event | {"output_index": index, "item_id": item["id"]}
        yield {"type": "response.output_item.done", "output_index": index, "item": item}
    yield {"type": f"response.{ended['status']}", "response": ended}


def _item_events(item: _Json) -> Iterator[_Json]:
    if item["type"] == "function_call":
        yield {"type": "response.function_call_arguments.delta", "delta": item["arguments"]}
        yield {"type": "response.function_call_arguments.done", "arguments": item["arguments"], "name": item["name"]}
        return
    (part,) = item["content"]
    kind, text = part["type"], part["text"]
    yield {"type": "response.content_part.added", "content_index": 0, "part": part | {"text": ""}}
    yield {"type": f"response.{kind}.delta", "content_index": 0, "delta": text, "logprobs": []}
    yield {"type": f"response.{kind}.done", "content_index": 0, "text": text, "logprobs": []}
    yield {"type": "response.content_part.done", "content_index": 0, "part": part}
