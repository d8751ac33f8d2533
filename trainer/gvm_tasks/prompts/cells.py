"""What the value of a cell means: as text, as a question, as an answer.

These functions do not know where a cell is. Their errors continue a sentence that starts with its row and column.
"""

import ast
import datetime
import json
import math
import re
import reprlib
from collections.abc import Collection, Mapping
from contextlib import suppress
from decimal import Decimal
from typing import Any, Self

from gvm_api.errors import SpecError
from gvm_api.limits import parse_json

Row = Mapping[str, Any]

Message = dict[str, Any]
"""A chat message with at least `role` and `content`, which are text."""

Tool = dict[str, Any]
"""The JSON schema of a function."""

IMAGE_MARK = "\ue002\ue003"
"""Stands for an image in a text. Its characters are from the private use area."""
ITEMS = ".items"
"""After a column's name, it reads the column's texts as lists."""
ALTERNATIVES = ".alternatives"
"""Like `ITEMS`, but it also splits a text such as "4, four"."""
_BETWEEN_ALTERNATIVES = re.compile(r"(?:;| or |(?<!\d),|,(?!\d{3}\b))(?![^()[\]{}]*[)\]}])")
"""Not in 1,000 and not in brackets."""
TEXT_PARTS = ("text", "input_text", "output_text")
"""The types of the parts of a message that are plain text."""
_IMAGE_KEYS = ("image", "image_url")
_SHAREGPT_ROLES = {"human": "user", "gpt": "assistant"}

_WRITTEN_MESSAGES = re.compile(r"""\s*\[\s*\{\s*["'](?:role|content)["']\s*:.*\}\s*\]\s*""", re.DOTALL)


class WrittenInt(str):
    """A whole number in JSON, as its digits."""

    __slots__ = ()


class WrittenFloat(str):
    """Any other number in JSON, as it is written: 0.50 is not 0.5."""

    __slots__ = ()

    @classmethod
    def of(cls, number: str) -> Self:
        """12.0 is 12, because pandas turns whole numbers into floats if one is missing."""
        return cls(number.removesuffix(".0"))


class Padded(list[Any]):
    """A list from Parquet or Arrow. At any depth, its objects have a null for each key that only other objects have."""

    __slots__ = ()


class FinalCalls(list[Any]):
    """The calls of tools with which a conversation ends, as in a parsed response: without IDs, and with objects as
    arguments. `text` is what their message says beside them."""

    def __init__(self, calls: list[Any], text: Any) -> None:
        super().__init__(map(_as_parsed, calls))
        self.text = text


def _as_parsed(call: Any) -> Any:
    function = call.get("function", call) if isinstance(call, dict) else None
    if not isinstance(function, dict):
        return call
    arguments = decoded(function.get("arguments") or {})
    return {"type": "function", "function": {"name": function.get("name"), "arguments": arguments}}


def folded(name: str) -> str:
    """A column's name without regard to letter case and surrounding space."""
    return name.strip().casefold()


def value_of(row: Row, column: str) -> Any:
    """A cell, or None. `reward_model.ground_truth` is the entry `ground_truth` of the object in `reward_model`.

    A conversation that ends with an assistant message has the entries `prompt` and `answer`: the messages before that
    one, and its `FinalCalls` or else its text. A text that contains a list has it as the entry `items`. A list of
    objects with texts has these as the entry `text`. Letter case only matters if it tells two columns apart.
    """
    if column in row:
        return row[column]
    if column.endswith(ITEMS) and not isinstance(cell := value_of(row, column.removesuffix(ITEMS)), dict | None):
        return as_listed(cell)
    if column.endswith(ALTERNATIVES):
        cell = as_listed(value_of(row, column.removesuffix(ALTERNATIVES)))
        if not isinstance(cell, dict | None):
            return [item.strip() for item in _BETWEEN_ALTERNATIVES.split(cell)] if isinstance(cell, str) else cell
    name, _, entry = column.partition(".")
    inner = value_of(row, name) if entry else None
    if entry == "text" and isinstance(inner, list) and all(isinstance(item, dict) and entry in item for item in inner):
        return [item[entry] for item in inner]
    if entries := inner if isinstance(inner, dict) else _split_conversation(as_listed(inner)):
        return value_of(entries, entry)
    matches = [value for name, value in row.items() if folded(str(name)) == folded(column)]
    return matches[0] if len(matches) == 1 else None


def _split_conversation(value: Any) -> Row:
    if not isinstance(value, list) or len(value) < 2 or not all(isinstance(message, dict) for message in value):
        return {}
    *prompt, last = map(_with_role, value)
    if last.get("role") != "assistant":
        return {}
    answer = last.get("content")
    if isinstance(answer, list):
        answer = part_separator(answer).join(str(_text_in(part) or "") for part in answer)
    calls = as_listed(last.get("tool_calls") or last.get("function_call"))
    if is_empty(calls):
        return {"prompt": prompt, "answer": answer}
    calls = as_written(calls, is_padded=isinstance(value, Padded))
    return {"prompt": prompt, "answer": FinalCalls(calls if isinstance(calls, list) else [calls], answer)}


