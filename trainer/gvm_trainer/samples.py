"""Prompts, samples and groups, as they travel through the loop: token IDs in, token IDs out.

Every sample is identified by (iteration, prompt, stage, index), so that repeated requests are recognised and nothing
counts twice.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Literal, Self

from gvm_api.stopping import StoppingRule
from gvm_trainer.prompt import Prompt as Prompt

Stage = Literal["pilot", "main"]
Outcome = Literal["accepted", "rejected", "timeout", "error"]
SampleKey = tuple[str, Stage, int]
"""Identifies a sample within an iteration: prompt ID, stage and index."""
TrainingKey = SampleKey | tuple[str, Literal["replay"], int]
"""Like SampleKey, with "replay" as the stage for a stored response from an earlier iteration."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Completion:
    """One sampled response, exactly as the server drew it.

    `token_ids` are those of the response, including the end-of-sequence token if there is one. `logprobs[t]` is log
    π(token t | prefix) at temperature 1 under `policy_version`, in nats.
    """

    prompt_id: str
    stage: Stage
    index: int
    token_ids: tuple[int, ...]
    logprobs: tuple[float, ...]
    text: str
    finish_reason: Literal["stop", "length"]
    policy_version: int

    @property
    def key(self) -> SampleKey:
        """Identifies the response within an iteration."""
        return (self.prompt_id, self.stage, self.index)

    def __post_init__(self) -> None:
        assert len(self.token_ids) == len(self.logprobs), "one logprob per token"


@dataclass(frozen=True, kw_only=True, slots=True)
class SequenceScore:
    """How the learner's policy scores a response."""

    logprobs: tuple[float, ...]
    """log π of each response token, in nats."""
    grad_norm: float | None
    """‖∇ Σ_t log π‖ over the monitored parameters; None if only log-probabilities were needed."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Sample:
    """A response and how it was judged.

    With the outcome "timeout" or "error" there is no reward. Such a sample is not a failure of the model: it is not
    used for training or for the acceptance rate, and is counted separately.
    """

    completion: Completion
    reward: float | None
    outcome: Outcome
    score: SequenceScore | None = None
    """None until the learner has scored the sample, or if no score is needed."""
    message: str = ""
    """Why the sample could not be judged, in one line."""

    @property
    def is_accepted(self) -> bool:
        """Whether the reward accepted the response."""
        return self.outcome == "accepted"

    @property
    def is_judged(self) -> bool:
        """Whether the reward could judge the response."""
        return self.reward is not None


@dataclass(frozen=True, kw_only=True, slots=True)
class Group:
    """A prompt of the iteration with its samples and everything known about it, from sampling to the records.

    Sampling adds samples, planning adds the prompt's estimates and its number of samples, and scoring adds a score to
    each sample. Gradients, metrics and records are computed from it.

    Example:
        group = Group(prompt=prompt)                                            # drawn for this iteration
        group = group.with_samples(pilot)                                       # 4 samples, 1 accepted
        group = replace(group, accept_rate=0.3, grad_norm=2.1, planned_size=6)  # the allocator's plan
        group = group.with_samples(main)                                        # 10 samples, 4 accepted
        group.num_judged, group.num_accepted, group.size("pilot")               # 10, 4, 4
    """

    prompt: Prompt
    samples: tuple[Sample, ...] = ()
    """Ordered by stage and index, independent of the order in which they arrived."""
    accept_rate: float = math.nan
    """The estimated acceptance rate p̂ when the samples were planned; NaN before that."""
    grad_norm: float = math.nan
    """The estimated gradient norm G when the samples were planned; NaN before that."""
    predicted_rate: float | None = None
    """p as predicted from the policy's hidden state of the prompt, without its own results; None if unused."""
    planned_size: int = 0
    """Number of second-stage samples in the plan."""
    rule: StoppingRule | None = None
    """The stopping rule; None if the number of samples was fixed beforehand."""
    needs_both_verdicts: bool = False
    """Whether the prompt is left out of the update if all its results are alike."""

    @property
    def num_judged(self) -> int:
        """Number of judged samples, n in the estimators."""
        return sum(sample.is_judged for sample in self.samples)

    @property
    def num_accepted(self) -> int:
        """Number of accepted samples, k in the estimators."""
        return sum(sample.is_accepted for sample in self.samples)

    @property
    def opening(self) -> tuple[Sample, ...]:
        """The samples of the first round, which were drawn before any result could stop sampling.

        Their accepted share estimates p without bias. The share over all samples does not: if a success ends the
        sampling, prompts that fail get more samples, and among prompts with equal estimates these are the harder ones.
        """
        return self.samples if self.rule is None else self.samples[: self.rule.first_round]

    def of_stage(self, stage: Stage) -> tuple[Sample, ...]:
        """The samples of one stage."""
        return tuple(sample for sample in self.samples if sample.completion.stage == stage)

    def size(self, stage: Stage) -> int:
        """Number of samples of one stage, judged or not."""
        return len(self.of_stage(stage))

    def with_samples(self, more: tuple[Sample, ...]) -> Self:
        """The group with additional samples."""
        return replace(self, samples=self.samples + more)

    def with_each(self, change: Callable[[Sample], Sample]) -> Self:
        """The group with a function applied to every sample."""
        return replace(self, samples=tuple(change(sample) for sample in self.samples))


@dataclass(frozen=True, kw_only=True, slots=True)
class TrainingSample:
    """A response to train on. The loss multiplies each of its tokens by `weight` and `advantage`.

    Example: one of two accepted samples of a prompt, with 4 prompts and T0 = 100:
        TrainingSample(key=("17", "main", 0), prompt_token_ids=(1, 5), response_token_ids=(7, 2),
                       old_logprobs=(-0.1, -0.2), rollout_logprobs=(-0.1, -0.2), advantage=1.0,
                       weight=1 / (4 * 2 * 100))
    """

    key: TrainingKey
    prompt_token_ids: tuple[int, ...]
    response_token_ids: tuple[int, ...]
    old_logprobs: tuple[float, ...]
    """log π_old of each response token in nats, the denominator of the importance ratio."""
    rollout_logprobs: tuple[float, ...]
    """log π of each response token in nats, as computed by the server that sampled it."""
    advantage: float
    weight: float
