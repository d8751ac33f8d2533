"""Gives the messages and tools of a row the form that the chat template takes, and finds what it leaves out."""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any, NamedTuple

from gvm_api.limits import parse_json
from gvm_tasks.prompts.cells import Message, Tool, as_written, tool_name

Render = Callable[[list[Message], Sequence[Tool]], str]
"""Applies the chat template to messages and tools. Raises ValueError if it rejects them."""

_PRUNED = ("system", "user", "assistant")
"""Roles that every template knows, so a template that leaves them out does so on purpose."""
_PROBE = "seventeen"
_QUESTION: Message = {"role": "user", "content": "x"}


class Omission(NamedTuple):
    """A part of a conversation that does not reach the model."""

    what: str
    fix: str
    may_be_meant: bool = False


class Dialect:
    """The message format that a chat template expects, detected by probing it."""

    def __init__(self, render: Render) -> None:
        self._render = render

    def message(self, message: Message) -> Message:
        """Adapt a row's message to this template. As in vLLM, encoded arguments become objects, and the role
        `developer` becomes `system`."""
        if len(message) > 2:
            message = {**as_written(message), "content": message["content"]}
        if message["role"] == "developer" and not self._knows_developer:
            message = {**message, "role": "system"}
        if isinstance(calls := message.get("tool_calls"), list):
            message = {**message, "tool_calls": list(map(self._adapt_call, calls))}
        return message

    def omissions(self, messages: list[Message], tools: Sequence[Tool]) -> Iterator[Omission]:
        """The parts that do not affect the rendered text. Found with markers, because templates may trim a message."""
        marked = [
            {**message, "content": f"{message['content']} {_PROBE}{at}x"} if message["content"].strip() else message
            for at, message in enumerate(messages)
        ]
        text = self._render(marked, tools)
        for at, message in enumerate(messages):
            role = message["role"]
            if message["content"].strip() and f"{_PROBE}{at}x" not in text:
                fix = "move its text into another message" if role in _PRUNED else "use a role that the template knows"
                yield Omission(f"message {at + 1}, with the role {role!r}", fix, may_be_meant=role in _PRUNED)
            for key in filter(message.get, ("tool_calls", "function_call")):
                without = {name: value for name, value in marked[at].items() if name != key}
                if self._try_render([*marked[:at], without, *marked[at + 1 :]], tools) == text:
                    yield Omission(f"the {key} of message {at + 1}, with the role {role!r}", "write them into its text")
        # Phi-4-mini's template takes them from the system message.
        are_in_message = any("tools" in message for message in messages) and all(tool_name(t) in text for t in tools)
        if tools and not are_in_message and self._try_render(marked, ()) == text:
            yield Omission("the column tools", "describe them in the question", may_be_meant=True)

    def _adapt_call(self, call: Any) -> Any:
        if not isinstance(call, dict):
            return call
        if isinstance(call.get("function"), dict):
            return {**call, "function": self._adapt_call(call["function"])}
        if isinstance(call.get("arguments"), str) and not self._takes_encoded_arguments:
            with suppress(ValueError):  # then it is what the caller wrote
                return {**call, "arguments": parse_json(call["arguments"] or "{}")}
        return call

    @cached_property
    def _knows_developer(self) -> bool:
        return _PROBE in self._try_render([{"role": "developer", "content": _PROBE}, _QUESTION], ())

    @cached_property
    def _takes_encoded_arguments(self) -> bool:
        arguments = json.dumps({"a": _PROBE})
        call = {"id": "123456789", "type": "function", "function": {"name": "f", "arguments": arguments}}
        result = {"role": "tool", "content": "x", "name": "f", "tool_call_id": call["id"]}
        return arguments in self._try_render(
            [_QUESTION, {"role": "assistant", "content": "", "tool_calls": [call]}, result], ()
        )

    def _try_render(self, messages: list[Message], tools: Sequence[Tool]) -> str:
        """The text, or "" if the template rejects the messages."""
        try:
            return self._render(messages, tools)
        except ValueError:
            return ""
