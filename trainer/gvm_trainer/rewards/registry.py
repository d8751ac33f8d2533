"""Creates the reward that the spec asks for."""

from collections.abc import Callable
from typing import Any, assert_never

from gvm_api.spec import RewardSpec
from gvm_trainer.rewards import thinking
from gvm_trainer.rewards.exact import ExactReward
from gvm_trainer.rewards.math import MathReward
from gvm_trainer.rewards.pattern import AnswerPattern
from gvm_trainer.rewards.python import PythonReward
from gvm_trainer.rewards.regex import RegexReward

Reward = Callable[[str, Any], object]
"""reward(completion, answer) → a float or a bool. Must be picklable, because it is sent to the workers."""


def build_reward(spec: RewardSpec) -> Reward:
    """Create the reward of a spec.

    Raises:
        ValueError: a pattern or function cannot be used. The message names field, value and fix.
    """
    pattern = AnswerPattern(spec.pattern) if spec.pattern is not None and spec.type in ("math", "exact") else None
    include_thinking = thinking.is_included(spec)
    match spec.type:
        case "math":
            return MathReward(pattern, include_thinking=include_thinking)
        case "exact":
            return ExactReward(pattern, include_thinking=include_thinking)
        case "regex":
            return RegexReward(spec.pattern, include_thinking=include_thinking)
        case "python":
            reward = PythonReward(spec.function, include_thinking)
            reward.check_signature()
            return reward
        case _:
            assert_never(spec.type)
