"""Converts TRL's and verl's limit on the gradient norm to the scale of a job with gvm_select. Pure."""

TYPICAL_LENGTH_SHARE = 0.25
"""Assumed mean length of a response, as a share of `rollout.maxResponseTokens`."""


def max_grad_norm(chosen_share: float, length_share: float = TYPICAL_LENGTH_SHARE) -> float:
    """The `learner.maxGradNorm` that corresponds to TRL's `max_grad_norm` of 1, to two digits.

    TRL divides the loss by the tokens that were sampled. `weights: prompt_mean` divides it by the tokens that all
    considered prompts would have at the response limit, so the same gradient is shorter by both shares.

    Args:
        chosen_share: the share of the considered prompts that are sampled.
        length_share: the mean length of a response divided by the limit.
    """
    return float(f"{chosen_share * length_share:.2g}")
