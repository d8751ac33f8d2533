"""How deep and how long users' input may be, and readers that refuse anything beyond that at once.

The limits are far above real files. Without them, a few hundred bytes can exhaust the stack or the memory.
"""

import json
from typing import Any

MAX_DEPTH = 64
"""Levels of lists and objects inside one another, in JSON and YAML. A job with a full pod template has about 15."""
MAX_LINE_LENGTH = 64 * 2**20
"""Length of one line of data, in characters. A million tokens take about 4 MiB."""
MAX_JOB_BYTES = 2**20
"""Size of a job file, and of its text with all YAML aliases written out. etcd stores no object above 1.5 MiB."""
MAX_JOB_VALUES = 20_000
"""Keys and values in a job file, each counted as often as YAML aliases repeat it. A large job has about 1,000."""

TOO_DEEP = f"lists and objects are nested more than {MAX_DEPTH} levels deep; flatten them"


class LimitError(ValueError):
    """The input is beyond a limit. The message names the place, the limit and the fix."""


def parse_json(text: str, *, line: int = 1, decoder: json.JSONDecoder | None = None) -> Any:
    """The value of one JSON text, which starts at that line of its file.

    Raises:
        json.JSONDecodeError: it is not JSON.
        LimitError: it is nested deeper than MAX_DEPTH.
    """
    try:
        value = decoder.decode(text) if decoder else json.loads(text)
    except RecursionError:
        pass
    else:
        if text.count("[") + text.count("{") <= MAX_DEPTH or not is_too_deep(value):
            return value
    raise LimitError(f"line {line}: {TOO_DEEP}")


def is_too_deep(value: Any) -> bool:
    """Whether a parsed value has more than MAX_DEPTH levels of lists and dictionaries."""
    level = [value] if isinstance(value, list | dict) else []
    for _ in range(MAX_DEPTH):
        level = [
            inner
            for outer in level
            for inner in (outer.values() if isinstance(outer, dict) else outer)
            if isinstance(inner, list | dict)
        ]
        if not level:
            return False
    return True


def excess(job: dict[str, Any]) -> str | None:
    """The field at which a parsed job goes beyond a limit, with the limit and the fix. None if it does not."""
    num_values = 0
    pending: list[tuple[Any, tuple[str, ...], int]] = [(job, (), 1)]
    while pending:
        value, field, depth = pending.pop()
        if not isinstance(value, list | dict):
            continue
        num_values += len(value) * (2 if isinstance(value, dict) else 1)
        if depth > MAX_DEPTH or num_values > MAX_JOB_VALUES:
            return f"{'.'.join(field)}: {TOO_DEEP if depth > MAX_DEPTH else too_many(MAX_JOB_VALUES)}"
        if isinstance(value, list):
            pending += [(inner, field, depth + 1) for inner in value]
        else:
            pending += [(inner, (*field, str(key))[:4], depth + 1) for key, inner in value.items()]
    return None


def too_many(limit: int) -> str:
    """The message for a job with more keys and values than that."""
    return f"the job has more than {limit} keys and values; move large data into a file of its own"
