"""The `math` reward: `answers` finds what a reply declares, `grammar` parses it, and `equality` compares it."""

from gvm_trainer.rewards.math.references import is_mathematics, reference_remarks
from gvm_trainer.rewards.math.reward import MathReward

__all__ = ["MathReward", "is_mathematics", "reference_remarks"]
