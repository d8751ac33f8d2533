"""OpenAI's Chat Completions."""

import time
from collections.abc import Sequence
from typing import Any

from openai.types.chat import ChatCompletion, ChatCompletionChunk
from starlette.responses import Response

from gvm_tasks.environments.apis import replies
from gvm_tasks.environments.apis.chat_request import ChatRequest
from gvm_tasks.environments.turns import Turn


def read(body: dict[str, Any]) -> ChatRequest:
    """The request. Raises ValueError if it cannot be served."""
    return ChatRequest.model_validate(body)


def write(request: ChatRequest, turns: Sequence[Turn]) -> Response:
    """The reply, with a choice for each turn."""
    head = {"id": replies.new_id("chatcmpl-"), "created": int(time.time()), "model": replies.model_of(request)}
    num_read = turns[0].num_read
    num_written = sum(turn.num_written for turn in turns)
    usage = {"prompt_tokens": num_read, "completion_tokens": num_written, "total_tokens": num_read + num_written}
    if request.stream:
        wants_usage = (request.stream_options or {}).get("include_usage")
        return _stream(head, turns, usage if wants_usage else None)
    choices = [
        {"index": index, "message": _message(turn), "finish_reason": _finish_reason(turn)}
        for index, turn in enumerate(turns)
    ]
    completion = head | {"object": "chat.completion", "choices": choices, "usage": usage}
    return replies.whole(ChatCompletion.model_validate(completion))


def _stream(head: dict[str, Any], turns: Sequence[Turn], usage: dict[str, int] | None) -> Response:
    bodies: list[dict[str, Any]] = []
    for index, turn in enumerate(turns):
        delta = _message(turn)
        for position, call in enumerate(delta.get("tool_calls", ())):
            call["index"] = position
        bodies.append({"choices": [{"index": index, "delta": delta, "finish_reason": None}]})
        bodies.append({"choices": [{"index": index, "delta": {}, "finish_reason": _finish_reason(turn)}]})
    if usage is not None:
        bodies.append({"choices": [], "usage": usage})
    chunks = [ChatCompletionChunk.model_validate(head | {"object": "chat.completion.chunk"} | body) for body in bodies]
    events = [f"data: {replies.as_json(chunk)}" for chunk in chunks]
    return replies.stream([*events, "data: [DONE]"])


def _message(turn: Turn) -> dict[str, Any]:
    message = {"role": "assistant", "content": turn.message["content"]}
    if turn.reasoning:
        message["reasoning"] = turn.reasoning  # only under vLLM's name, or an agent could come to rely on another
    if turn.calls:
        message["tool_calls"] = [_call(call) for call in turn.calls]
    return message


def _call(call: dict[str, Any]) -> dict[str, Any]:
    function = {"name": call["function"]["name"], "arguments": replies.encoded_arguments(call)}
    return {"id": call["id"], "type": "function", "function": function}


def _finish_reason(turn: Turn) -> str:
    if turn.is_cut_off:
        return "length"
    return "tool_calls" if turn.calls else "stop"