def _with_role(message: Message) -> Message:
    """Translates a message of LLaVA or ShareGPT, which has `from` and `value`."""
    if "role" in message or not isinstance(speaker := message.get("from"), str):
        return message
    return {"role": _SHAREGPT_ROLES.get(speaker, speaker), "content": message.get("value")}


def is_empty(value: Any) -> bool:
    """Whether a cell has no value: null, NaN, blank text, or a list or object with nothing else in it."""
    if isinstance(value, str):
        return not value or value.isspace()
    if isinstance(value, list | dict):
        return all(map(is_empty, value.values() if isinstance(value, dict) else value))
    return value is None or (isinstance(value, float) and math.isnan(value))


def as_text(value: Any) -> str:
    """A number becomes its shortest digits, and the float 12.0 "12". Lists, objects and booleans become JSON."""
    if is_empty(value):
        raise SpecError("", "is empty", "fill it in, or remove the row")
    if isinstance(value, str):
        return str(value) if value.isascii() else _require_encodable(value)
    if isinstance(value, bool | list | dict):
        try:
            return _require_encodable(json.dumps(plain(value), ensure_ascii=False))
        except TypeError as error:
            raise SpecError("", f"contains {reprlib.repr(value)}, which is not JSON", "write it as text") from error
    if isinstance(value, float):
        return repr(value + 0.0).removesuffix(".0")  # the sum turns -0.0 into 0.0
    if isinstance(value, Decimal):
        return f"{value:f}"  # str gives 0E-8 for 0.00000000
    if isinstance(value, int | datetime.date | datetime.time):
        return str(value)
    raise SpecError("", f"contains {reprlib.repr(value)} ({type(value).__name__})", "write it as text")


def as_answer(value: Any) -> Any:
    """What the reward gets: a list, an object or a boolean as it is, and anything else as text. None if it is empty."""
    if is_empty(value):
        return None
    text = as_text(value)
    return plain(value) if isinstance(value, bool | list | dict) else text


def as_text_answer(value: Any) -> Any:
    """`as_answer` for the built-in rewards, which cannot judge calls of tools."""
    return as_answer(value.text if isinstance(value, FinalCalls) else value)


def plain(value: Any) -> Any:
    """The value with the types of JSON. A number stays text if a float would change it."""
    if isinstance(value, dict):
        return {str(key): plain(item) for key, item in value.items()}
    if isinstance(value, list):
        return [plain(item) for item in value]
    if isinstance(value, WrittenInt | WrittenFloat | Decimal):
        with suppress(ValueError, ArithmeticError):  # more digits, or a larger exponent, than Python converts
            number = int(value) if isinstance(value, WrittenInt) else float(value)
            if Decimal(repr(number)) == Decimal(value):
                return number
        return str(value)
    if isinstance(value, float) and math.isnan(value):
        return None
    return str(value) if isinstance(value, datetime.date | datetime.time) else value


def as_written(value: Any, *, is_padded: bool = False) -> Any:
    """`plain`, without the nulls that a column's common type has added."""
    if isinstance(value, dict):
        kept = {key: item for key, item in value.items() if item is not None or not is_padded}
        return {str(key): as_written(item, is_padded=is_padded) for key, item in kept.items()}
    if isinstance(value, list):
        return [as_written(item, is_padded=is_padded or isinstance(value, Padded)) for item in value]
    return plain(value)


def as_tools(value: Any) -> tuple[Tool, ...]:
    """The schemas of functions in a list, which may be JSON text. Empty if the cell contains anything else."""
    listed = as_written(as_listed(value))
    tools = tuple(map(decoded, listed)) if isinstance(listed, list) else ()
    return tools if all(map(tool_name, tools)) else ()


def tool_name(tool: Any) -> str:
    """The name in the schema of a function, with or without OpenAI's wrapper. "" if it is no such schema."""
    function = tool.get("function", tool) if isinstance(tool, dict) else None
    is_schema = isinstance(function, dict) and (function is not tool or "parameters" in function)
    return str(function.get("name") or "") if function and is_schema else ""


def decoded(value: Any) -> Any:
    """What a text contains as JSON. Any other value as it is."""
    with suppress(ValueError):
        return parse_json(value) if isinstance(value, str) else value
    return value


def as_question(value: Any, image_parts: list[Any] | None = None) -> str | list[Message]:
    """Text or chat messages. A table contains messages as JSON, or as Python prints them, as pandas does.

    Parts that are images become `IMAGE_MARK`, and are added to `image_parts`. Without that list they are refused.
    """
    if isinstance(value, str) and _WRITTEN_MESSAGES.fullmatch(value):
        value = _parse_literal(value, "looks like chat messages, but is not valid JSON")
    if isinstance(value, dict | bool):
        raise SpecError("", f"contains {reprlib.repr(value)}", "write a question as text or as a list of chat messages")
    return _messages(value, image_parts) if isinstance(value, list) else as_text(value)


