"""An agent's request for a turn. Each of its fields is used, refused, or listed in `ignored_fields`."""

from typing import Annotated, Any, Literal

from pydantic import AliasChoices, BaseModel, Field, Json, field_validator

from gvm_tasks.environments.chat_format import Message

MODEL = "policy"


class _Function(BaseModel):
    name: str
    arguments: Json[Any] | dict[str, Any] | Literal[""] = ""


class _Call(BaseModel):
    id: str = ""
    function: _Function

    def for_templates(self) -> dict[str, Any]:
        function = {"name": self.function.name, "arguments": self.function.arguments or {}}
        return {"type": "function", "function": function, "id": self.id}


class _Text(BaseModel):
    type: Literal["text"]
    text: str


class _Message(BaseModel, extra="allow"):
    role: Literal["system", "developer", "user", "assistant", "tool"]
    content: str | list[_Text] | None = None
    reasoning_content: str | None = Field(None, validation_alias=AliasChoices("reasoning_content", "reasoning"))
    tool_calls: list[_Call] | None = None
    tool_call_id: str = ""

    def for_templates(self, names: dict[str, str]) -> Message:
        """The message as chat templates take it. `names` has the tool's name for the ID of each call."""
        content = "\n".join(part.text for part in self.content) if isinstance(self.content, list) else self.content
        message: Message = {"role": "system" if self.role == "developer" else self.role, "content": content or ""}
        if self.reasoning_content:
            message["reasoning_content"] = self.reasoning_content
        if self.tool_calls:
            message["tool_calls"] = [call.for_templates() for call in self.tool_calls]
        if self.role == "tool":
            message |= {"name": names.get(self.tool_call_id, ""), "tool_call_id": self.tool_call_id}
        return message


class _Format(BaseModel):
    type: Literal["text"]


class ChatRequest(BaseModel, extra="allow"):
    """The fields of a request that count. The job sets the distribution, so `temperature`, `seed` etc. are ignored.

    Anything that would constrain sampling, such as `tool_choice: required` or a JSON schema, is refused.
    """

    messages: Annotated[list[_Message], Field(min_length=1)]
    tools: list[dict[str, Any]] | None = None
    tool_choice: Literal["auto", "none"] | None = None
    response_format: _Format | None = None
    n: Literal[1] | None = None
    max_tokens: Annotated[int, Field(ge=1)] | None = None
    max_completion_tokens: Annotated[int, Field(ge=1)] | None = None
    stop: list[str] = []
    include_stop_str_in_output: bool | None = None
    parallel_tool_calls: bool | None = None
    chat_template_kwargs: dict[str, Any] | None = None
    stream: bool | None = None
    stream_options: dict[str, Any] | None = None

    @field_validator("stop", mode="before")
    @classmethod
    def _as_list(cls, stop: Any) -> Any:
        return [text for text in (stop if isinstance(stop, list) else [stop]) if text]

    def ignored_fields(self) -> set[str]:
        """The names of the fields that have a value, but no effect."""
        extras = (self.model_extra or {}).items()
        names = {
            name for name, value in extras if value not in (None, "", [], {}) and (name, value) != ("model", MODEL)
        }
        for message in self.messages:
            extra = {name for name, value in (message.model_extra or {}).items() if value}
            names |= {f"messages.{name}" for name in extra - ({"name"} if message.role == "tool" else set())}
        return names | {f"stream_options.{name}" for name in self.stream_options or () if name != "include_usage"}

    def conversation(self) -> list[Message]:
        """The messages as chat templates take them."""
        names = {call.id: call.function.name for message in self.messages for call in message.tool_calls or ()}
        return [message.for_templates(names) for message in self.messages]
