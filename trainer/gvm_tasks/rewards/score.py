"""Reads what a function or a service returned."""

import itertools
import math
import re
import reprlib
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from gvm_tasks.workers.text import CallError

MOST_METRICS = 16
"""Limit on the metrics of one reward part, because each becomes a series in records and trackers."""

_METRIC_NAME = re.compile(r"[\w./ -]{1,60}")
_LARGEST = 1e30  # the learner computes in float32


class Score(NamedTuple):
    """One part's result. `value` is None if the part does not apply to this response."""

    value: float | None
    metrics: Mapping[str, float] = {}


def as_score(result: object) -> Score:
    """A number, or an object with the number as `score` or `reward`, and metrics. Raises CallError otherwise."""
    if isinstance(result, Score):
        return result
    if not isinstance(result, Mapping):
        return Score(as_number(result))
    key = "score" if "score" in result else "reward"
    if key not in result:
        raise CallError(f"returned {reprlib.repr(result)}, which has no score; return a number, or add that key")
    return Score(as_number(result[key]), as_metrics({name: value for name, value in result.items() if name != key}))


def as_number(value: Any) -> float:
    """A finite number or a bool, of any library. Raises CallError otherwise."""
    if type(value).__name__ in ("BooleanTrue", "BooleanFalse"):  # sympy's, which are no numbers
        value = bool(value)
    if isinstance(value, str) or not hasattr(value, "__float__"):
        raise CallError(f"returned {value!r} ({type(value).__name__}); return a float or a bool")
    number = float(value)
    if not math.isfinite(number) or abs(number) > _LARGEST:
        raise CallError(f"returned {number}; return a finite number, at most {_LARGEST:g} in size")
    return number


def as_metrics(entries: Mapping[Any, Any]) -> dict[str, float]:
    """The entries that are numbers. Others, such as the answer that a function found, have no mean."""
    metrics: dict[str, float] = {}
    for name, value in itertools.islice(entries.items(), 1000):
        # The last four come from arrays and huge integers.
        with suppress(CallError, TypeError, ValueError, OverflowError, RuntimeError):
            if len(metrics) < MOST_METRICS and _METRIC_NAME.fullmatch(name):
                metrics[name] = as_number(value)
    return metrics
