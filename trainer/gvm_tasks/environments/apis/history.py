"""Reads the messages of Chat Completions, and gives them the form that chat templates take."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Literal

from pydantic import AliasChoices, BaseModel, Field, TypeAdapter
from pydantic_core import from_json

from gvm_tasks.environments.turns import Message


class _Function(BaseModel):
    name: str
    arguments: str | dict[str, Any] | None = None

    def parsed_arguments(self) -> dict[str, Any]:
        """As in vLLM, arguments that are not a JSON object count as none."""
        arguments: Any = self.arguments
        if isinstance(arguments, str):
            with suppress(ValueError):
                arguments = from_json(arguments)
        return arguments if isinstance(arguments, dict) else {}


class _Call(BaseModel):
    id: str = ""
    function: _Function

    def for_templates(self) -> dict[str, Any]:
        function = {"name": self.function.name, "arguments": self.function.parsed_arguments()}
        return {"type": "function", "function": function, "id": self.id}


class _Text(BaseModel):
    type: Literal["text"]
    text: str


class _Message(BaseModel):
    role: Literal["system", "developer", "user", "assistant", "tool"]
    content: str | list[_Text] | None = None
    name: str | None = None
    reasoning: str | None = Field(None, validation_alias=AliasChoices("reasoning", "reasoning_content"))
    tool_calls: list[_Call] | None = None
    tool_call_id: str = ""

    def for_templates(self) -> Message:
        text = "\n".join(part.text for part in self.content) if isinstance(self.content, list) else self.content
        message: Message = {"role": self.role, "content": text or ""}
        if self.reasoning and self.role == "assistant":
            message["reasoning_content"] = self.reasoning
        if self.tool_calls:
            message["tool_calls"] = [call.for_templates() for call in self.tool_calls]
        if self.name is not None:
            message["name"] = self.name
        if self.role == "tool":
            message["tool_call_id"] = self.tool_call_id
        return message


_NUMBERED = TypeAdapter(dict[str, dict[int, _Message]])
"""In this form, an error names the message by its position in the request."""


class History:
    """Reads the messages of one episode's requests. Most repeat the previous request's, which are not read again.

    Args:
        has_developer_role: whether the chat template knows it. If not, those messages and the system's become one, as
            they do in vLLM.
    """

    def __init__(self, *, has_developer_role: bool) -> None:
        self._has_developer_role = has_developer_role
        self._sent: Sequence[Any] = []
        self._messages: list[Message] = []

    def read(self, sent: Sequence[Any]) -> list[Message]:
        """The conversation. Raises a ValidationError if a message cannot be served."""
        known = self._messages if sent[: len(self._sent)] == self._sent else []
        unknown = dict(enumerate(sent[len(known) :], start=len(known)))
        validated = _NUMBERED.validate_python({"messages": unknown})["messages"]
        self._messages = known + [message.for_templates() for message in validated.values()]
        self._sent = sent
        return self._messages if self._has_developer_role else _without_developer(self._messages)


def _without_developer(messages: list[Message]) -> list[Message]:
    if all(message["role"] != "developer" for message in messages):
        return messages
    instructions = [message for message in messages if message["role"] in ("system", "developer")]
    others = [message for message in messages if message["role"] not in ("system", "developer")]
    text = "\n\n".join(message["content"] for message in instructions if message["content"])
    return [{"role": "system", "content": text}, *others]
