"""Tells from an agent's exception, inside its worker, whether the policy's mistake caused it."""

import json

from pydantic import ValidationError

_POLICY_ERROR_CLASSES = {
    *("MaxTurnsExceeded", "ModelBehaviorError", "ModelRefusalError"),  # openai-agents
    *("GraphRecursionError", "OutputParserException"),  # LangGraph, LangChain
}
"""Classes of exceptions by which libraries report a model's mistake."""


def is_policy_error(error: Exception) -> bool:
    """Whether the exception is of a class with which an agent library reports a model's mistake."""
    return any(error_class.__name__ in _POLICY_ERROR_CLASSES for error_class in type(error).__mro__)


def unparsed_text(error: Exception) -> str | None:
    """The text that a parser of JSON has rejected. The policy is to blame if it wrote that text."""
    if isinstance(error, json.JSONDecodeError):
        return error.doc
    if isinstance(error, ValidationError):
        return next((str(detail["input"]) for detail in error.errors() if detail["type"] == "json_invalid"), None)
    return None
