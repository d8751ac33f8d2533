"""Numbers and messages as they are written for users."""

import math
import re

MISSING = "–"
NOTABLE = 0.02
"""The share of the responses from which a figure says that they were cut off or left out."""


def without_numbers(message: str) -> str:
    """A message without its numbers, so that its repetitions in later iterations compare equal."""
    return re.sub(r"[-+]?\d[\d.,]*", "", message)


def counted(num: float, noun: str) -> str:
    """A number with its noun: 1 GPU, 1,024 prompts."""
    return f"{num:,.0f} {noun}{'' if round(num) == 1 else 's'}"


def percent(fraction: float) -> str:
    """Formats a share so that it never reads 0 % or 100 % unless it is exactly that."""
    if not fraction:
        return "0 %"
    shown = f"{100 * fraction:.{0 if fraction >= 0.1 else 1}f}"
    if fraction < 1 and float(shown) == 100:
        return "more than 99 %"
    return f"{shown} %" if float(shown) else "less than 0.1 %"


def compact(value: float | None) -> str:
    """A number in at most five characters: 412, 19.1k, 8.40M."""
    if value is None:
        return MISSING
    for unit, size in (("G", 1e9), ("M", 1e6), ("k", 1e3)):
        if value >= 0.9995 * size:
            scaled = value / size
            return f"{scaled:.{2 if scaled < 9.995 else 1 if scaled < 99.95 else 0}f}{unit}"
    return f"{value:.0f}" if value >= 9.95 or value == int(value) else f"{value:.1f}"


def shortened(text: str, limit: int = 200) -> str:
    """A message on one line, cut off if it is long."""
    text = " ".join(text.split())
    return text if len(text) <= limit else f"{text[: limit - 1]}…"


def quoted(value: object, limit: int) -> str:
    """Its `repr` in about `limit` characters at most. A text that is cut off says so, and keeps its closing quote."""
    text = repr(value)
    if len(text) <= limit:
        return text
    return f"{text[: limit - 2]}…{text[-1]}"


def finite(value: float | None) -> float | None:
    """The value, or None if it is NaN or infinite."""
    return value if value is not None and math.isfinite(value) else None


def share(part: float | None, whole: float | None) -> float | None:
    """None if either was not measured, or if the whole is 0."""
    return part / whole if part is not None and whole else None


def iteration_span(first: int, last: int) -> str:
    """For example: iterations 3 to 10."""
    return f"iteration {last:,}" if first == last else f"iterations {first:,} to {last:,}"
