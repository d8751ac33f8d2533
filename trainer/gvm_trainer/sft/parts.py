"""Reads the content of a message, which is text or a list of parts: text, reasoning, tool calls and their schemas."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from gvm_tasks.prompts.cells import TEXT_PARTS, Message, as_text, as_written, decoded, is_empty, part_separator
from gvm_trainer.sft.marks import SWITCHES, is_on
from gvm_trainer.sft.unusable import UnusableError

REASONING = "reasoning_content"
REASONING_KEYS = (REASONING, "reasoning", "thinking", "thought")
"""The names that files and chat templates have for a message's reasoning."""
_CALL_PARTS = ("tool_use", "tool_call", "function_call")
_ABOUT_A_PART = ("type", "id", "signature", "cache_control", "annotations", *SWITCHES)


class Piece(NamedTuple):
    """A stretch of text, and whether the file wants it learned."""

    text: str
    is_learned: bool = True


@dataclass
class Content:
    """What a list of parts contains."""

    text: list[Piece] = field(default_factory=list)
    reasoning: list[Piece] = field(default_factory=list)
    calls: list[Message] = field(default_factory=list)
    num_unlearned_calls: int = 0
    schemas: list[Any] = field(default_factory=list)
    """The values of LLaMA-Factory's parts of type tools."""


def joined(pieces: Sequence[Piece]) -> str:
    """The whole text."""
    return "".join(piece.text for piece in pieces)


def is_parts(value: Any) -> bool:
    """Whether it is a list of parts, and not data such as a tool's result."""
    return isinstance(value, list) and all(map(_part_type, value))


def read_text(value: Any) -> list[Piece]:
    """A value that is text, or a list of parts of text."""
    if is_empty(value):
        return [Piece(value)] if isinstance(value, str) else []
    return read_parts(value).text if is_parts(value) else [Piece(as_text(value))]


def read_parts(parts: list[Any]) -> Content:
    """Sorts the parts of a message.

    Raises:
        UnusableError: a part cannot be read.
    """
    content, separator = Content(), Piece(part_separator(parts, SWITCHES))
    for item in parts:
        part = item if isinstance(item, dict) else {"text": item}
        kind, is_learned = _part_type(part) or ("text" if "value" in part else ""), is_on(part)
        if kind in (*TEXT_PARTS, *REASONING_KEYS):
            pieces = content.text if kind in TEXT_PARTS else content.reasoning
            pieces += [separator] if pieces else []
            pieces += [Piece(text, is_learned and is_wanted) for text, is_wanted in read_text(_text_in(part, kind))]
        elif kind in _CALL_PARTS:
            calls = read_calls(as_written(part.get("value") or part.get(kind) or part))
            content.calls += calls
            content.num_unlearned_calls += 0 if is_learned else len(calls)
        elif kind == "tools":
            content.schemas.append(_text_in(part, kind))
        else:
            fix = "only text, thinking and tool calls can be learned from"
            raise UnusableError(f"because a message has a part of type {kind or 'none'!r}", fix)
    return content


def read_calls(value: Any) -> list[Message]:
    """Calls in OpenAI's form, given one call or a list of them, which may be JSON text."""
    value = decoded(value)
    if is_empty(value):
        return []
    if isinstance(value, list):
        return [call for item in value for call in read_calls(item)]
    function = (value.get("function") or value) if isinstance(value, dict) else None
    if not isinstance(function, dict) or not isinstance(function.get("name"), str):
        raise UnusableError("because a tool call cannot be read", 'write it like {"name": "f", "arguments": {}}')
    arguments: Any = next((function[key] for key in ("arguments", "parameters", "input") if function.get(key)), {})
    call = {"type": "function", "function": {"name": function["name"], "arguments": arguments}}
    return [{"id": value["id"], **call} if value.get("id") else call]


def with_details(text: str, details: Any) -> list[Piece]:
    """A text with Axolotl's `train_detail`: ranges of characters, including their ends. The rest is not learned."""
    is_learned = [False] * len(text)
    for detail in details if isinstance(details, list) else [details]:
        match detail:
            case {"begin_offset": int(begin), "end_offset": int(end)} if 0 <= begin <= end:
                is_learned[begin : end + 1] = [is_on(detail)] * len(text[begin : end + 1])
            case _:
                fix = 'write it like [{"begin_offset": 0, "end_offset": 8, "train": false}]'
                raise UnusableError("because the train_detail of a message cannot be read", fix)
    starts = [at for at in range(len(text)) if at == 0 or is_learned[at] != is_learned[at - 1]]
    return [Piece(text[at:end], is_learned[at]) for at, end in zip(starts, [*starts[1:], None], strict=False)]


def _part_type(part: Any) -> str:
    if isinstance(part, dict):
        return str(part.get("type") or ("text" if "text" in part else ""))
    return "text" if isinstance(part, str) else ""


def _text_in(part: Mapping[str, Any], kind: str) -> Any:
    """The part's text, under any of its usual keys. It is only empty if no other key could have it."""
    keys = (kind, "text", "value", "content")
    if filled := [key for key in keys if not is_empty(part.get(key))]:
        return part[filled[0]]
    if unknown := next((key for key in part if key not in _ABOUT_A_PART and not is_empty(part[key])), ""):
        raise UnusableError(
            f"because a part of a message has no text, but the unknown key {unknown!r}", "rename that key to text"
        )
    return next((part[key] for key in keys if isinstance(part.get(key), str)), "")
