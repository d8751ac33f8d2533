"""The messages of an episode as labelled texts, for people to read. Pure."""

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any


def transcript(messages: Sequence[Mapping[str, Any]]) -> list[tuple[str, str]]:
    """Label and text of each thought, answer, call and result, in their order.

    Example:
        [("assistant", "Let me see."), ("call", "add(a=2, b=3)"), ("tool add", "5"), ("assistant", "It is 5.")]
    """
    return [part for message in messages for part in _parts(message)]


def _parts(message: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    calls, text = message.get("tool_calls") or (), _text(message.get("content"))
    if thought := _text(message.get("reasoning_content")):
        yield "reasoning", thought
    if text or not calls:
        yield " ".join(str(message[key]) for key in ("role", "name") if message.get(key)), text
    for call in calls if isinstance(calls, list | tuple) else [calls]:
        yield "call", _call(call)


def _text(content: Any) -> str:
    if isinstance(content, list):
        return "".join(_text(part.get("text", part) if isinstance(part, Mapping) else part) for part in content)
    return content if isinstance(content, str) else "" if content is None else _json(content)


def _call(call: Any) -> str:
    """A tool call as text. The policy wrote the call, so it can have any shape."""
    function = call.get("function", call) if isinstance(call, Mapping) else call
    if not isinstance(function, Mapping) or "name" not in function:
        return _text(call)
    arguments = function.get("arguments")
    if isinstance(arguments, Mapping):
        arguments = ", ".join(f"{name}={_json(value)}" for name, value in arguments.items())
    return f"{function['name']}({_text(arguments)})"


def _json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, default=str)
