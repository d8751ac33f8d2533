"""Decides whether a chat request restricts its turn, and describes the restriction for the rollout servers.

The grammar is the one that `vllm serve` would use. The learner's image has neither vLLM nor xgrammar, so the server
builds it, see `gvm_vllm.samples_grammar`. Only a format of calls that vLLM does not know is described here, by
`call_grammar`.
"""

import json
from collections.abc import Mapping
from typing import Any

from gvm_tasks.datatypes.constraint import Constraint, ConstraintError
from gvm_tasks.environments.call_grammar import CallFormat as CallFormat
from gvm_tasks.environments.call_grammar import calls_format
from gvm_tasks.environments.tool_calls import Tools, parameters_by_name

MAX_CHARACTERS = 1_000_000
"""The largest size of a request's tools and response format together, as JSON."""

_ALWAYS_CONSTRAINED = ("glm45",)
"""The parsers for which vLLM constrains calls even if the request does not ask for that."""


def constraint_for(
    tools: Tools,
    tool_choice: str | Mapping[str, Any] | None,
    response_format: Mapping[str, Any] | None,
    *,
    parallel_tool_calls: bool | None = None,
    calls: str | CallFormat | None,
    reasoning_end: str | None = None,
) -> Constraint | None:
    """The constraint of a request with these fields of OpenAI's Chat Completions. None if it samples freely.

    As in vLLM, a forced call overrides the response format. With `tool_choice: auto`, calls are only constrained if a
    tool is `strict`, or parallel calls are off.

    Args:
        calls: vLLM's name for the parser of the model's calls or, if it has none, how the model writes and reads them.
            None if the model cannot call tools.
        reasoning_end: the tag that closes the model's reasoning. None if it does not reason in this turn.

    Raises:
        ConstraintError: the request is invalid, or this model cannot follow it. Schemas are judged by the server, so
            `Generate` can raise it too.
    """
    output = _output_format(response_format)
    forced = _forced_tools(tools, tool_choice)
    if forced and calls is None:
        raise ConstraintError(
            f"tool_choice is {tool_choice!r}, but it is not known how this model writes calls; "
            "set spec.model.responseTemplate"
        )
    if forced and isinstance(calls, CallFormat):
        is_single = tool_choice != "required" or parallel_tool_calls is False
        own_format = calls_format(forced, calls, is_single=is_single)
        return Constraint(request="{}", calls=_as_json(own_format), reasoning_end=reasoning_end)

    parser = calls if isinstance(calls, str) and tools and tool_choice != "none" else None
    is_strict = any(_is_strict(tool) for tool in tools)
    if parser and (forced or is_strict or parallel_tool_calls is False or parser in _ALWAYS_CONSTRAINED):
        request = {
            "tools": list(tools),
            "tool_choice": tool_choice or "auto",
            "parallel_tool_calls": parallel_tool_calls is not False,
            "response_format": None if forced else output,
        }
        return Constraint(request=_as_json(request), tool_parser=parser, reasoning_end=reasoning_end)
    if output is not None:
        return Constraint(request=_as_json({"response_format": output}), reasoning_end=reasoning_end)
    return None


def _output_format(response_format: Mapping[str, Any] | None) -> dict[str, Any] | None:
    """The response format without the fields that do not restrict anything. None for plain text."""
    match response_format:
        case None | {"type": "text"}:
            return None
        case {"type": "json_object"}:
            return {"type": "json_object"}
        case {"type": "json_schema", "json_schema": {"schema": dict(schema)}}:
            return {"type": "json_schema", "json_schema": {"name": "response", "schema": schema}}
        case {"type": "json_schema"}:
            raise ConstraintError("response_format.json_schema.schema is not an object; give a JSON schema there")
    raise ConstraintError(f"response_format is {str(response_format)[:100]}; use text, json_object or json_schema")


def _forced_tools(tools: Tools, tool_choice: str | Mapping[str, Any] | None) -> Tools:
    """The tools of which one must be called. Empty if the model may also reply."""
    names = list(parameters_by_name(tools))
    match tool_choice:
        case None | "auto" | "none":
            return []
        case "required" if names:
            return tools
        case "required":
            raise ConstraintError("tool_choice is 'required', but the request has no tools; give at least one")
        case {"type": "function", "function": {"name": str(name)}} if name in names:
            return [tool for tool in tools if name in parameters_by_name([tool])]
        case {"type": "function", "function": {"name": name}}:
            raise ConstraintError(f"tool_choice names the function {name!r}; choose one of the tools {names}")
    raise ConstraintError(f"tool_choice is {str(tool_choice)[:100]}; use auto, none, required or a named function")


def _is_strict(tool: Mapping[str, Any]) -> bool:
    function = tool.get("function")
    return isinstance(function, dict) and function.get("strict") is True


def _as_json(value: Any) -> str:
    text = json.dumps(value)  # not sorted, because a grammar keeps the order of a schema's properties
    if len(text) > MAX_CHARACTERS:
        raise ConstraintError(
            f"tools and response_format have {len(text):,} characters; shorten them to {MAX_CHARACTERS:,}"
        )
    return text
