"""The `math` reward: `answers` finds what a reply declares, `grammar` parses it, and `equality` compares it."""

from gvm_tasks.rewards.math.references import is_mathematics
from gvm_tasks.rewards.math.reward import MathReward

__all__ = ["MathReward", "is_mathematics"]
