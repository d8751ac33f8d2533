"""Converts groups of judged rollouts of unequal size to a flat list of training samples with explicit weights.

The loss is Σ_a weight_a Σ_t ℓ(a, t), and nothing after this module divides by a count. How a prompt's own rollouts are
weighted is up to the advantage, see `advantages`.

Weights, with m prompts in the mini-batch (including those without accepted samples) and a constant length T0:

    prompt_mean    1/(m·T0) for each prompt. The advantage divides it among the prompt's rollouts, by the number of
                   accepted ones (RAFT, RAFT++) or of judged ones (all others). T0 does not change the objective, and
                   gives it the scale of a token mean.
    sequence_mean  the same with each response's own length in place of T0, as in GRPO (arXiv 2402.03300).
    token_mean     1/(response tokens of the mini-batch's training samples), the weights of the paper's code.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Literal, Protocol

from gvm_api.selection import accepted_weight
from gvm_api.spec.training import Weighting as Weighting
from gvm_tasks.datatypes.samples import Group, Rollout, TrainingSample
from gvm_trainer.method.estimator.advantages.base import Advantage

Strata = list[tuple[float, tuple[Rollout, ...]]]
"""The parts of a group whose rollouts are compared with each other, each with its share of the prompt's weight."""


def single_stratum(group: Group) -> Strata:
    """All rollouts of a prompt are compared with each other."""
    return [(1.0, group.rollouts)]


class FittedBaseline(Protocol):
    """A baseline that is learned from earlier iterations, and has been prepared for the rollouts of this one."""

    def factor(self, rollout: Rollout) -> float:
        """The factor on a rollout's weight; 0 leaves it out."""

    def subtract_from(self, sample: TrainingSample) -> TrainingSample:
        """The sample with the baseline subtracted from its advantages."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Estimator:
    """How rollouts become a gradient estimate. Fixed before any of them is drawn."""

    advantage: Advantage
    baseline: FittedBaseline | None = None
    """Subtracted from the advantages, if they are plain rewards. It is fitted again after each iteration."""
    weighting: Weighting = "prompt_mean"
    strata: Callable[[Group], Strata] = single_stratum
    """Given by the schedule. The shares must not depend on results."""
    response_length: int = 1
    """T0, the largest possible number of tokens in a response."""
    keeps_zero_advantage: bool = False
    """Whether rollouts with advantage 0 are kept, because another term such as a KL loss uses them."""
    masks_truncated: bool = False
    """Whether rollouts that were cut off are left out, after they were compared with the others."""
    old_logprobs: Literal["learner", "rollout"] = "rollout"
    """Source of log π_old. The server's is used if the learner has not scored the rollout."""

    def __post_init__(self) -> None:
        if self.response_length < 1:
            raise ValueError(f"response_length is {self.response_length}: give a number of tokens, 1 or more")


def training_samples(groups: Sequence[Group], estimator: Estimator, *, focus: float = 0.0) -> list[TrainingSample]:
    """The rollouts of a mini-batch to train on, with their advantages and weights.

    Args:
        groups: every prompt of the mini-batch, including those without rollouts.
        estimator: advantage and weights.
        focus: the plan's focus. Above 0, RAFT's advantages are the `accepted_weight` of their prompt.
    """
    strata = [(group, share, rollouts) for group in groups for share, rollouts in estimator.strata(group)]
    if estimator.weighting == "token_mean" and any(share != 1.0 for _, share, _ in strata):
        raise ValueError("weighting token_mean cannot weigh stages: set pilot_reuse to pooled or discard")
    graded = [
        (group, rollout, advantage, share / len(groups) / divisor)
        for group, share, rollouts in strata
        for rollout, advantage, divisor in estimator.advantage.grade(rollouts)
        if not (estimator.masks_truncated and rollout.finish_reason == "length")
    ]
    if focus and not estimator.advantage.trains_on_rejected:
        graded = [(g, rollout, accepted_weight(g.accept_rate, focus), weight) for g, rollout, _, weight in graded]
    num_tokens = sum(rollout.num_generated for _, rollout, _, _ in graded)
    if estimator.weighting == "token_mean":
        graded = [(group, rollout, advantage, 1.0) for group, rollout, advantage, _ in graded]
    common = num_tokens if estimator.weighting == "token_mean" else estimator.response_length
    by_length = estimator.weighting == "sequence_mean"
    if (baseline := estimator.baseline) is not None:
        graded = [
            (group, rollout, advantage, weight * factor)
            for group, rollout, advantage, weight in graded
            if (factor := baseline.factor(rollout))
        ]
    keeps_zero = estimator.keeps_zero_advantage or baseline is not None
    return [
        _training_sample(
            group, rollout, advantage, weight / (rollout.num_generated if by_length else common), estimator
        )
        for group, rollout, advantage, weight in graded
        if rollout.num_generated and (advantage != 0.0 or keeps_zero)
    ]


def _training_sample(
    group: Group, rollout: Rollout, advantage: float, weight: float, estimator: Estimator
) -> TrainingSample:
    sample = TrainingSample.of(group.prompt, rollout, advantage=advantage, weight=weight)
    if estimator.baseline is not None:
        sample = estimator.baseline.subtract_from(sample)
    if estimator.old_logprobs == "learner" and rollout.score is not None:
        return replace(sample, old_logprobs=rollout.score.logprobs)
    return sample
