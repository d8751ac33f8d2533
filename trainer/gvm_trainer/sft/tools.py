"""Reads the schemas of tools in the forms that files have, and the arguments of calls.

A table gives every object the keys of all other objects in its column, with null as the value. That padding survives in
files that are written from the table, such as those of `Dataset.to_json`, and is removed here.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from gvm_tasks.prompts.cells import Message, Tool, as_listed, as_written, decoded

SCHEMA_KEYS = ("tools", "functions", "available_tools")
"""The columns, and the entries of a message, that contain schemas."""

_ANTHROPIC_PARAMETERS = "input_schema"
_MAY_BE_NULL = ("default", "const")
_START_OF_SCHEMA = re.compile(r'\{\s*"(?:type|name|function|description)"')


def read_schemas(cell: Any, *, wraps: bool = True) -> list[Tool]:
    """The schemas in a cell: one or a list, as objects or as JSON text. Anything else in it is passed over.

    With `wraps`, a bare function gets OpenAI's wrapper, which chat templates expect.
    """
    value = decoded(as_written(as_listed(cell.strip() if isinstance(cell, str) else cell)))
    if isinstance(value, list):
        tools = [tool for item in value for tool in read_schemas(item, wraps=wraps)]
        return as_written(tools, is_padded=True) if _has_padding(value) else tools
    if not _is_schema(value):
        return []
    tool: Tool = as_written(value, is_padded=_has_padding(value))
    if "function" in tool or not (wraps or _ANTHROPIC_PARAMETERS in tool):
        return [tool]
    function = {"parameters" if key == _ANTHROPIC_PARAMETERS else key: tool[key] for key in tool if key != "type"}
    return [{"type": "function", "function": function}]


def are_described(tools: Sequence[Tool], text: str) -> bool:
    """Whether a prompt's text describes these tools. "You are a weather assistant" does not describe `weather`."""
    for function in map(_function, tools):
        details = list(_properties(function)) or [str(function.get("description") or "")]
        if not all(word in text for word in (function["name"], *details)):
            return False
    return True


def has_padded_messages(listed: Sequence[Any]) -> bool:
    """Whether a message that is not the assistant's has a null for calls, which only a table would give it."""
    return any(
        item.get("role") == "user" and item.get(key, "") is None
        for item in listed
        if isinstance(item, dict)
        for key in ("tool_calls", "function_call")
    )


class Toolbox:
    """The tools of one row. `text` is what the model reads before its first turn, which may describe further ones."""

    def __init__(self, tools: Iterable[Tool], text: str, *, is_padded: bool) -> None:
        self._is_padded = is_padded
        self._functions = {function["name"]: function for function in map(_function, [*_schemas_in(text), *tools])}

    def cleaned(self, message: Message) -> Message:
        """The message with calls whose arguments are encoded at most once, and have no padding."""
        if "tool_calls" not in message:
            return message
        calls = [call | {"function": self._cleaned(call["function"])} for call in message["tool_calls"]]
        return message | {"tool_calls": calls}

    def _cleaned(self, function: Mapping[str, Any]) -> dict[str, Any]:
        written = function["arguments"]
        arguments = decoded(decoded(written))
        if not isinstance(arguments, dict):
            return dict(function)
        schema = _parameters(self._functions.get(function["name"], {}))
        is_object = isinstance(written, dict)  # a table cannot pad what is inside a text
        has_unknown_nulls = _without_nulls(arguments, schema, is_padded=False) != arguments
        kept = _without_nulls(arguments, schema, is_padded=is_object and (self._is_padded or has_unknown_nulls))
        if is_object:
            return {**function, "arguments": kept}
        return {**function, "arguments": written if kept == decoded(written) else json.dumps(kept, ensure_ascii=False)}


def _function(tool: Any) -> Mapping[str, Any]:
    function = (tool.get("function") or tool) if isinstance(tool, dict) else None
    return function if isinstance(function, dict) else {}


def _is_schema(value: Any) -> bool:
    """A column `functions` may also describe a program, with entries such as {"name": "f", "body": "…"}."""
    function = _function(value)
    has_schema_keys = function.keys() & {"parameters", _ANTHROPIC_PARAMETERS} or function is not value
    is_bare = function.keys() <= {"name", "description", "type"}
    return isinstance(function.get("name"), str) and bool(has_schema_keys or is_bare)


def _parameters(function: Mapping[str, Any]) -> Mapping[str, Any]:
    """The JSON schema of a function's arguments. xLAM lists them without the object around them."""
    parameters = decoded(function.get("parameters"))
    if not isinstance(parameters, dict):
        return {}
    is_bare = all(isinstance(item, dict) for item in parameters.values()) and "properties" not in parameters
    return {"properties": parameters} if is_bare else parameters


def _properties(function: Mapping[str, Any]) -> Mapping[str, Any]:
    properties = _parameters(function).get("properties")
    return properties if isinstance(properties, dict) else {}


def _has_padding(schema: Any) -> bool:
    """Whether a schema has a null where none means anything, as in "properties": {"city": null}."""
    if isinstance(schema, dict):
        return any(item is None or _has_padding(item) for key, item in schema.items() if key not in _MAY_BE_NULL)
    return isinstance(schema, list) and any(map(_has_padding, schema))


def _schemas_in(text: str) -> Iterator[Tool]:
    """The schemas that a text contains as JSON, as the system messages of Hermes and Glaive do."""
    decoder, end = json.JSONDecoder(), 0
    for start in _START_OF_SCHEMA.finditer(text):
        if start.start() >= end:
            with suppress(ValueError, RecursionError):
                value, end = decoder.raw_decode(text, start.start())
                yield from read_schemas(value) if "parameters" in _function(value) else ()


def _allows_null(schema: Any) -> bool:
    if not isinstance(schema, dict):
        return False
    choices = [choice for key in ("anyOf", "oneOf") if isinstance(schema.get(key), list) for choice in schema[key]]
    return "null" in str(schema.get("type")) or schema.get("nullable") is True or any(map(_allows_null, choices))


def _without_nulls(value: Any, schema: Any, *, is_padded: bool) -> Any:
    """Drops the nulls for keys that the schema lacks. If the row `is_padded`, it drops all that it does not allow."""
    schema = schema if isinstance(schema, dict) else {}
    if isinstance(value, list):
        return [_without_nulls(item, schema.get("items"), is_padded=is_padded) for item in value]
    if not isinstance(value, dict):
        # A table also gives one type to a key, so 3 becomes 3.0 if another row has 2.5.
        is_widened = is_padded and schema.get("type") == "integer" and isinstance(value, float) and value.is_integer()
        return int(value) if is_widened else value
    properties = schema["properties"] if isinstance(schema.get("properties"), dict) else None
    kept = {}
    for key, item in value.items():
        declared = (properties or {}).get(key)
        is_unknown = properties is not None and declared is None
        if item is not None or _allows_null(declared) or not (is_unknown or is_padded):
            kept[key] = _without_nulls(item, declared, is_padded=is_padded)
    return kept
