"""The recommended settings, for `gvm init`, `gvm validate`, `gvm probe` and the manual. Pure.

docs/convergence.md has the evidence for them.
"""

from gvm_api.spec import JobSpec
from gvm_api.spec.policies import CHOSEN_SHARE as CHOSEN_SHARE
from gvm_api.spec.policies import GROUP

POLICY, BASELINE = "gvm_auto", "weighted"
MIN_VISITS = 2
"""With fewer visits per prompt, most choices of a policy without predictions are among unknown prompts."""
ADAM_EPSILON = 1e-15
LEARNING_RATE, ADAPTER_LEARNING_RATE = 1e-6, 3e-5
"""For models of a billion parameters or more, with a warm-up. docs/tuning.md has the published sweeps."""
TYPICAL_LENGTH_SHARE = 0.25
"""Assumed mean length of a response, as a share of `rollout.maxResponseTokens`."""


def usual_learning_rate(spec: JobSpec) -> float:
    """The rate to begin with for the weights that the job trains."""
    return LEARNING_RATE if spec.model.lora is None else ADAPTER_LEARNING_RATE


def is_rate_too_low(spec: JobSpec) -> bool:
    """Whether the job has at most a tenth of the usual rate, which is below all that published runs learn with."""
    return round(usual_learning_rate(spec) / spec.learner.learning_rate) >= 10


def group_size(algorithm: str) -> int:
    """Samples of each chosen prompt, for grpo or raftpp."""
    return GROUP if algorithm == "grpo" else 1


def max_grad_norm(chosen_share: float, length_share: float = TYPICAL_LENGTH_SHARE) -> float:
    """The `learner.maxGradNorm` that equals TRL's `max_grad_norm` of 1 without policy gvm_auto, to two digits.

    TRL divides the loss by the tokens that were sampled. `weights: prompt_mean` divides it by the tokens that all
    considered prompts would have at the response limit, so the same gradient is shorter by both shares.

    Args:
        chosen_share: the share of the considered prompts that are sampled.
        length_share: the mean length of a response divided by the limit.
    """
    return float(f"{chosen_share * length_share:.2g}")
