"""A job's settings for a report or a tracker, which people pass on. Pure."""

import re
from typing import Any

from gvm_api.keys import HIDDEN, without_keys

_QUERY = re.compile(r"^(\w+://[^\s?]*\?)\S+$")


def without_secrets(value: Any) -> Any:
    """JSON without its keys, and as a precaution without the values of any variables and the queries of any URLs."""
    return _without_private_parts(without_keys(value))


def _without_private_parts(value: Any, name: str = "") -> Any:
    if isinstance(value, dict):
        if name == "env" and "name" in value and "value" in value:
            return value | {"value": HIDDEN}
        return {field: _without_private_parts(item, field) for field, item in value.items()}
    if isinstance(value, list):
        return [_without_private_parts(item, name) for item in value]
    return _QUERY.sub(rf"\1{HIDDEN}", value) if isinstance(value, str) else value
