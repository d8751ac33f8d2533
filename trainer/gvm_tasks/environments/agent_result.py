"""Reads what an agent returned or raised, inside its worker process. `blame` decides whose fault an exception is."""

import ast
import json
import math
import re
import reprlib
from collections.abc import Iterator, Mapping
from typing import Any, Literal, NamedTuple

from pydantic import ValidationError
from pydantic_core import ErrorDetails

from gvm_api.outages import as_transient
from gvm_tasks.rewards.score import as_metrics, as_number
from gvm_tasks.workers.text import CallError, raised, traceback_of

_RESPONSE_ID = re.compile(r"(chatcmpl-|resp_|msg_)[\w+/=-]*?[A-Za-z0-9]{16}[\w+/=-]*")
"""As opposed to a score with a name such as resp_length."""
_TOTALS = ("score", "reward")
_NOT_A_NUMBER = re.compile(
    r"(?:invalid literal for int\(\) with base \d+|could not convert string to float): ('.*'|\".*\")"
)
_OF_A_PARSED_REPLY = re.compile(r"NoneType|'(int|float|bool)' object|string indices")
"""A search in a reply can give None, and its JSON can be a number or a text where an object was expected."""
_MAX_CHARACTERS = 2**20

_MODEL_MISTAKES = {
    *("MaxTurnsExceeded", "ModelBehaviorError", "ModelRefusalError"),  # openai-agents
    *("GraphRecursionError", "OutputParserException", "StructuredOutputError"),  # LangGraph and LangChain
    *("ModelCallLimitExceededError", "ToolCallLimitExceededError", "ToolInvocationError"),
    *("UnexpectedModelBehavior", "UsageLimitExceeded"),  # pydantic-ai
    *("AgentParsingError", "AgentMaxStepsError", "AgentToolCallError"),  # smolagents
    "JSONSchemaValidationError",  # LiteLLM
    "LengthFinishReasonError",  # openai
}
"""Classes of exceptions by which libraries report a model's mistake."""

FailureKind = Literal["model", "unparsed", "missing_key", "undefined", "misuse", "other"]
"""model: a library reports a model's mistake. unparsed: a text is not the expected number or JSON.
missing_key: a KeyError. undefined: a name or a module does not exist. misuse: code has used an object wrongly."""


class AgentFailure(NamedTuple):
    """An exception that has ended an agent, and that no network or server has caused."""

    message: str
    traceback: str
    class_name: str
    kind: FailureKind
    subject: str = ""
    """The text that was not parsed, or the key or name that was missing."""


class AgentResult(NamedTuple):
    """How an agent ended."""

    reward: float | None = None
    scores: Mapping[str, float] = {}
    """The named numbers in the dictionary that it returned."""
    failure: AgentFailure | None = None


def result_of(returned: Any) -> AgentResult:
    """The reward in what an agent returned: nothing, a number, or a dictionary of them. Raises CallError otherwise.

    A dictionary is summed, whether it has named scores or AReaL's rewards by response ID. As with a reward function, an
    entry `score` or `reward` is the total, and the others are only reported.
    """
    if not isinstance(returned, Mapping):
        return AgentResult(None if returned is None else as_number(returned))
    if total := next((name for name in _TOTALS if name in returned), None):
        others = {name: score for name, score in returned.items() if name != total}
        return AgentResult(_named_number(total, returned[total]), as_metrics(others))
    scores = {name: _named_number(name, score) for name, score in returned.items() if score is not None}
    if not scores:
        raise CallError(f"returned {reprlib.repr(returned)}, which has no score; return at least one number")
    named = {name: score for name, score in scores.items() if not _RESPONSE_ID.fullmatch(str(name))}
    return AgentResult(as_number(math.fsum(scores.values())), as_metrics(named))


def failure_of(error: Exception) -> AgentFailure | None:
    """What can be told from an exception of an agent. None if an outage may have caused it."""
    causes = list(_with_causes(error))
    mistake = next(filter(_is_model_mistake, causes), None)
    suspect = error if mistake is None else mistake.__cause__  # LiteLLM gives a model's mistake the status 500
    if suspect is not None and as_transient(suspect) is not None:
        return None
    kind, subject = _kind_of(mistake or causes[-1])
    return AgentFailure(raised(error), traceback_of(error), type(error).__name__, kind, subject[:_MAX_CHARACTERS])


def _named_number(name: object, score: Any) -> float:
    try:
        return as_number(score)
    except CallError as error:
        raise CallError(f"returned {reprlib.repr(score)} as {name!r}; every score must be a finite number") from error


def _with_causes(error: BaseException) -> Iterator[BaseException]:
    """The exception, and those that it wraps, as frameworks and task groups do."""
    seen: set[int] = set()
    cause: BaseException | None = error
    while cause is not None and id(cause) not in seen:
        seen.add(id(cause))
        yield cause
        cause = cause.exceptions[0] if isinstance(cause, BaseExceptionGroup) else cause.__cause__


def _is_model_mistake(error: BaseException) -> bool:
    return any(error_class.__name__ in _MODEL_MISTAKES for error_class in type(error).__mro__)


def _kind_of(error: BaseException) -> tuple[FailureKind, str]:
    if _is_model_mistake(error):
        return "model", ""
    if (text := _unparsed_text(error)) is not None:
        return "unparsed", text
    if isinstance(error, KeyError):  # a key that is no text may have been computed from the reply
        key = error.args[0] if error.args else ""
        return ("missing_key", key) if isinstance(key, str) else ("other", "")
    if type(error) is NameError:
        return "undefined", error.name or ""
    if isinstance(error, ImportError):
        return "undefined", ""
    if isinstance(error, AttributeError | TypeError):
        return "other" if _OF_A_PARSED_REPLY.search(str(error)) else "misuse", ""
    if type(error) in (RuntimeError, NotImplementedError, CallError) or isinstance(error, OSError):
        return "misuse", ""
    return "other", ""


def _unparsed_text(error: BaseException) -> str | None:
    """The text that a parser of JSON or of numbers, or a schema, has rejected."""
    if isinstance(error, json.JSONDecodeError):
        return error.doc
    if isinstance(error, ValidationError):
        return _rejected_json(error.errors()[0])
    if type(error) is ValueError and (match := _NOT_A_NUMBER.fullmatch(str(error))):
        return str(ast.literal_eval(match[1])) if match[1].count(match[1][0]) == 2 else None
    return None


def _rejected_json(detail: ErrorDetails) -> str:
    """The text that is no JSON, the object that lacks a field, or the field with its wrong value."""
    if detail["type"] == "json_invalid":
        return str(detail["input"])
    value = json.dumps(detail["input"], ensure_ascii=False, default=str, skipkeys=True)
    field = next(reversed(detail["loc"]), None)
    return f'"{field}": {value}' if isinstance(field, str) and detail["type"] != "missing" else value
