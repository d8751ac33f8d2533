"""Converts groups of judged samples of unequal size to a flat list of training samples with explicit weights.

The loss is Σ_a weight_a Σ_t ℓ(a, t), and nothing after this module divides by a count. How a prompt's own samples are
weighted is up to the algorithm, see `algorithms`.

Weights, with m prompts in the mini-batch (including those without accepted samples) and a constant length T0:

    prompt_mean    1/(m·T0) for each prompt. The algorithm divides it among the prompt's samples, by the number of
                   accepted ones (RAFT, RAFT++) or of judged ones (all others). T0 does not change the objective, and
                   gives it the scale of a token mean.
    sequence_mean  the same with each response's own length in place of T0, as in GRPO (arXiv 2402.03300).
    token_mean     1/(response tokens of the mini-batch's training samples), the weights of the paper's code.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from gvm_api.spec import AlgorithmName
from gvm_trainer.estimator.algorithms import ALGORITHMS
from gvm_trainer.samples import Group, Prompt, Sample, TrainingSample

Weighting = Literal["prompt_mean", "sequence_mean", "token_mean"]
PilotReuse = Literal["pooled", "fixed", "discard"]


@dataclass(frozen=True, kw_only=True, slots=True)
class Estimator:
    """How samples become a gradient estimate. Fixed before any sample is drawn."""

    algorithm: AlgorithmName
    weighting: Weighting = "prompt_mean"
    pilot_reuse: PilotReuse = "pooled"
    """`pooled`: both stages form one group, which is sound if n_i does not depend on this pilot's gradient norms.
    `fixed`: each stage is a group with a constant weight, which is sound however n_i was chosen. `discard`: the pilot
    is not trained on."""
    pilot_weight: float | None = None
    """Weight of the pilot under `fixed`, see `fixed_pilot_weight`. A constant that never depends on the data."""
    response_length: int = 1
    """T0, the largest possible number of tokens in a response."""
    keeps_zero_advantage: bool = False
    """Whether samples with advantage 0 are kept, because another term such as a KL loss uses them."""
    masks_truncated: bool = False
    """Whether responses that were cut off are left out, after they were compared with the others."""
    old_logprobs: Literal["learner", "rollout"] = "rollout"
    """Source of a sample's log π_old. The server's is used if the learner has not scored the sample."""

    def __post_init__(self) -> None:
        if self.response_length < 1:
            raise ValueError(f"response_length is {self.response_length}: give a number of tokens, 1 or more")
        if self.pilot_reuse == "fixed":
            if self.weighting == "token_mean":
                raise ValueError("weighting token_mean cannot weigh stages: set pilot_reuse to pooled or discard")
            if self.pilot_weight is None or not 0.0 <= self.pilot_weight <= 1.0:
                raise ValueError(f"pilot_weight is {self.pilot_weight}: pilot_reuse 'fixed' needs one in [0, 1]")


def fixed_pilot_weight(pilot_samples: float, mean_main_samples: float) -> float:
    """N'/(N' + n̄₂), the pilot's share of a prompt's average number of samples."""
    if pilot_samples < 0 or mean_main_samples < 0 or pilot_samples + mean_main_samples == 0:
        raise ValueError(
            f"pilot_samples is {pilot_samples} and mean_main_samples {mean_main_samples}: "
            "give numbers of 0 or more, not both 0"
        )
    return pilot_samples / (pilot_samples + mean_main_samples)


def training_samples(groups: Sequence[Group], estimator: Estimator) -> list[TrainingSample]:
    """The samples of a mini-batch to train on, with their advantages and weights.

    Args:
        groups: every prompt of the mini-batch, including those without samples, except filtered ones (see
            `unfiltered`). A stage counts as drawn for a prompt if it has any sample, whatever the result.
        estimator: algorithm, weights and reuse of the pilot.
    """
    if estimator.weighting == "token_mean" and any(group.rule is not None for group in groups):
        raise ValueError("weighting token_mean cannot weigh prompts that stop by a rule: set it to prompt_mean")
    graded = [
        (group.prompt, sample, advantage, share / len(groups) / divisor)
        for group in groups
        for share, samples in _stage_groups(group, estimator)
        for sample, advantage, divisor in ALGORITHMS[estimator.algorithm].grade(samples, group.rule)
        if not (estimator.masks_truncated and sample.completion.finish_reason == "length")
    ]
    num_tokens = sum(len(sample.completion.token_ids) for _, sample, _, _ in graded)
    if estimator.weighting == "token_mean":
        graded = [(prompt, sample, advantage, 1.0) for prompt, sample, advantage, _ in graded]
    common = num_tokens if estimator.weighting == "token_mean" else estimator.response_length
    by_length = estimator.weighting == "sequence_mean"
    return [
        _training_sample(
            prompt,
            sample,
            advantage,
            weight / (len(sample.completion.token_ids) if by_length else common),
            estimator.old_logprobs,
        )
        for prompt, sample, advantage, weight in graded
        if sample.completion.token_ids and (advantage != 0.0 or estimator.keeps_zero_advantage)
    ]


def trained_on(groups: Sequence[Group], algorithm: AlgorithmName) -> list[Sample]:
    """The samples that an algorithm can train on: accepted ones, and rejected ones if it compares the two."""
    with_rejected = ALGORITHMS[algorithm].trains_on_rejected
    return [s for group in groups for s in group.samples if s.is_accepted or (with_rejected and s.is_judged)]


def unfiltered(groups: Sequence[Group], algorithm: AlgorithmName) -> list[Group]:
    """The groups that an update averages over.

    These are all groups, except those whose results are alike if policy dapo_filter removes them. Algorithms that
    compare responses do so by their rewards, which can differ although all are accepted or all rejected.
    """
    compares = ALGORITHMS[algorithm].trains_on_rejected
    return [group for group in groups if not (group.needs_both_verdicts and _are_alike(group, compares))]


def _are_alike(group: Group, compares_rewards: bool) -> bool:
    if compares_rewards:
        return len({sample.reward for sample in group.samples if sample.is_judged}) < 2
    return group.num_accepted in (0, group.num_judged)


def _stage_groups(group: Group, estimator: Estimator) -> list[tuple[float, tuple[Sample, ...]]]:
    """The groups into which a prompt's samples are divided, each with its constant share of the prompt's weight."""
    pilot, main = group.of_stage("pilot"), group.of_stage("main")
    if estimator.pilot_reuse == "discard":
        return [(1.0, main)]
    if estimator.pilot_reuse == "pooled" or not pilot or not main:
        return [(1.0, pilot + main)]
    assert estimator.pilot_weight is not None, "validated with the estimator"
    return [(estimator.pilot_weight, pilot), (1.0 - estimator.pilot_weight, main)]


def _training_sample(
    prompt: Prompt, sample: Sample, advantage: float, weight: float, old_logprobs: Literal["learner", "rollout"]
) -> TrainingSample:
    completion = sample.completion
    score = sample.score if old_logprobs == "learner" else None
    return TrainingSample(
        key=completion.key,
        prompt_token_ids=prompt.token_ids,
        response_token_ids=completion.token_ids,
        old_logprobs=completion.logprobs if score is None else score.logprobs,
        rollout_logprobs=completion.logprobs,
        advantage=advantage,
        weight=weight,
    )
