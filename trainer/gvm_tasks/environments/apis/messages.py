"""Anthropic's Messages."""

from collections.abc import Iterator, Sequence
from typing import Any

from anthropic import types
from pydantic import BaseModel, TypeAdapter
from starlette.responses import Response

from gvm_tasks.environments.apis import replies
from gvm_tasks.environments.apis.chat_request import ChatRequest
from gvm_tasks.environments.turns import Turn

_Json = dict[str, Any]
_EVENT: TypeAdapter[Any] = TypeAdapter(types.RawMessageStreamEvent)
_BILLING_HEADER = "x-anthropic-billing-header"
"""Begins a block of Claude Code's system prompt that differs in every request. vLLM leaves it out."""
_TOOL_CHOICES = {"auto": "auto", "none": "none", "any": "required"}


class ThreadError(ValueError):
    """A request leaves its history to the server. If that is refused with `code`, the client sends all of it."""

    code = "thread_unsupported_request"


class _Request(BaseModel, extra="allow"):
    """The fields that Chat Completions lacks, or has in another form. All others are passed on."""

    messages: list[Any]
    system: str | list[_Json] | None = None
    tools: list[_Json] | None = None
    tool_choice: _Json | None = None
    stop_sequences: list[str] | None = None
    thinking: _Json | None = None
    output_config: _Json | None = None


def read(body: _Json) -> ChatRequest:
    """The request. Raises ValueError if it cannot be served, or KeyError if a block lacks a field."""
    if body.get("thread"):
        raise ThreadError(
            "the agent's requests have a thread, which is refused, so that its client sends the whole history; vLLM "
            "would ignore it and lose the history, so pass thread=False before you serve the model"
        )
    request = _Request.model_validate(body)
    messages = list(_system(request.system or ""))
    for message in request.messages:
        messages += _messages(message["role"], message["content"])
    output = request.output_config or {}
    choice = request.tool_choice or {"type": "auto"}
    is_thinking_off = (request.thinking or {}).get("type") == "disabled"
    translated = {
        "messages": messages,
        "tools": [_tool(tool) for tool in request.tools or ()],
        "tool_choice": _tool_choice(choice),
        "parallel_tool_calls": not choice.get("disable_parallel_tool_use"),
        "response_format": output.get("format") and {"type": "json_schema", "json_schema": output["format"]},
        "reasoning_effort": "none" if is_thinking_off else output.get("effort"),
        "stop": request.stop_sequences,
        "n": 1,
    }
    return ChatRequest.model_validate((request.model_extra or {}) | translated)


def _system(content: str | list[_Json]) -> Iterator[_Json]:
    texts = [content] if isinstance(content, str) else [block["text"] for block in content]
    if text := "".join(text for text in texts if not text.startswith(_BILLING_HEADER)):
        yield {"role": "system", "content": text}


def _messages(role: str, content: str | list[_Json]) -> Iterator[_Json]:
    """Each result of a tool becomes a message of its own. The other blocks follow them as one message."""
    if role == "system":
        yield from _system(content)
        return
    if isinstance(content, str):
        yield {"role": role, "content": content}
        return
    texts, calls, reasoning = [], [], ""
    for block in content:
        match block["type"]:
            case "text":
                texts += [block] if block["text"] else []
            case "thinking":
                reasoning += block["thinking"]
            case "tool_use":
                calls.append({"id": block["id"], "function": {"name": block["name"], "arguments": block["input"]}})
            case "tool_result":
                yield {"role": "tool", "tool_call_id": block["tool_use_id"], "content": block.get("content")}
            case other:
                raise ValueError(f"messages has a block of type {other!r}; send text, thinking, calls and results")
    if texts or role == "assistant":
        yield {"role": role, "content": texts, "tool_calls": calls, "reasoning": reasoning}


def _tool(tool: _Json) -> _Json:
    if "input_schema" not in tool:
        raise ValueError(f"tools has {tool.get('name')!r} without an input_schema; only the agent's own can be used")
    return {"function": tool | {"parameters": tool["input_schema"]}}


def _tool_choice(choice: _Json) -> str | _Json:
    if choice["type"] == "tool":
        return {"type": "function", "function": {"name": choice["name"]}}
    return _TOOL_CHOICES.get(choice["type"], choice)


def write(request: ChatRequest, turns: Sequence[Turn]) -> Response:
    """The reply for the one turn."""
    (turn,) = turns
    message = {
        "id": replies.new_id("msg_"),
        "type": "message",
        "role": "assistant",
        "model": replies.model_of(request),
        "content": list(_blocks(turn)),
        "stop_reason": _stop_reason(turn),
        "stop_sequence": turn.stop_text,
        "usage": {"input_tokens": turn.num_read, "output_tokens": turn.num_written},
    }
    if not request.stream:
        return replies.whole(types.Message.model_validate(message))
    return replies.named_stream([_EVENT.validate_python(event) for event in _events(message)])


def _blocks(turn: Turn) -> Iterator[_Json]:
    if turn.reasoning:
        yield {"type": "thinking", "thinking": turn.reasoning, "signature": replies.new_id("")}
    if turn.message["content"] or not turn.calls:
        yield {"type": "text", "text": turn.message["content"]}
    for call in turn.calls:
        arguments = call["function"]["arguments"]
        block = {"type": "tool_use", "id": call["id"], "name": call["function"]["name"]}
        yield block | {"input": arguments if isinstance(arguments, dict) else {}}


def _stop_reason(turn: Turn) -> str:
    if turn.is_cut_off:
        return "max_tokens"
    if turn.calls:
        return "tool_use"
    return "end_turn" if turn.stop_text is None else "stop_sequence"


def _events(message: _Json) -> Iterator[_Json]:
    nothing_written = message["usage"] | {"output_tokens": 0}
    begun: _Json = message | {"content": [], "stop_reason": None, "stop_sequence": None, "usage": nothing_written}
    yield {"type": "message_start", "message": begun}
    for index, block in enumerate(message["content"]):
        empty, deltas = _in_deltas(block)
        yield {"type": "content_block_start", "index": index, "content_block": empty}
        for delta in deltas:
            yield {"type": "content_block_delta", "index": index, "delta": delta}
        yield {"type": "content_block_stop", "index": index}
    ending = {"stop_reason": message["stop_reason"], "stop_sequence": message["stop_sequence"]}
    yield {"type": "message_delta", "delta": ending, "usage": message["usage"]}
    yield {"type": "message_stop"}


def _in_deltas(block: _Json) -> tuple[_Json, list[_Json]]:
    """The block without its content, and the deltas that fill it."""
    if block["type"] == "text":
        return block | {"text": ""}, [{"type": "text_delta", "text": block["text"]}]
    if block["type"] == "thinking":
        thought = {"type": "thinking_delta", "thinking": block["thinking"]}
        signature = {"type": "signature_delta", "signature": block["signature"]}
        return block | {"thinking": "", "signature": ""}, [thought, signature]
    arguments = replies.encoded_arguments({"function": {"arguments": block["input"]}})
    return block | {"input": {}}, [{"type": "input_json_delta", "partial_json": arguments}]
