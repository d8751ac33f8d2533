"""Finds the reason why a process ended in the last lines of its log. Knows Python, vLLM, torchrun and argparse."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from gvm_api.wording import shortened

_COLOUR = re.compile(r"\x1b\[[0-9;]*[A-Za-z]")
_PROCESS = re.compile(r"(\([\w-]+ pid=\d+\)|\[rank\d+\]:) ?")
"""vLLM starts each line with the name of the process, torch with the rank."""
_LEVEL = re.compile(r"(DEBUG|INFO|WARNING|ERROR|CRITICAL) \d\d-\d\d \d\d:\d\d:\d\d( \[[^\]]*\])? ?")

_ERROR = re.compile(
    r"([A-Za-z_]\w*\.)*(?=[A-Z])\w*(Error|Exception|Exit|Interrupt|Timeout|Failed|Killed)(: .*|:)?$"  # Python's
    r"|\S+: error: .+"  # argparse
    r"|Fatal Python error: .+"
    r"|terminate called .+"  # C++
)
_CONSEQUENCE = re.compile(
    r"Engine core initialization failed|WorkerProc initialization failed|EngineDeadError|Engine core proc \S+ died"
    r"|failed to be inspected"
    r"|[Ss]ee (the )?(root cause|stack trace)|ChildFailedError|SignalException|[Cc]onnection (was )?(closed|reset) by"
    r"|^(SystemExit|KeyboardInterrupt|asyncio\.exceptions\.CancelledError)"
)
"""Messages of processes that ended because another one failed, or because they were told to."""

_ENDED_RANK = re.compile(r"^ +rank +: (\d+).*\n +exitcode +: -\d+ \(pid: \d+\) +\((SIG\w+)\)", re.MULTILINE)
"""torchrun's report of a rank that was ended by a signal, and could not say anything itself."""

_GOES_ON = re.compile(r"(:|validation errors? for \S+)$")
_FRAME = re.compile(r" +(File \"|[\^~]+$)|Traceback |During handling |The above exception |[=-]{5}")
_MORE_LINES = 2
"""Number of lines kept from a longer message. pydantic names the problem in its third line."""


@dataclass(frozen=True, slots=True)
class _Line:
    prefix: str
    """Process and level, which are repeated on every line of a message."""
    is_error: bool
    text: str
    """Including its indentation, because quoted lines of a traceback are not messages."""


def root_cause(log_tail: str, *, limit: int = 300) -> str:
    """The last error in a log that is not just a consequence of another one, as one line. Empty if there is none.

    vLLM's last error is "Engine core initialization failed. See root cause above.", torchrun's a ChildFailedError.
    """
    lines = [_parse_line(text) for text in log_tail.splitlines()]
    named = [_message(lines, i) for i, line in enumerate(lines) if _ERROR.match(line.text)]
    logged = [_message(lines, i) for i, line in enumerate(lines) if line.is_error and _is_message(line.text)]
    for errors in (
        [text for text in named if not _CONSEQUENCE.search(text)],
        [text for text in logged if not _CONSEQUENCE.search(text)],
        [f"rank {rank} was ended by {name}" for rank, name in _ENDED_RANK.findall(log_tail)],
        named,
    ):
        if errors:
            return shortened(errors[-1], limit)
    return ""


def is_consequence(line: str) -> bool:
    """Whether an error only says that another process failed, or that this one was told to end."""
    return bool(_CONSEQUENCE.search(line))


def last_line(log_tail: str, *, limit: int = 300) -> str:
    """The last line of a log that is not empty."""
    lines = [text for line in log_tail.splitlines() if (text := _parse_line(line).text.strip())]
    return shortened(lines[-1], limit) if lines else ""


def _parse_line(text: str) -> _Line:
    text = _COLOUR.sub("", text)
    process = _PROCESS.match(text)
    start = process.end() if process else 0
    level = _LEVEL.match(text, start)
    rest = level.end() if level else start
    return _Line(text[:rest], level is not None and level[1] in ("ERROR", "CRITICAL"), text[rest:].rstrip())


def _message(lines: Sequence[_Line], start: int) -> str:
    first = lines[start]
    parts = [first.text]
    for line in lines[start + 1 : start + 1 + _MORE_LINES]:
        belongs = line.prefix == first.prefix and line.text and not _FRAME.match(line.text)
        if not belongs or not (_GOES_ON.search(parts[-1]) or line.text.startswith(" ")):
            break
        parts.append(line.text.partition(" [type=")[0])
        if parts[-1] != line.text:  # pydantic's explanation is left out
            break
    return " ".join(part.strip() for part in parts)


def _is_message(text: str) -> bool:
    return bool(text) and not text.startswith(" ") and not _FRAME.match(text)
