"""Creates the rewards that are functions of a response and its answer."""

from collections.abc import Callable

from gvm_api.spec.reward import Judge
from gvm_trainer.rewards import thinking
from gvm_trainer.rewards.exact import ExactReward
from gvm_trainer.rewards.math import MathReward
from gvm_trainer.rewards.pattern import AnswerPattern
from gvm_trainer.rewards.python import PythonReward
from gvm_trainer.rewards.regex import RegexReward

Reward = Callable[..., object]
"""reward(completion, answer) → a float or a bool."""


def build_reward(spec: Judge, field: str = "reward") -> Reward:
    """Create the reward of a spec, or of one of its parts, in this process.

    Raises:
        ValueError: a pattern or function cannot be used. The message names field, value and fix.
    """
    pattern = AnswerPattern(spec.pattern) if spec.pattern is not None and spec.type in ("math", "exact") else None
    include_thinking = thinking.is_included(spec)
    match spec.type:
        case "math":
            return MathReward(pattern, bool(spec.require_order), include_thinking=include_thinking)
        case "exact":
            return ExactReward(pattern, include_thinking=include_thinking)
        case "regex":
            return RegexReward(spec.pattern, include_thinking=include_thinking)
        case "python":
            return PythonReward(spec.function or "", include_thinking, spec.arguments, field, spec.signature)
        case _:
            raise ValueError(f"{field}.type: {spec.type} is no function of a response and its answer; use a Verifier")
