"""The recommended settings, for `gvm init`, `gvm validate`, `gvm probe` and the manual. Pure.

docs/convergence.md has the evidence for them.
"""

from typing import Any

from gvm_api.rounds import GROUP

POLICY = "gvm_select"
CHOSEN_SHARE = 1 / 8
"""The share of the considered prompts that are sampled."""
MIN_VISITS = 2
"""With fewer visits per prompt, most choices are among prompts about which nothing is known."""
ADAM_EPSILON = 1e-15
TYPICAL_LENGTH_SHARE = 0.25
"""Assumed mean length of a response, as a share of `rollout.maxResponseTokens`."""


def recommended_settings(algorithm: str = "grpo", samples_per_prompt: float | None = None) -> dict[str, dict[str, Any]]:
    """Fields by their section of the spec, for grpo or raftpp. A small data set needs its own `samples_per_prompt`."""
    width = group_size(algorithm)
    per_prompt = samples_per_prompt or width * CHOSEN_SHARE
    # RAFT++ chooses its width and replay by their cost.
    replay, cost = ({"replay": {"responsesPerIteration": 0}}, {}) if algorithm == "grpo" else ({}, {"cost": "total"})
    return {
        "algorithm": {"name": algorithm, **replay},
        "allocation": {"policy": POLICY, **cost, "samplesPerPrompt": per_prompt, "measureVariance": False},
        "learner": {"adamEpsilon": ADAM_EPSILON, "maxGradNorm": max_grad_norm(per_prompt / width)},
    }


def group_size(algorithm: str) -> int:
    """Samples of each chosen prompt, for grpo or raftpp."""
    return GROUP if algorithm == "grpo" else 1


def max_grad_norm(chosen_share: float, length_share: float = TYPICAL_LENGTH_SHARE) -> float:
    """The `learner.maxGradNorm` that corresponds to TRL's `max_grad_norm` of 1, to two digits.

    TRL divides the loss by the tokens that were sampled. `weights: prompt_mean` divides it by the tokens that all
    considered prompts would have at the response limit, so the same gradient is shorter by both shares.

    Args:
        chosen_share: the share of the considered prompts that are sampled.
        length_share: the mean length of a response divided by the limit.
    """
    return float(f"{chosen_share * length_share:.2g}")