def as_variables(value: Any) -> dict[str, Any]:
    """An object of variables for the chat template, without those that are null. The cell may be empty."""
    if is_empty(value):
        return {}
    value = _parse_literal(value, "is not valid JSON") if isinstance(value, str) else plain(value)
    if not isinstance(value, dict):
        raise SpecError("", f"contains {reprlib.repr(value)}", 'write an object like {"enable_thinking": false}')
    return {name: item for name, item in value.items() if item is not None}


def as_listed(value: Any) -> Any:
    """The list that a table's cell contains as JSON or as Python prints it. Any other value as it is."""
    if isinstance(value, str) and value.startswith("["):
        with suppress(ValueError):
            return parse_json(value)
        with suppress(ValueError):
            parsed = _parse_literal(value, "")
            return parsed if repr(parsed) == value else value  # Python would read NumPy's ['a' 'b'] as ['ab']
    return value


def _parse_literal(text: str, problem: str) -> Any:
    with suppress(json.JSONDecodeError):
        return parse_json(text)
    with suppress(ValueError, SyntaxError, TypeError, RecursionError, MemoryError):  # raised by `literal_eval`
        return ast.literal_eval(text.strip())
    raise SpecError("", problem, "write the column with json.dumps")


def _messages(values: list[Any], image_parts: list[Any] | None) -> list[Message]:
    messages = [_message(value, image_parts) for value in values]
    if not messages:
        raise SpecError("", "contains no message", "fill it in, or remove the row")
    if messages[-1].get("tool_calls") and not messages[-1]["content"].strip():
        fix = "to train on them as the answer, add .prompt to promptField, and set answerField to that column's .answer"
        raise SpecError("", "ends with calls of tools", fix)
    if not messages[-1]["content"].strip():
        raise SpecError("", "ends with an empty message", "fill it in, or remove the row")
    if messages[-1]["role"] == "assistant" and (len(messages) == 1 or messages[-2]["role"] in ("system", "assistant")):
        raise SpecError("", "ends with an assistant message that follows no question", "remove that message")
    return messages


def _message(value: Any, image_parts: list[Any] | None) -> Message:
    # Tables add every key to every message, with None for missing values.
    message = {key: item for key, item in value.items() if item is not None} if isinstance(value, dict) else {}
    message = _with_role(message)
    if message.get("tool_calls"):
        message.setdefault("content", "")  # OpenAI writes null
    if isinstance(message.get("content"), list):
        texts = [_text_of_part(part, image_parts) for part in message["content"]]
        joined = part_separator(message["content"]).join(texts)
        message["content"] = re.sub(f"\n?{IMAGE_MARK}\n?", IMAGE_MARK, joined)
    if not isinstance(message.get("role"), str) or not isinstance(message.get("content"), str):
        raise SpecError("", f"contains {reprlib.repr(value)}", "write messages as {'role': ..., 'content': ...}")
    _require_encodable(message["content"])
    return message


def _text_of_part(part: Any, image_parts: list[Any] | None) -> str:
    kind = part.get("type") if isinstance(part, dict) else "text"
    if kind in (*_IMAGE_KEYS, "input_image") or (kind is None and any(map(part.get, _IMAGE_KEYS))):
        if image_parts is None:
            raise SpecError(
                "",
                "contains an image",
                "set spec.dataset.imageField to the column with the images, which may be this one",
            )
        image_parts.append(part)
        return IMAGE_MARK
    text = _text_in(part)
    if not isinstance(text, str):
        raise SpecError(
            "", f"contains the part {reprlib.repr(part)}, which is no text or image", "remove it, or the row"
        )
    return text


def _text_in(part: Any) -> Any:
    """LLaMA-Factory calls a part's text `value`, as it does the path of an image."""
    if not isinstance(part, dict):
        return part
    return part.get("value") if part.get("text") is None and part.get("type") in TEXT_PARTS else part.get("text")


def part_separator(parts: list[Any], switches: Collection[str] = ()) -> str:
    """A line break, as in vLLM. Parts with a `value` or with `switches` get none, as in LLaMA-Factory and Axolotl."""
    objects = [part for part in parts if isinstance(part, dict)]
    has_values = any(part.get("text") is None and _text_in(part) is not None for part in objects)
    return "" if has_values or any(part.get(key) is not None for part in objects for key in switches) else "\n"


def _require_encodable(text: str) -> str:
    """The text itself. Raises if it was cut within a character, because it could not be written to a file again."""
    try:
        text.encode()
    except UnicodeEncodeError as error:
        part = text[error.start : error.end].encode("unicode-escape").decode()
        raise SpecError("", f"contains half a character, {part}", "remove it, or restore the whole text") from error
    return text
