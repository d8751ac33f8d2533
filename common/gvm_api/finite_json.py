"""JSON without NaN and infinities, which most readers other than Python's reject."""

import json
import math
from collections.abc import Mapping
from typing import Any


def read_object(text: str | bytes) -> dict[str, Any] | None:
    """Parse a JSON object, replacing NaN and infinities by null; None if the text is not a JSON object."""
    try:
        value = json.loads(text, parse_constant=lambda _: None, parse_float=_finite)
    except ValueError, RecursionError:
        return None
    return value if isinstance(value, dict) else None


def with_nulls(value: Any) -> Any:
    """Replace NaN and infinities by None, at any depth."""
    if isinstance(value, Mapping):
        return {key: with_nulls(child) for key, child in value.items()}
    if isinstance(value, list | tuple):
        return [with_nulls(child) for child in value]
    return None if isinstance(value, float) and not math.isfinite(value) else value


def _finite(text: str) -> float | None:
    value = float(text)
    return value if math.isfinite(value) else None
