"""The conversations of an episode as labelled texts, for people to read. Pure."""

import json
from collections.abc import Iterator, Mapping, Sequence
from itertools import takewhile
from typing import Any

type Part = tuple[str, str | None]
"""A label and its text. Without a text, the label is the heading of a conversation."""
type _Objects = Sequence[Mapping[str, Any]]

_REASONING_KEYS = ("reasoning_content", "thinking", "reasoning")
_MOST_REPEATED = 3
"""A conversation that begins with more of an earlier one's messages only refers to them."""


def sections(messages: _Objects, conversations: _Objects) -> list[list[Part]]:
    """The parts of each conversation as the model read it, and at the end the results that it did not read any more.

    `messages` are all that followed the prompt. If no conversations were recorded, they are the only section.

    Example:
        [[("conversation 1 of 2", None), ("tools", "add(a, b)"), ("user", "2+3="), ("assistant", "5")],
         [("conversation 2 of 2, not trained", None), ("user", "Is 5 right?"), ("assistant", "Yes.")]]
    """
    if not conversations:
        return [[*transcript(messages)]]
    shown = [list(_conversation(conversations, at)) for at in range(len(conversations))]
    unread = list(takewhile(lambda message: message.get("role") != "assistant", reversed(messages)))
    shown[-1] += [(f"{label}, not read", text) for label, text in transcript(unread[::-1])]
    return shown


def _conversation(conversations: _Objects, at: int) -> Iterator[Part]:
    conversation, messages = conversations[at], conversations[at]["messages"]
    if len(conversations) > 1 or not conversation["is_trained"]:
        remark = "" if conversation["is_trained"] else ", not trained"
        yield f"conversation {at + 1} of {len(conversations)}{remark}", None
    if conversation["tools"]:
        yield "tools", "\n".join(map(_tool, conversation["tools"]))
    shared = [_num_shared(messages[:-1], earlier["messages"]) for earlier in conversations[:at]]
    if (num_shared := max(shared, default=0)) > _MOST_REPEATED:
        yield "…", f"the first {num_shared} messages of conversation {shared.index(num_shared) + 1}"
        messages = messages[num_shared:]
    yield from transcript(messages)


def _num_shared(messages: _Objects, others: _Objects) -> int:
    """How many messages at the beginning are the same."""
    differences = (at for at, (one, other) in enumerate(zip(messages, others, strict=False)) if one != other)
    return next(differences, min(len(messages), len(others)))


def _tool(tool: Any) -> str:
    """A tool's name, arguments and description. An agent wrote the schema, so it can have any shape."""
    function = tool.get("function", tool) if isinstance(tool, Mapping) else tool
    if not isinstance(function, Mapping) or "name" not in function:
        return _text(tool)
    parameters = function.get("parameters")
    properties = parameters.get("properties") if isinstance(parameters, Mapping) else None
    arguments = ", ".join(properties) if isinstance(properties, Mapping) else ""
    description = _text(function.get("description"))
    return f"{function['name']}({arguments})" + (f": {description}" if description else "")


def transcript(messages: _Objects) -> list[tuple[str, str]]:
    """Label and text of each thought, answer, call and result, in their order.

    Example:
        [("assistant", "Let me see."), ("call", "add(a=2, b=3)"), ("tool add", "5"), ("assistant", "It is 5.")]
    """
    return [part for message in messages for part in _parts(message)]


def _parts(message: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    calls, text = message.get("tool_calls") or (), _text(message.get("content"))
    if thought := next(filter(None, map(message.get, _REASONING_KEYS)), None):
        yield "reasoning", _text(thought)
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
