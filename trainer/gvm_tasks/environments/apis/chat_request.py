"""The one request that all interfaces are translated into. It has the fields of OpenAI's Chat Completions.

Each field of a request is used, refused, or listed in `ignored_fields`.
"""

from typing import Annotated, Any, Literal

from pydantic import BaseModel, Field, field_validator

MAX_CHOICES = 16

_WITHOUT_EFFECT = ("store", "user", "metadata", "prompt_cache_key", "service_tier", "stream_options", "include")
"""Fields that would not change a turn anywhere, so there is no need to say that they are ignored."""


class _Definition(BaseModel):
    name: str
    description: str | None = None
    parameters: dict[str, Any] | None = None
    strict: bool | None = Field(None, exclude_if=lambda strict: strict is None)


class _Tool(BaseModel):
    """Templates print a tool as JSON, so these are vLLM's keys in vLLM's order."""

    type: Literal["function"] = "function"
    function: _Definition


class ChatRequest(BaseModel, extra="allow"):
    """The fields of a request that count. The job sets the distribution, so `temperature`, `seed` etc. are ignored."""

    model: str | None = None
    messages: Annotated[list[Any], Field(min_length=1)]
    """`history` reads them."""
    tools: list[_Tool] | None = None
    tool_choice: Literal["auto", "none", "required"] | dict[str, Any] | None = None
    parallel_tool_calls: bool | None = None
    response_format: dict[str, Any] | None = None
    n: Annotated[int, Field(ge=1, le=MAX_CHOICES)] | None = None
    max_tokens: Annotated[int, Field(ge=1)] | None = None
    max_completion_tokens: Annotated[int, Field(ge=1)] | None = None
    stop: list[str] = []
    include_stop_str_in_output: bool | None = None
    continue_final_message: bool | None = None
    add_generation_prompt: bool | None = None
    reasoning_effort: str | None = None
    chat_template_kwargs: dict[str, Any] | None = None
    stream: bool | None = None
    stream_options: dict[str, Any] | None = None

    @field_validator("stop", mode="before")
    @classmethod
    def _as_list(cls, stop: Any) -> Any:
        return [text for text in (stop if isinstance(stop, list) else [stop]) if text]

    def ignored_fields(self) -> set[str]:
        """The names of the fields that have a value, but no effect."""
        extras = self.model_extra or {}
        given = {name for name, value in extras.items() if value not in (None, "", [], {})}
        return given.difference(_WITHOUT_EFFECT)

    def tool_schemas(self) -> list[dict[str, Any]]:
        """The tools as a chat template takes them."""
        return [tool.model_dump() for tool in self.tools or ()]

    def effort_variables(self) -> dict[str, Any]:
        """The variables of the chat template that vLLM derives from `reasoning_effort`."""
        if self.reasoning_effort is None:
            return {}
        return {"reasoning_effort": self.reasoning_effort, "enable_thinking": self.reasoning_effort != "none"}
