"""Reads the messages of a cell in the forms that OpenAI, ShareGPT and their relatives have, and gives them one form.

A message has `role` and `content`, which are text. An assistant's may also have `REASONING` and `tool_calls`.
"""

from contextlib import suppress
from typing import Any, NamedTuple

from gvm_api.limits import parse_json
from gvm_trainer.prompts.cells import Message, as_listed, as_text, as_written, is_empty
from gvm_trainer.rewards import thinking

REASONING = "reasoning_content"
REASONING_KEYS = (REASONING, "reasoning", "thinking", "thought")
"""The names that files and chat templates have for a message's reasoning."""

_CALL = "function_call"
_ROLES = {
    **{role: role for role in ("system", "developer", "user", "assistant", "tool", "ipython", _CALL)},
    "human": "user",
    **dict.fromkeys(("gpt", "chatgpt", "model", "bot", "ai"), "assistant"),
    **dict.fromkeys(("observation", "function", "function_response", "tool_response"), "tool"),
    "tool_call": _CALL,
}
ROLES = frozenset(_ROLES.values())
_SWITCHES = {**dict.fromkeys(("weight", "loss", "loss_mask", "loss_scale", "train", "training"), True), "masked": False}
"""The entries that say whether a message is learned, each with the value for yes."""
_READ = ("from", "value", "role", "content", _CALL, "tool_calls", *REASONING_KEYS, *_SWITCHES)


class UnusableError(Exception):
    """An example has to be left out. `fault` continues "3 examples left out", and is the same for all such rows."""

    def __init__(self, fault: str, fix: str = "") -> None:
        super().__init__(fault, fix)
        self.fault, self.fix = fault, fix


class Turn(NamedTuple):
    """A message, and whether it has a loss."""

    message: Message
    is_learned: bool


def assistant_turn(text: str) -> Turn:
    """A response that is only text."""
    return Turn({"role": "assistant", "content": text}, is_learned=True)


def listed_messages(cell: Any) -> list[Any] | None:
    """The items of a cell that contains messages or one message, also as JSON. None if it contains anything else."""
    if isinstance(cell, str) and cell.startswith("{"):
        with suppress(ValueError):
            cell = parse_json(cell)
    listed = [cell] if isinstance(cell, dict) else as_listed(cell)
    return listed if isinstance(listed, list) and any(role_of(item) in ROLES for item in listed) else None


def role_of(item: Any) -> str:
    """The role in OpenAI's terms, or as it is written if it is unknown. "" if the item is no message."""
    if not isinstance(item, dict) or not item.keys() & {"content", "value", "tool_calls", _CALL}:
        return ""
    role = item.get("role") or item.get("from")
    return _ROLES.get(role.strip().casefold(), role) if isinstance(role, str) else ""


def as_turns(listed: list[Any]) -> list[Turn]:
    """The turns of `listed_messages`. Those of the assistant are learned, unless they say otherwise.

    Raises:
        UnusableError: a message cannot be read.
    """
    turns: list[Turn] = []
    for item, written in zip(listed, as_written(listed), strict=True):
        turn = _turn(item, written)
        before = turns[-1] if turns else None
        is_only_call = "tool_calls" in turn.message and not turn.message["content"] and REASONING not in turn.message
        if before and is_only_call and before.message["role"] == "assistant" and before.is_learned == turn.is_learned:
            # ShareGPT has a message for each call, which the model writes in one turn.
            before.message["tool_calls"] = [*before.message.get("tool_calls", ()), *turn.message["tool_calls"]]
        else:
            turns.append(turn)
    return turns


