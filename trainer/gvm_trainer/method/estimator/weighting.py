"""Turns groups of judged rollouts of unequal size into a flat list of training samples, and sets their weights.

The loss is Σ_a weight_a Σ_t ℓ(a, t). Only `training_samples` sets a weight, and nothing after it divides by a count.

With m prompts in the mini-batch (including those without samples) and a constant length T0, the weightings are:

    prompt_mean    1/(m·T0) for each prompt. The advantage divides it among the prompt's rollouts, by the number of
                   accepted ones (RAFT, RAFT++) or of judged ones (all others). T0 does not change the objective, and
                   gives it the scale of a token mean.
    sequence_mean  the same with each response's own length in place of T0, as in GRPO (arXiv 2402.03300).
    token_mean     1/(response tokens of the mini-batch's training samples), the weights of the paper's code.

Tokens that a constraint forced do not count in these lengths.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from gvm_api.selection import accepted_weight
from gvm_api.spec.training import Weighting as Weighting
from gvm_tasks.datatypes.samples import Group, Prompt, Rollout, TrainingSample
from gvm_trainer.method.baselines.baseline import Baseline
from gvm_trainer.method.estimator.advantages.base import Advantage

Strata = list[tuple[float, tuple[Rollout, ...]]]
"""The parts of a group whose rollouts are compared with each other, each with its share of the prompt's weight."""


def single_stratum(group: Group) -> Strata:
    """All rollouts of a prompt are compared with each other."""
    return [(1.0, group.rollouts)]


@dataclass(frozen=True, kw_only=True, slots=True)
class StoredResponse:
    """An accepted rollout that is kept for replay, and the iteration that it was drawn for."""

    prompt: Prompt
    rollout: Rollout
    iteration: int


@dataclass(frozen=True, kw_only=True, slots=True)
class Estimator:
    """How rollouts become a gradient estimate. Fixed before any of them is drawn."""

    advantage: Advantage
    baseline: Baseline | None = None
    """Subtracted from the advantages, if they are plain rewards. It is fitted again after each iteration."""
    weighting: Weighting = "prompt_mean"
    strata: Callable[[Group], Strata] = single_stratum
    """Given by the schedule. The shares must not depend on results."""
    response_length: int = 1
    """T0, the limit of a response's tokens in the run's first iteration."""
    keeps_zero_advantage: bool = False
    """Whether rollouts with advantage 0 are kept, because another term such as a KL loss uses them."""
    masks_truncated: bool = False
    """Whether rollouts that were cut off are left out, after they were compared with the others."""
    old_logprobs: Literal["learner", "rollout"] = "rollout"
    """Source of log π_old. The server's is used if the learner has not scored the rollout."""

    def __post_init__(self) -> None:
        if self.response_length < 1:
            raise ValueError(f"response_length is {self.response_length}: give a number of tokens, 1 or more")


