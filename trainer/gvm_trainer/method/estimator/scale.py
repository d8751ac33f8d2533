"""Gives the loss the scale that it has in TRL, for policy gvm_auto. Pure.

The weights of `weighting` average over all considered prompts, as if each had responses at the limit. TRL averages
over what was sampled. One factor for a whole iteration makes up the difference, so that `maxGradNorm` and `adamEpsilon`
mean what they mean there, however many prompts are skipped and however short the responses are.
"""

from collections.abc import Sequence

from gvm_tasks.datatypes.samples import Group
from gvm_trainer.method.estimator.weighting import Estimator, StoredResponse


def trl_scale(
    groups: Sequence[Group], replayed: Sequence[StoredResponse], estimator: Estimator, *, group_size: int = 1
) -> float:
    """The factor for the weights of an iteration's samples.

    With it, prompt_mean and token_mean are TRL's `loss_type` dapo, and sequence_mean is its grpo.

    Example: of 1,024 prompts, 32 were sampled, with responses of 50 tokens on average and a limit of 200. Without the
    factor, prompt_mean divides by 1,024 · 200, and TRL by 32 · 50, so the factor is 128.

    Args:
        groups: all considered prompts.
        replayed: the stored responses that are trained on too. Each counts as a prompt.
        estimator: the one that gave the weights.
        group_size: the plan's `width`. With a fitted baseline, a group has the weight of that many prompts.
    """
    if estimator.weighting == "token_mean":
        return 1.0
    sampled, num_considered = [group for group in groups if group.rollouts], len(groups) + len(replayed)
    worth = 1 if estimator.baseline is None else group_size
    if estimator.weighting == "sequence_mean":
        return num_considered / max(worth * len(sampled) + len(replayed), 1)
    num_tokens = worth * sum(_mean_length(group, estimator) for group in sampled)
    num_tokens += sum(stored.rollout.num_trained for stored in replayed)
    return num_considered * estimator.response_length / num_tokens if num_tokens else 1.0


def _mean_length(group: Group, estimator: Estimator) -> float:
    kept = [r for r in group.rollouts if not (estimator.masks_truncated and r.finish_reason == "length")]
    return sum(rollout.num_trained for rollout in kept) / len(group.rollouts)
