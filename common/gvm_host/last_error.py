"""Shortens the last lines of a failed process to the exception's own message.

A traceback's frames are dropped first, then what comes before it, then the end of the rest. The type of the exception
and the beginning of its message always stay.
"""

import re

_BEGIN = re.compile(r"^(?P<prefix>.*?)(?:\+ )?(?:Exception Group )?Traceback \(most recent call last\):\s*$")
_RULE = re.compile(r"[=-]{3,}")
_EXCEPTION = re.compile(r"[A-Za-z_][\w.]*(:|$)")


def last_error(text: str, limit: int) -> str:
    """The text as one line of at most `limit` characters. A traceback is reduced to its last exception.

    Example:
        last_error("Traceback (most recent call last):\\n  File \"a.py\", line 1, in f\\n    g()\\nOSError: full", 80)
        is "OSError: full"
    """
    line = " ".join(" ".join(_from_last_exception(text.splitlines())).split())
    if len(line) <= limit:
        return line
    # Without an exception, the end of a log says what went wrong.
    return f"{line[: limit - 1]}…" if _EXCEPTION.match(line) else f"…{line[1 - limit :]}"


def _from_last_exception(lines: list[str]) -> list[str]:
    for number in range(len(lines) - 1, -1, -1):
        if begin := _BEGIN.match(lines[number]):
            rest = _behind_frames(lines[number + 1 :], begin["prefix"])
            if rest:
                return rest
    return _without_leading_frames(lines)


def _behind_frames(lines: list[str], prefix: str) -> list[str]:
    """What follows a traceback's frames, which are indented more than its first line and the exception.

    `prefix` is the text before "Traceback": loggers repeat it on every line, torchrun's report does not.
    """
    unprefixed = [line.removeprefix(prefix) if prefix.strip() else line for line in lines]
    depth = len(prefix) - len(prefix.lstrip())
    for number, (line, whole) in enumerate(zip(unprefixed, lines, strict=True)):
        allowed = 0 if line != whole else depth
        if line.strip() and len(line) - len(line.lstrip()) <= allowed:
            return [line for line in unprefixed[number:] if not _RULE.fullmatch(line.strip())]
    return []


def _without_leading_frames(lines: list[str]) -> list[str]:
    """The lines after the last frame, for a log tail that begins in the middle of a traceback."""
    if not any(line.lstrip().startswith('File "') for line in lines):
        return lines
    last = max(i for i, line in enumerate(lines) if line.lstrip().startswith('File "'))
    behind = _behind_frames(lines[last:], "")
    return behind or lines
