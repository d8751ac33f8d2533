"""Reads tool calls as vLLM's parsers do when the model is served, for the families of Qwen, GLM and Llama 3.

TRL's response templates for them strip white space from arguments, convert other types, and miss Llama's usual form.
Unlike vLLM, `with_declared_types` also converts the quoted arguments of calls in JSON.
"""

import json
import math
import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from trl import chat_template_utils as trl_templates

Tools = Sequence[dict[str, Any]]
"""JSON schemas of functions."""
Call = dict[str, Any]
"""A tool call, with the keys `name` and `arguments`."""

_HERMES_CALL = re.compile(r"<tool_call>(.*?)(?:</tool_call>|\Z)", re.DOTALL)
_XML_CALL = re.compile(r"<function=([^>]*)>(.*?)(?:</function>|\Z)", re.DOTALL)
_XML_ARGUMENT = re.compile(
    r"<\s*parameter\s*=\s*([^>]*)>(.*?)(?:<\s*/\s*parameter\s*>|(?=<\s*parameter\s*=))", re.DOTALL
)
_GLM_ARGUMENT = re.compile(r"<arg_key>(.*?)</arg_key>\s*<arg_value>(.*?)</arg_value>", re.DOTALL)
_MARKERS = r"<\W?tool.calls?\b|<\W?tool.calls?.(?:begin|start)|<function=|<\|python_tag\|>|\[TOOL_CALLS]|to=functions\."
_QUOTED_VALUE = re.compile(r'"([^"\\]+)"\s*:\s*(?=")')
_NULLS = ("null", "None")
_JSON_TYPES = {type(None): "null", bool: "boolean", int: "integer", float: "number", list: "array", dict: "object"}


class Family(NamedTuple):
    """How a family of models writes calls."""

    start: re.Pattern[str]
    """Where its calls begin. That also ends the reasoning."""
    read: Callable[[str, Tools], list[Call]]
    """Takes the rest of the turn. If a call is malformed, raises ValueError, LookupError or TypeError."""


def family_of(response_template: Mapping[str, Any]) -> Family | None:
    """The family whose TRL template describes calls in the same way as this one. None if there is none."""
    families = [
        (trl_templates.qwen3_template, r"\n?<tool_call>", _parse_hermes),
        (trl_templates.qwen3_5_template, "<tool_call>|<function=", _parse_qwen3_xml),
        (trl_templates.glm4moe_template, "<tool_call>", _parse_glm),
        (trl_templates.llama3_template, r"(?:<\|python_tag\|>\s*)?\{", _parse_llama3_json),
    ]
    for template, start, read in families:
        if template["fields"]["tool_calls"] == response_template["fields"].get("tool_calls"):
            return Family(re.compile(start), read)
    return None


def looks_like_call(text: str, tools: Tools) -> bool:
    """Whether a text has the marker of a call in any common format, or JSON that names one of the tools."""
    names = "|".join(map(re.escape, parameters_by_name(tools))) or "(?!)"
    return re.search(rf"""{_MARKERS}|["']name["']\s*:\s*["'](?:{names})["']""", text) is not None


def fits_a_tool(call: Call, tools: Tools) -> bool:
    """Whether the tool exists, and gets its required arguments and no others than it describes."""
    schema, arguments = parameters_by_name(tools).get(call["name"]), call["arguments"]
    if schema is None or not isinstance(arguments, dict):
        return False
    allowed = arguments if schema.get("additionalProperties") else _object(schema.get("properties", arguments))
    return all(name in arguments for name in _list(schema.get("required"))) and set(arguments) <= set(allowed)


def parameters_by_name(tools: Tools) -> dict[str, dict[str, Any]]:
    """The JSON schema of each tool's arguments."""
    functions = [_object(tool.get("function", tool)) for tool in tools]
    return {str(function["name"]): _object(function.get("parameters")) for function in functions if "name" in function}


def with_declared_types(call: Call, tools: Tools) -> Call:
    """The call with 3 for "3" where the tool declares an integer, and likewise for the other types of JSON."""
    if not isinstance(call["arguments"], dict):
        return call
    schemas = _argument_schemas(call["name"], tools)
    typed = {key: _to_declared_type(argument, schemas.get(key)) for key, argument in call["arguments"].items()}
    return call | {"arguments": typed}