def training_samples(
    groups: Sequence[Group],
    estimator: Estimator,
    *,
    focus: float = 0.0,
    group_size: int = 1,
    replayed: Sequence[StoredResponse] = (),
    scale: float = 1.0,
) -> list[TrainingSample]:
    """The samples of a mini-batch, with their advantages and weights.

        weight = share of the mini-batch · thinning / tokens · group size · share of new prompts · scale

    Example: 8 prompts were considered, two were sampled twice each, and 2 stored responses are replayed. The job has
    prompt_mean with T0 = 100 and a fitted baseline, and `trl_scale` is 5. For a response that thinning kept with
    probability ¼:

        share of the mini-batch  1/8 · 1/2  its prompt is one of 8, and it is one of that prompt's 2 responses
        thinning                 4          it also stands for the 3 like it that were dropped
        tokens                   100
        group size               2          a pair stands for two prompts with one sample each
        share of new prompts     8/10       each stored response counts as one more prompt
        weight                   1/16 · 4 / 100 · 2 · 8/10 · 5 = 0.02

    A stored response has the weight of a prompt's only sample, 1/10 / 100 · 5 = 0.005.

    Args:
        groups: every prompt of the mini-batch, including those without rollouts.
        estimator: advantage and weighting.
        focus: the plan's focus. Above 0, RAFT's advantages are the `accepted_weight` of their prompt.
        group_size: the plan's `width`. It only counts with a fitted baseline, whose gradient would otherwise shrink
            when the groups grow, so that Adam, which remembers earlier gradients, would take smaller steps.
        replayed: stored responses, one for each further prompt. They keep the log-probabilities of the policy that
            drew them, so losses with a ratio apply importance weights.
        scale: one factor for the whole iteration, see `trl_scale`.
    """
    baseline, is_token_mean = estimator.baseline, estimator.weighting == "token_mean"
    graded = _graded(groups, estimator, focus)
    kept = [each for each in graded if _is_trained_on(each, estimator)]
    # Tokens that are not trained on count too, so that dropping a response never raises the weight of another.
    common_tokens = sum(each.rollout.num_trained for each in graded) if is_token_mean else estimator.response_length
    # The mean is over tokens or over prompts.
    num_new = sum(each.rollout.num_trained for each in kept) if is_token_mean else len(groups)
    num_all = num_new + sum(stored.rollout.num_trained if is_token_mean else 1 for stored in replayed)

    def tokens(rollout: Rollout) -> int:
        return rollout.num_trained if estimator.weighting == "sequence_mean" else common_tokens

    samples = []
    for group, rollout, advantage, share in kept:
        thinning, num_prompts = (1.0, 1) if baseline is None else (baseline.factor(rollout), group_size)
        weight = share * thinning / tokens(rollout) * num_prompts * (num_new / num_all) * scale
        sample = TrainingSample.of(group.prompt, rollout, advantage=advantage, weight=weight)
        if estimator.old_logprobs == "learner" and rollout.score is not None:
            sample = replace(sample, old_logprobs=rollout.score.logprobs)
        samples.append(sample if baseline is None else baseline.subtract_from(sample))
    for stored in replayed:
        weight = 1.0 / (num_all if is_token_mean else num_all * tokens(stored.rollout)) * scale
        sample = TrainingSample.of(stored.prompt, stored.rollout, advantage=1.0, weight=weight)
        samples.append(replace(sample, key=(stored.prompt.id, "replay", stored.rollout.index)))
    return samples


class _Graded(NamedTuple):
    group: Group
    rollout: Rollout
    advantage: float
    share: float
    """Of the mini-batch. 1 with token_mean, where only tokens count."""


def _graded(groups: Sequence[Group], estimator: Estimator, focus: float) -> list[_Graded]:
    is_token_mean = estimator.weighting == "token_mean"
    strata = [(group, share, rollouts) for group in groups for share, rollouts in estimator.strata(group)]
    if is_token_mean and any(share != 1.0 for _, share, _ in strata):
        raise ValueError("weighting token_mean cannot weigh stages: set pilot_reuse to pooled or discard")
    graded = [
        _Graded(group, rollout, advantage, 1.0 if is_token_mean else share / len(groups) / divisor)
        for group, share, rollouts in strata
        for rollout, advantage, divisor in estimator.advantage.grade(rollouts)
        if not (estimator.masks_truncated and rollout.finish_reason == "length")
    ]
    if focus and not estimator.advantage.trains_on_rejected:
        return [each._replace(advantage=accepted_weight(each.group.accept_rate, focus)) for each in graded]
    return graded


def _is_trained_on(graded: _Graded, estimator: Estimator) -> bool:
    if not graded.rollout.num_trained:
        return False
    if estimator.baseline is not None:  # the advantage is still the reward, so 0 does not mean "no gradient"
        return bool(estimator.baseline.factor(graded.rollout))
    return graded.advantage != 0.0 or estimator.keeps_zero_advantage