def _turn(item: Any, written: Any) -> Turn:
    """`written` is the item with JSON's types. In `item`, a number still has the digits that the file has."""
    if not (role := role_of(item)):
        raise UnusableError("because an item of the conversation is no message", "give it a role and a content")
    content = item.get("value") if item.get("content") is None else item["content"]
    reasoning = next((_text(item[key]) for key in REASONING_KEYS if not is_empty(item.get(key))), "")
    calls = [*_calls(written.get("tool_calls")), *_calls(written.get(_CALL))]
    if role == _CALL:
        before_calls, content = _split_reasoning(content)
        reasoning = reasoning or before_calls
        role, calls, content = "assistant", [*calls, *_calls(as_written(content))], ""
    elif isinstance(content, list) and (role != "tool" or all(map(_part_type, content))):
        content, in_parts, calls_in_parts = _parts(content)
        reasoning, calls = reasoning or in_parts, [*calls, *calls_in_parts]
    message = {key: value for key, value in written.items() if key not in _READ and value is not None}
    message |= {"role": role, "content": _text(content)}
    if reasoning:
        message[REASONING] = reasoning
    if calls:
        message["tool_calls"] = calls
    return Turn(message, role == "assistant" and all(_is_on(key, written.get(key)) for key in _SWITCHES))


def _split_reasoning(content: Any) -> tuple[str, Any]:
    """The reasoning between tags with which a message from function_call may begin, and its calls."""
    for tag, closing in thinking.TAGS.items():
        if isinstance(content, str) and content.lstrip().startswith(tag) and closing in content:
            reasoning, _, calls = content.lstrip().removeprefix(tag).partition(closing)
            return reasoning.strip(), calls.strip()
    return "", content


def _text(value: Any) -> str:
    if is_empty(value):
        return value if isinstance(value, str) else ""
    if isinstance(value, list) and all(map(_part_type, value)):
        return _parts(value)[0]
    return as_text(value)


def _part_type(part: Any) -> str:
    if isinstance(part, dict):
        return str(part.get("type") or ("text" if "text" in part else ""))
    return "text" if isinstance(part, str) else ""


def _parts(parts: list[Any]) -> tuple[str, str, list[Message]]:
    """The text, the reasoning and the tool calls in a list of parts. Texts are joined as vLLM joins them."""
    texts, reasoning, calls = [], [], []
    for part in parts:
        kind = _part_type(part)
        if kind in ("text", "input_text", "output_text"):
            texts.append(_text(part if isinstance(part, str) else part.get("text")))
        elif kind in REASONING_KEYS:
            reasoning.append(_text(part.get(kind) or part.get("text") or part.get("content")))
        elif kind in ("tool_use", "tool_call", _CALL):
            calls += _calls(as_written(part))
        else:
            raise UnusableError(
                f"because a message has a part of type {kind or 'none'!r}",
                "only text, thinking and tool calls can be learned from",
            )
    return "\n".join(texts), "\n".join(reasoning), calls


def _calls(value: Any) -> list[Message]:
    """Calls in OpenAI's form, given one call or a list of them, which may be JSON text."""
    if isinstance(value, str):
        with suppress(ValueError):
            value = parse_json(value)
    if is_empty(value):
        return []
    if isinstance(value, list):
        return [call for item in value for call in _calls(item)]
    function = (value.get("function") or value) if isinstance(value, dict) else None
    if not isinstance(function, dict) or not isinstance(function.get("name"), str):
        raise UnusableError("because a tool call cannot be read", 'write it like {"name": "f", "arguments": {}}')
    arguments: Any = next((function[key] for key in ("arguments", "parameters", "input") if function.get(key)), {})
    call = {"type": "function", "function": {"name": function["name"], "arguments": arguments}}
    return [{"id": value["id"], **call} if value.get("id") else call]


def _is_on(key: str, value: Any) -> bool:
    if is_empty(value):
        return True
    word = as_text(value).strip().casefold()
    if word not in ("0", "false", "1", "true"):
        raise UnusableError(
            f"because the {key} of a message is neither 0 nor 1", "a turn is learned fully or not at all"
        )
    return (word in ("1", "true")) == _SWITCHES[key]
