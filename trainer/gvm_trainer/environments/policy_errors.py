"""Tells from an agent's exception, inside its worker, whether the policy's mistake caused it."""

import json

from pydantic import ValidationError

_OF_LIBRARIES = {
    *("MaxTurnsExceeded", "ModelBehaviorError", "ModelRefusalError"),  # openai-agents
    *("GraphRecursionError", "OutputParserException"),  # LangGraph, LangChain
}
"""Classes of exceptions by which libraries report a model's mistake."""


def is_policy_error(error: Exception) -> bool:
    """Whether its class says so."""
    return any(each.__name__ in _OF_LIBRARIES for each in type(error).__mro__)


def unparsed_text(error: Exception) -> str | None:
    """The text that a parser of JSON has rejected. The policy is to blame if it wrote that text."""
    if isinstance(error, json.JSONDecodeError):
        return error.doc
    if isinstance(error, ValidationError):
        return next((str(each["input"]) for each in error.errors() if each["type"] == "json_invalid"), None)
    return None
