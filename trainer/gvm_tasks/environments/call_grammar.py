"""A grammar for the calls of a model that has a format of its own, for which vLLM has no parser.

The chat template writes an example call of each tool. The text around the arguments' values becomes fixed, and each
value follows its schema. A second example must then have the same fixed text, and both must be read back as they were
written. The grammar has all of a tool's arguments, in their declared order.

The result is a format of xgrammar's structural tags, as plain JSON data.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

from gvm_tasks.datatypes.constraint import ConstraintError
from gvm_tasks.environments.tool_calls import Call, Tools, parameters_by_name

Format = dict[str, Any]

_FIRST_NUMBERS = (7301, 58402)
"""The values in each of the two examples count up from one of these."""


@dataclass(frozen=True, slots=True)
class CallFormat:
    """How a model writes calls."""

    write: Callable[[Call], str]
    """The text of an assistant's turn with only this call, without reasoning and the token that ends the turn."""
    read: Callable[[str, Tools], list[Call]]
    """The calls in such a text."""


class _Layout(NamedTuple):
    """The text of a call without its values."""

    start: str
    values: list[tuple[bool, str]]
    """For each value: whether it is written as JSON, and the text that follows it."""


def calls_format(tools: Tools, calls: CallFormat, *, is_single: bool) -> Format:
    """One call of any of the tools. Or several in a row, unless `is_single` or they would not be read so.

    Raises:
        ConstraintError: it cannot be proved how the model writes a call of one of the tools.
    """
    schemas = parameters_by_name(tools)
    one_call = {
        "type": "or",
        "elements": [_call_format(name, schema, tools, calls) for name, schema in schemas.items()],
    }
    if is_single:
        return one_call
    example = _example(*next(iter(schemas.items())), _FIRST_NUMBERS[0])
    twice = 2 * calls.write(example)
    repeats = calls.read(twice, tools) == [example, example]
    return {"type": "plus", "content": one_call} if repeats else one_call


def _call_format(name: str, parameters: dict[str, Any], tools: Tools, calls: CallFormat) -> Format:
    examples = [_example(name, parameters, first) for first in _FIRST_NUMBERS]
    texts = [calls.write(example) for example in examples]
    layout, other_layout = map(_layout, texts, examples, strict=True)
    are_read_back = all(calls.read(text, tools) == [example] for text, example in zip(texts, examples, strict=True))
    if layout is None or layout != other_layout or not are_read_back:
        raise ConstraintError(
            f"tool_choice forces a call of {name!r}, but the chat template writes one as {texts[0]!r}, which does not "
            "show where its arguments go, or is not read back; use tool_choice auto, or correct "
            "spec.model.responseTemplate"
        )

    elements = [_fixed(layout.start)]
    for (key, schema), (is_json, after) in zip(_properties(parameters).items(), layout.values, strict=True):
        value = {"type": "json_schema", "json_schema": schema} if is_json else _plain_text(name, key, schema, after)
        elements += [value, _fixed(after)]
    return {"type": "sequence", "elements": [element for element in elements if element != _fixed("")]}


def _example(name: str, parameters: dict[str, Any], first: int) -> Call:
    """A call whose values can be found in its text."""
    arguments: dict[str, Any] = {}
    for number, (key, schema) in enumerate(_properties(parameters).items(), start=first):
        kind = schema.get("type") if isinstance(schema, dict) else None
        if kind not in ("integer", "number", "string"):
            raise ConstraintError(
                f"tool_choice forces a call of {name!r}, whose argument {key!r} has the type {kind!r}; vLLM does not "
                "know this model's format of calls, so use only numbers and strings, or tool_choice auto"
            )
        arguments[key] = f"text{number}" if kind == "string" else number
    return {"name": name, "arguments": arguments}


def _layout(text: str, example: Call) -> _Layout | None:
    """None unless the text has each of the example's values once, in their order."""
    fixed, are_json = [], []
    for value in example["arguments"].values():
        is_json = json.dumps(value) in text
        written = json.dumps(value) if is_json else str(value)
        if text.count(written) != 1:
            return None
        before, _, text = text.partition(written)
        fixed.append(before)
        are_json.append(is_json)
    start, *following = [*fixed, text]
    return _Layout(start, list(zip(are_json, following, strict=True)))


def _plain_text(name: str, key: str, schema: dict[str, Any], after: str) -> Format:
    """A string without quotes, which ends where the text `after` it begins."""
    if isinstance(choices := schema.get("enum"), list):
        return {"type": "or", "elements": [_fixed(str(choice)) for choice in choices]}
    if not after:
        raise ConstraintError(
            f"tool_choice forces a call of {name!r}, but nothing marks the end of its argument {key!r} in this model's "
            "format of calls; use tool_choice auto"
        )
    return {"type": "any_text", "excludes": [after]}


def _fixed(text: str) -> Format:
    return {"type": "const_string", "value": text}


def _properties(parameters: dict[str, Any]) -> dict[str, Any]:
    properties = parameters.get("properties")
    return properties if isinstance(properties, dict) else {}  # an agent may send anything as a schema
