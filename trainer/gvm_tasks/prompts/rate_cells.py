"""What a cell of `allocation.knownRates.column` means. Errors continue a sentence that starts with row and column."""

import re
import reprlib
from typing import Any

from gvm_api.errors import SpecError
from gvm_tasks.prompts.cells import as_listed, is_empty, plain

_UNKNOWN = {"nan", "na", "n/a", "#n/a", "<na>", "null", "none", "-"}
_COUNTS = re.compile(r"([0-9]{1,6})\s*(?:/|of|out of)\s*([0-9]{1,6})")
_RATE = re.compile(r"\+?((?:[0-9]+[.,]?[0-9]*|[.,][0-9]+)(?:e[+-]?[0-9]+)?)\s*(%?)")
_FORMS = "write a rate from 0 to 1, a percentage like 25%, or counts like 2/8"


def as_results(value: Any, *, worth: int) -> tuple[float, float]:
    """Numbers of accepted and of all samples. A rate counts as `worth` samples, a verdict as one, an empty cell as
    0."""
    value = as_listed(value)
    if is_empty(value):
        return 0.0, 0.0
    if isinstance(value, list):
        verdicts = [verdict for verdict in plain(value) if verdict is not None]
        if any(verdict not in (0, 1) for verdict in verdicts):
            raise SpecError("", f"contains {reprlib.repr(value)}", "write verdicts as true and false, or as 1 and 0")
        return float(sum(verdicts)), float(len(verdicts))
    text = str(value).strip().removeprefix("'").lower()  # the mark with which spreadsheets keep text as it is
    if text in _UNKNOWN:
        return 0.0, 0.0
    if text in ("true", "false"):
        return float(text == "true"), 1.0
    if counts := _COUNTS.fullmatch(text):
        if int(counts[1]) > int(counts[2]):
            raise SpecError("", f"contains {text!r}, more accepted samples than samples", _FORMS)
        return float(counts[1]), float(counts[2])
    number = _RATE.fullmatch(text)
    rate = float(number[1].replace(",", ".")) / (100 if number[2] else 1) if number else None
    if rate is not None and rate <= 1:
        return rate * worth, float(worth)
    raise SpecError("", f"contains {reprlib.repr(str(value))}", _FORMS)