def converted_arguments(calls: Sequence[Call], text: str) -> list[str]:
    """The name of each argument that the turn's text has in quotes, and that its tool gets as another type."""
    not_texts = Counter(
        k for call in calls for k, value in _object(call["arguments"]).items() if not isinstance(value, str)
    )
    written = Counter(_QUOTED_VALUE.findall(text))
    passed = Counter(_QUOTED_VALUE.findall(json.dumps(calls, ensure_ascii=False)))
    return list(((written - passed) & not_texts).elements())


def _argument_schemas(name: str, tools: Tools) -> dict[str, Any]:
    return _object(parameters_by_name(tools).get(name, {}).get("properties"))


def _to_declared_type(value: Any, schema: Any) -> Any:
    types = _types(schema)
    if not isinstance(value, str) or "string" in types:
        return value
    if "null" in types and value.strip() in _NULLS:
        return None
    typed = _parse_argument(value, types)
    if type(typed) is int and "number" in types:
        return float(value) if "." in value else typed
    return typed if _JSON_TYPES.get(type(typed)) in types else value


def _parse_hermes(text: str, _: Tools) -> list[Call]:
    return [{"name": c["name"], "arguments": c["arguments"]} for c in map(json.loads, _HERMES_CALL.findall(text))]


def _parse_llama3_json(text: str, _: Tools) -> list[Call]:
    calls, decoder, end = [], json.JSONDecoder(), 0
    while (start := text.find("{", end)) >= 0:
        call, end = decoder.raw_decode(text, start)
        calls.append({"name": call["name"], "arguments": call["arguments" if "arguments" in call else "parameters"]})
    return calls


def _parse_qwen3_xml(text: str, tools: Tools) -> list[Call]:
    def arguments(body: str) -> dict[str, str]:
        return {key: value.removeprefix("\n").removesuffix("\n") for key, value in _XML_ARGUMENT.findall(body)}

    return [_typed_call(name.strip(), arguments(body), tools) for name, body in _XML_CALL.findall(text)]


def _parse_glm(text: str, tools: Tools) -> list[Call]:
    calls = []
    for body in _HERMES_CALL.findall(text):
        name = body.partition("<arg_key>")[0].strip()
        if name in parameters_by_name(tools):  # vLLM drops the others
            calls.append(_typed_call(name, {key.strip(): value for key, value in _GLM_ARGUMENT.findall(body)}, tools))
    return calls


def _typed_call(name: str, texts: dict[str, str], tools: Tools) -> Call:
    """A call with arguments typed by the tool's schema, because these formats write 7 and "7" alike."""
    schemas = _argument_schemas(name, tools)
    arguments = {key: _parse_argument(text, _types(schemas.get(key)) or {"string"}) for key, text in texts.items()}
    nulls = {key: None for key, text in texts.items() if text in _NULLS and _object(schemas.get(key)).get("nullable")}
    return {"name": name, "arguments": arguments | nulls}


def _parse_argument(text: str, types: set[str]) -> Any:
    word = text.strip().lower()
    if "null" in types and text.lower() == "null":
        return None
    if types & {"integer", "number"}:
        with suppress(ValueError):
            return int(text)
        with suppress(ValueError):
            if math.isfinite(number := float(text)) and ("number" in types or "string" not in types):
                return int(number) if number.is_integer() else number
    if "boolean" in types and word in ("true", "1", "false", "0"):
        return word in ("true", "1")
    if types & {"object", "array"} or "string" not in types:
        with suppress(ValueError):
            json.dumps(value := json.loads(text), allow_nan=False)
            return value
    return text


def _types(schema: Any) -> set[str]:
    schema = _object(schema)
    declared = schema.get("type")
    types = {name for name in (_list(declared) or [declared]) if isinstance(name, str)}
    types |= {_JSON_TYPES.get(type(member), "string") for member in _list(schema.get("enum"))}
    types |= {"null"} if schema.get("nullable") else set()  # how transformers describes `int | None`
    return types.union(
        *(_types(subschema) for key in ("anyOf", "oneOf", "allOf") for subschema in _list(schema.get(key)))
    )


def _object(value: Any) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}  # an agent may send anything as a schema


def _list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else []
