"""Loads a part of the reward inside a worker process."""

import resource
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from gvm_api.errors import SpecError
from gvm_api.spec.reward import Judge, RewardPart
from gvm_trainer.rewards import thinking
from gvm_trainer.rewards.context import Context
from gvm_trainer.rewards.exact import ExactReward
from gvm_trainer.rewards.math import MathReward
from gvm_trainer.rewards.pattern import AnswerPattern
from gvm_trainer.rewards.python import PythonReward
from gvm_trainer.rewards.regex import RegexReward
from gvm_trainer.rewards.score import Score, as_score
from gvm_trainer.rewards.signature import Occasion
from gvm_trainer.workers.serve import in_thread

_MEMORY_BYTES = 4 * 2**30
"""Address space of a built-in reward, so that 9^9^9^9 cannot use up the machine's memory before its time limit. A
user's function may reserve far more than it uses, as GPU libraries do."""


class RewardInfo(NamedTuple):
    """Facts about a reward that are only known in the process that has imported it."""

    checksum: str = ""
    needs_answer: bool = True
    warnings: Mapping[Occasion, str] = {}
    columns: Sequence[str] | None = ()
    """See `PythonReward.columns`."""


def load(part: RewardPart, field: str, has_threads: bool) -> tuple[Callable[..., Any], RewardInfo]:
    """The handler of (completion, answer, context). Imports happen here, outside any response's time limit."""
    if part.type == "http":
        from gvm_trainer.rewards.service import HttpReward  # httpx would slow the start of all other workers

        service = HttpReward(part, field)

        async def ask(*arguments: Any) -> Score:
            return as_score(await service(*arguments))

        return ask, RewardInfo(needs_answer=False, columns=None)
    reward = build_reward(part, field)
    if isinstance(reward, PythonReward):
        info = RewardInfo(reward.checksum(), reward.convention.needs_answer, reward.warnings, reward.columns())
        if reward.is_async:
            return partial(_await_function, reward), info
        call = partial(_call_function, reward)
        return (partial(in_thread, call) if has_threads else call), info
    resource.setrlimit(resource.RLIMIT_AS, (_MEMORY_BYTES, _MEMORY_BYTES))
    if isinstance(reward, MathReward):
        reward.load()
        return partial(_call_math, reward), RewardInfo()
    return (lambda completion, answer, _: as_score(reward(completion, answer))), RewardInfo()


def build_reward(spec: Judge, field: str = "reward") -> Callable[..., object]:
    """The function of (completion, answer) for a spec, or for one of its parts, in this process.

    Raises:
        ValueError: a pattern or function cannot be used. The message names field, value and fix.
    """
    pattern = AnswerPattern(spec.pattern) if spec.pattern is not None and spec.type in ("math", "exact") else None
    include_thinking = thinking.is_included(spec)
    match spec.type:
        case "math":
            ignores_case = "case" in (spec.ignore or ())
            return MathReward(
                pattern, bool(spec.require_order), ignores_case=ignores_case, include_thinking=include_thinking
            )
        case "exact":
            return ExactReward(pattern, spec.ignore or (), include_thinking=include_thinking)
        case "regex":
            return RegexReward(spec.pattern, include_thinking=include_thinking)
        case "python":
            return PythonReward(spec.function or "", include_thinking, spec.arguments, field, spec.signature)
        case _:
            raise SpecError(
                f"{field}.type", f"{spec.type} is no function of a response and its answer", "use a Verifier"
            )


def _call_math(reward: MathReward, completion: str, answer: Any, context: Context) -> Score:
    return as_score(reward.asked(context.question)(completion, answer))


def _call_function(reward: PythonReward, completion: str, answer: Any, context: Context) -> Score:
    return as_score(reward(completion, answer, context))


async def _await_function(reward: PythonReward, completion: str, answer: Any, context: Context) -> Score:
    return as_score(await reward(completion, answer, context))
