"""Loads a part of the reward inside a worker process."""

import re
import resource
import socket
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from gvm_api.errors import SpecError
from gvm_api.spec.reward import Judge, RewardPart
from gvm_tasks.rewards import thinking
from gvm_tasks.rewards.context import Context, Response
from gvm_tasks.rewards.exact import ExactReward
from gvm_tasks.rewards.math import MathReward
from gvm_tasks.rewards.math.counted_nouns import last_user_text
from gvm_tasks.rewards.pattern import AnswerPattern
from gvm_tasks.rewards.python import PythonReward
from gvm_tasks.rewards.regex import RegexReward
from gvm_tasks.rewards.score import Score, as_score
from gvm_tasks.workers.serve import in_thread
from gvm_tasks.workers.text import CallError, raised

_MEMORY_BYTES = 4 * 2**30
"""Address space of a built-in reward, so that 9^9^9^9 cannot use up the machine's memory before its time limit. A
user's function may reserve far more than it uses, as GPU libraries do."""
_CONNECTED = threading.Event()
"""Set once a watched function has tried to connect to a server, whose calls may cost money."""


class RewardInfo(NamedTuple):
    """Facts about a reward that are only known in the process that has imported it."""

    checksum: str = ""
    columns: Sequence[str] | None = ()
    """See `PythonReward.columns`."""
    takes_lists: bool = False
    answer_parameter: str = ""
    """The parameter that gets the answer, unless the row has a column of that name. Empty without one."""
    inputs: str = ""
    """What a function's parameters get, in words."""
    defaults: Mapping[str, str] = {}
    """See `PythonReward.defaults`."""
    is_from_factory: bool = False


def load(
    part: RewardPart, field: str, has_threads: bool, is_watched: bool = False, passes_columns: bool = True
) -> tuple[Callable[..., Any], RewardInfo]:
    """The handler of (completion, answer, context). Imports happen here, outside any response's time limit.

    For a function that takes lists, the arguments may also be the `Response`s of a group. The result is then a list,
    with a text in place of each score that is faulty. If a function `is_watched`, a call without arguments tells
    whether it has connected to a server. For `passes_columns`, see `RunPins`.
    """
    if is_watched:
        sys.addaudithook(_note_connection)
    if part.type == "http":
        from gvm_tasks.rewards.service import HttpReward  # httpx would slow the start of all other workers

        service = HttpReward(part, field)

        async def ask(*arguments: Any) -> Score:
            return as_score(await service(*arguments))

        return ask, RewardInfo(columns=None)
    reward = build_reward(part, field, passes_columns=passes_columns)
    if isinstance(reward, PythonReward):
        info = RewardInfo(
            reward.checksum(),
            reward.columns(),
            reward.convention.kind == "trl",
            next((name for name, role in reward.convention.roles.items() if role == "answer"), ""),
            ", ".join(f"{name} gets the {role}" for name, role in reward.convention.roles.items()),
            reward.defaults(),
            reward.is_from_factory,
        )
        if reward.is_async:
            return partial(_call_function, reward), info

        def call(*arguments: Any) -> Any:
            return reward.run(_call_function(reward, *arguments))

        return (partial(in_thread, call) if has_threads else call), info
    resource.setrlimit(resource.RLIMIT_AS, (_MEMORY_BYTES, _MEMORY_BYTES))
    if isinstance(reward, MathReward):
        reward.load()
    return partial(_call_built_in, part, reward), RewardInfo(answer_parameter="answer")


def build_reward(spec: Judge, field: str = "reward", *, passes_columns: bool = True) -> Callable[..., object]:
    """The function of (completion, answer) for a spec, or for one of its parts, in this process.

    Raises:
        ValueError: a pattern or function cannot be used. The message names field, value and fix.
    """
    pattern = AnswerPattern(spec.pattern) if spec.pattern is not None and spec.type in ("math", "exact") else None
    include_thinking, ignore = thinking.is_included(spec), spec.ignore or ()
    match spec.type:
        case "math":
            return MathReward(
                pattern,
                bool(spec.require_order),
                ignores_case="case" in ignore,
                ignores_order="order" in ignore,
                include_thinking=include_thinking,
            )
        case "exact":
            return ExactReward(pattern, ignore, spec.needs_all_parts, include_thinking=include_thinking)
        case "regex":
            return RegexReward(spec.pattern or "", include_thinking=include_thinking)
        case "python":
            return PythonReward(spec, field, passes_columns=passes_columns)
        case _:
            raise SpecError(
                f"{field}.type", f"{spec.type} is no function of a response and its answer", "use a Verifier"
            )


def _call_built_in(part: Judge, reward: Callable[..., object], completion: str, answer: Any, context: Context) -> Score:
    if isinstance(reward, MathReward):
        reward = replace(reward, question=context.question)
    if isinstance(reward, MathReward | ExactReward):  # an instruction in the template may run into the last choice
        reward = replace(reward, offers=list(dict.fromkeys([last_user_text(context.question), context.shown])))
    frame = context.frame
    texts = _texts_to_judge(part, frame.for_built_in(completion), frame.stop)
    return as_score(any(reward(text, answer) for text in texts))


def _texts_to_judge(part: Judge, text: str, stop: str) -> list[str]:
    """A stop text spoils no answer, but it may complete one, as </answer> does."""
    if not (stop if part.pattern else stop.strip()):
        return [text]
    if part.pattern is None or part.type == "regex":
        return [text, text + stop]
    without_stop, with_stop = (_last_start(part.pattern, each) for each in (text, text + stop))
    if with_stop <= without_stop:
        return [text, text + stop]
    # The later answer counts, unless all of it is in the stop text, like the A of "A:".
    return [text] if without_stop >= 0 and with_stop >= len(text) else [text + stop]


def _last_start(pattern: str, text: str) -> int:
    """Where the last match begins, after any white space. -1 without a match."""
    return max((match.end() - len(match[0].lstrip()) for match in re.finditer(pattern, text)), default=-1)


def _note_connection(event: str, arguments: tuple[Any, ...]) -> None:
    is_tcp = event == "socket.connect" and arguments[0].family != socket.AF_UNIX
    if is_tcp or (event == "import" and arguments[0] == "grpc"):  # which has sockets of its own
        _CONNECTED.set()


async def _call_function(reward: PythonReward, *arguments: Any) -> Score | list[Score | str] | bool:
    if not arguments:
        return _CONNECTED.is_set()
    if isinstance(arguments[0], Response):
        return [raised(each) if isinstance(each, CallError) else each for each in await reward.score_group(arguments)]
    return as_score(await reward.score(*arguments))
