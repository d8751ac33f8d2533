"""The code that runs inside a reward's worker process."""

import io
import math
import os
import resource
import signal
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

from gvm_trainer.rewards.math import MathReward
from gvm_trainer.rewards.registry import Reward

_LONGEST_MESSAGE = 300  # characters; an exception may quote the whole completion


def prepare(reward: Reward, memory_bytes: int | None) -> None:
    """Initialise a worker, and import what `reward` needs outside of any sample's time limit.

    `memory_bytes` limits the worker's address space, so that an answer such as 9^9^9^9 cannot use up the machine's
    memory before its time limit. None sets no limit. If memory runs out, the system then ends the worker first, and not
    the learner.
    """
    if isinstance(reward, MathReward):
        reward.load()
    os.dup2(2, 1)  # what a function prints belongs into the log, and not among the results of `gvm score`
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)  # a worker is killed in the end, and its buffer is lost
    # pebble's own handler needs the interpreter, which a long integer power or a regex may not release.
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    with suppress(OSError):  # only Linux has this
        Path("/proc/self/oom_score_adj").write_text("1000")
    if memory_bytes is not None:
        resource.setrlimit(resource.RLIMIT_AS, (memory_bytes, memory_bytes))


def resident_bytes(pid: int) -> int:
    """Memory used by a process alone. 0 if the system does not report it, or if the process has ended."""
    with suppress(OSError, ValueError):
        _, resident, shared, *_ = map(int, Path(f"/proc/{pid}/statm").read_text().split())
        return (resident - shared) * resource.getpagesize()
    return 0


def judge(reward: Reward, completion: str, answer: Any) -> tuple[float | None, str]:
    """Judge one response: (reward, "") or, if the reward function failed, (None, an explanation).

    Exceptions are converted to one line of text here, because a user's exception class may not be picklable, and its
    message may quote a response with arbitrary content.
    """
    process = os.getpid()
    try:
        return _as_reward(reward(completion, answer))
    except (Exception, SystemExit) as error:  # noqa: BLE001 - a user's function may raise anything
        text = str(error)
        return None, _line(f"raised {type(error).__name__}" + (f": {text}" if text else ""))
    finally:
        if os.getpid() != process:
            os._exit(0)  # a copy that the function forked would go on as a second worker


def _as_reward(value: object) -> tuple[float | None, str]:
    if type(value).__name__ in ("BooleanTrue", "BooleanFalse"):  # sympy's, which are no numbers
        value = bool(value)
    if isinstance(value, str) or not hasattr(value, "__float__"):
        return None, _line(f"returned {value!r} ({type(value).__name__}); return a float or a bool")
    number = float(value)
    if not math.isfinite(number):
        return None, f"returned {number}; return a finite number"
    return number, ""


def _line(text: str) -> str:
    begun = text[: 10 * _LONGEST_MESSAGE]  # all of it may be megabytes, and count towards the time limit
    line = " ".join("".join(c if c.isprintable() else " " for c in begun).split())
    return line if len(line) <= _LONGEST_MESSAGE else f"{line[: _LONGEST_MESSAGE - 1]}…"
