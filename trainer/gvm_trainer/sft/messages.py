"""Reads the messages of a cell in the forms that OpenAI, ShareGPT and their relatives have, and gives them one form.

A message has `role` and `content`, which are text. An assistant's may also have `REASONING` and `tool_calls`.
"""

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

from gvm_tasks.prompts.cells import Message, as_listed, as_written, decoded, is_empty
from gvm_tasks.rewards import thinking
from gvm_trainer.sft import parts
from gvm_trainer.sft.marks import SWITCHES, is_on
from gvm_trainer.sft.parts import REASONING, REASONING_KEYS, Content, Piece, is_parts, joined, read_calls
from gvm_trainer.sft.unusable import UnusableError

_CALL, _DETAILS = "function_call", "train_detail"
_ROLES = {
    **{role: role for role in ("system", "developer", "user", "assistant", "tool", "ipython", _CALL)},
    "human": "user",
    **dict.fromkeys(("gpt", "chatgpt", "model", "bot", "ai"), "assistant"),
    **dict.fromkeys(("observation", "function", "function_response", "tool_response"), "tool"),
    "tool_call": _CALL,
}
ROLES = frozenset(_ROLES.values())
_READ = ("from", "value", "role", "content", _CALL, "tool_calls", *REASONING_KEYS, *SWITCHES)
_LIKE_CONTENT = ("text", "parts", "message", "body")


class Turn(NamedTuple):
    """A message, and whether it has a loss."""

    message: Message
    is_learned: bool
    pieces: Mapping[str, Sequence[Piece]] = MappingProxyType({})
    """The texts of a learned message that are only learned in part, by their key in the message."""
    schemas: Sequence[Any] = ()
    """See `Content.schemas`."""
    unknown_switches: Sequence[str] = ()
    """Keys of the message and its parts that have no effect, but may be meant to say what is learned."""


def listed_messages(cell: Any) -> list[Any] | None:
    """The items of a cell that contains messages or one message, also as JSON. None if it contains anything else."""
    if isinstance(cell, str) and cell.startswith("{"):
        cell = decoded(cell)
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
            turns[-1] = before._replace(unknown_switches=[*before.unknown_switches, *turn.unknown_switches])
        else:
            turns.append(turn)
    return turns


def _turn(item: Any, written: Any) -> Turn:
    """`written` is the item with JSON's types. In `item`, a number still has the digits that the file has."""
    role, content = _role_and_content(item, written)
    message = _message(role, content, written)
    is_blank = not (message["content"].strip() or content.reasoning or content.calls)
    if is_blank and (unknown := [key for key in _LIKE_CONTENT if key in message and not is_empty(message[key])]):
        raise UnusableError(
            f"because a message has no content, but the unknown key {unknown[0]!r}", "rename that key to content"
        )
    if role != "assistant" or not is_on(written):
        return Turn(message, is_learned=False, schemas=content.schemas)
    if not is_empty(written.get(_DETAILS)):
        content.text = parts.with_details(message["content"], as_listed(written[_DETAILS]))
    texts = {"content": content.text, REASONING: content.reasoning}
    marks = {piece.is_learned for pieces in texts.values() for piece in pieces if piece.text.strip()}
    marks |= {at >= content.num_unlearned_calls for at in range(len(content.calls))}
    if marks == {False}:
        return Turn(message, is_learned=False)
    if content.num_unlearned_calls:
        raise UnusableError(
            "because a tool call is marked as not to be learned, but other parts of its message are not",
            "remove that mark, or give the whole message weight: 0",
        )
    in_part = {key: pieces for key, pieces in texts.items() if not all(piece.is_learned for piece in pieces)}
    return Turn(message, is_learned=True, pieces=in_part, unknown_switches=_unknown_switches(written))


def _unknown_switches(written: Message) -> list[str]:
    """The keys with the value of a switch, true or false, 1 or 0, that mean nothing here."""

    def unknown(items: Any, known: Sequence[str]) -> list[str]:
        objects = [item for item in items if isinstance(item, dict)] if isinstance(items, list) else []
        return [key for item in objects for key in item if item[key] in (0, 1) and key not in (*known, "id", "index")]

    texts = [[written], *map(written.get, ("content", "value", *REASONING_KEYS))]
    in_texts = [key for items in texts for key in unknown(items, (*_READ, "text"))]
    return [*in_texts, *unknown(written.get("tool_calls"), ())]


def _role_and_content(item: Any, written: Any) -> tuple[str, Content]:
    if not (role := role_of(item)):
        raise UnusableError("because an item of the conversation is no message", "give it a role and a content")
    value = item.get("value") if item.get("content") is None else item["content"]
    reasoning = next((parts.read_text(item[key]) for key in REASONING_KEYS if not is_empty(item.get(key))), [])
    calls = [*read_calls(written.get("tool_calls")), *read_calls(written.get(_CALL))]
    if role == _CALL:
        before_calls, value = _split_reasoning(value)
        role, content = "assistant", Content(reasoning=[Piece(before_calls)], calls=read_calls(as_written(value)))
    elif isinstance(value, list) and (role != "tool" or is_parts(value)):
        content = parts.read_parts(value)
    else:
        content = Content(parts.read_text(value))
    content.reasoning = reasoning if joined(reasoning) else content.reasoning
    content.calls = [*calls, *content.calls]
    return role, content


def _message(role: str, content: Content, written: Message) -> Message:
    message = {key: value for key, value in written.items() if key not in (*_READ, _DETAILS) and value is not None}
    message |= {"role": role, "content": joined(content.text)}
    if reasoning := joined(content.reasoning):
        message[REASONING] = reasoning
    if content.calls:
        message["tool_calls"] = content.calls
    return message


def _split_reasoning(content: Any) -> tuple[str, Any]:
    """The reasoning between tags with which a message from function_call may begin, and its calls."""
    for tag, closing in thinking.TAGS.items():
        if isinstance(content, str) and content.lstrip().startswith(tag) and closing in content:
            reasoning, _, calls = content.lstrip().removeprefix(tag).partition(closing)
            return reasoning.strip(), calls.strip()
    return "", content
