"""The metrics of one iteration: one line of metrics.jsonl, and the only code that reads and writes it.

The learner assembles a line from the parts below; reports, the live page and the dashboards read the same fields. Lines
written by other releases can be read too: missing fields are None, and unknown keys are kept.
"""

import json
from dataclasses import dataclass
from typing import Annotated, Any, Literal, Self

from pydantic import BaseModel, ConfigDict, Field, StrictInt, ValidationError

from gvm_api.finite_json import read_object, with_nulls
from gvm_api.migrations.records import current_record

VarianceKind = Literal["realised", "predicted"]
Metric = Literal["accuracy", "reward"]
"""What an evaluation measures: the share of accepted responses, and their mean reward."""
METRICS: tuple[Metric, ...] = ("accuracy", "reward")
RejectionCause = Literal[
    "cut_off",
    "other_form",
    "within_text",
    "unknown_unit",
    "decimal_comma",
    "special_token",
    "open_thoughts",
    "answer_in_thoughts",
    "no_match",
    "undeclared",
]
"""Why a response may have been rejected, other than for a wrong answer. See `gvm_runs.verdicts.rejections`."""


@dataclass(frozen=True, slots=True)
class Gauge:
    """Marks a field of the line that the learner also exports to Prometheus. The field's docstring is its meaning."""

    name: str
    unit: str = "1"


class Figures(BaseModel):
    """A part of the line. JSON names are the same as the fields' names, and only fields that were set are written."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    def figures(self) -> dict[str, Any]:
        """The fields that were set, as JSON values. NaN and infinities become null, as most readers reject them."""
        figures: dict[str, Any] = with_nulls(self.model_dump(exclude_unset=True))
        return figures


class Nested(Figures):
    """An object within the line. Like the line itself, it keeps the keys that only other releases know."""

    model_config = ConfigDict(extra="allow")


class CommonAnswer(Nested):
    """The most frequent answer on an evaluation set, regardless of case and punctuation."""

    text: str
    """The answer, shortened."""

    fraction: float
    """The answer's share of all answers, averaged over prompts."""


class Rejection(Nested):
    """The rejected samples of an iteration that have one cause."""

    fraction: float
    """Share of the judged samples that were rejected with this cause. Estimated from 256 samples if more were
    rejected."""

    example: str = ""
    """The end of one such response, with its reference answer. Missing or empty without `storage.saveSamples`."""


class EvaluationScore(Nested):
    """Results on one evaluation set. Samples that could not be judged count as wrong."""

    accuracy: float | None = None
    """Share of accepted samples, averaged over prompts. Null if the set's reward is in `graded_rewards`."""

    standard_error: float | None = None
    """Standard error of the accuracy over the set's prompts. Null if the set has a single prompt."""

    reward_mean: float | None = None
    """Mean reward, averaged over prompts. A sample that was not judged counts as 0, or as the evaluation's lowest
    reward if that is negative. Null if no sample was judged."""

    reward_interval: tuple[float, float] | None = None
    """95 % interval of the mean reward. Null if all prompts have the same reward, so that its spread is unknown."""

    reward_part: str | None = None
    """The name of one of the job's `reward.parts`, if the mean reward covers only that part."""

    fingerprint: str | None = None
    """Identifies the set's rows and settings. Scores with different fingerprints are never compared."""

    code: str | None = None
    """Identifies the user's code for rewards and the environment. Scores with different code are never compared. Null
    if the job has no such code."""

    pass_at: dict[str, float | None] | None = None
    """By k: the chance that at least one of k samples is accepted, averaged over prompts."""

    num_prompts: int | None = None
    """Number of different prompts in the set. Rows that repeat a prompt add samples to it."""

    samples: int | None = None
    """Samples per row, the k of avg@k."""

    num_rows: int | None = None
    """Number of rows in the set."""

    num_in_training: int | None = None
    """Rows whose prompt is also in the run's training set."""

    num_too_long: int | None = None
    """Further rows that were left out for exceeding `dataset.maxPromptTokens`."""

    num_unanswered: int | None = None
    """Further rows that were left out because their answer is empty."""

    cut_off_fraction: float | None = None
    """Share of samples that reached the limit on tokens or turns, averaged over prompts."""

    cut_off_wrong_fraction: float | None = None
    """Like `cut_off_fraction`, but only counts the samples that were not accepted."""

    num_penalised: int | None = None
    """Samples that broke the reward or the environment. They count as rejected. Left out if there are none."""

    num_unjudged: int | None = None
    """Samples that could not be judged, for any reason."""

    num_timeouts: int | None = None
    """Samples that could not be judged because the reward took too long."""

    num_errors: int | None = None
    """Samples that could not be judged because the reward failed."""

    unjudged_message: str | None = None
    """The most frequent reason why samples could not be judged."""

    response_tokens_mean: float | None = None
    """Mean length of a response, in tokens."""

    tokens_prompt: int | None = None
    """Prompt tokens. Each prompt counts once, because its samples share the prefill."""

    tokens_generated: int | None = None
    """Tokens of all responses."""

    top_answer: CommonAnswer | None = None
    """The answer that the model gave most often. Null if episodes are judged by actions."""

    top_reference: CommonAnswer | None = None
    """The most frequent reference answer. Null unless the reward compares answers."""

    def value(self, metric: Metric) -> float | None:
        """The accuracy or the mean reward."""
        return self.accuracy if metric == "accuracy" else self.reward_mean

    def label(self, metric: Metric) -> str:
        """The name under which a metric is displayed."""
        if metric == "accuracy":
            return metric
        return f"mean reward (only {self.reward_part})" if self.reward_part else "mean reward"

    @property
    def overlap_remark(self) -> str:
        """How much of the set is not held out. Empty if all of it is."""
        rows = f"{self.num_in_training} of {self.num_rows} rows"
        return f"{rows} are also in the training set" if self.num_in_training else ""

    @property
    def is_graded(self) -> bool:
        """Whether the mean reward differs from the accuracy, which it equals if all rewards are 0 or 1."""
        return self.reward_mean not in (None, self.accuracy)

    @property
    def has_only_rewards(self) -> bool:
        """Whether there is no accuracy, because the reward does not say which responses are correct."""
        return self.accuracy is None and self.reward_mean is not None

    @property
    def num_samples(self) -> int:
        """Number of responses. 0 if it was not recorded."""
        return (self.num_rows or self.num_prompts or 0) * (self.samples or 0)

    @property
    def unjudged_fraction(self) -> float:
        """Share of the samples that could not be judged."""
        return (self.num_unjudged or 0) / self.num_samples if self.num_samples else 0.0


class Work(Nested):
    """Tokens that went through the model, by the kind of pass, without evaluations."""

    predicted: int = 0
    """Prompt tokens that the learner read to predict acceptance rates."""

    prefilled: int = 0
    """Tokens of prompts and tool results that the servers read, apart from those in their prefix cache. After a sync in
    mid-response, they read the prompts and the unfinished responses again."""

    generated: int = 0
    """Tokens that the servers sampled."""

    scored: int = 0
    """Prompt and response tokens of forward passes for the learner's own log-probabilities."""

    measured: int = 0
    """Prompt and response tokens of forward and backward passes for gradient norms, under schedule `gvm_paper`."""

    trained: int = 0
    """Prompt and response tokens of the new responses in updates. Shared prefixes count once."""

    replayed: int = 0
    """Prompt and response tokens of the stored responses in updates."""

    teacher: int = Field(default=0, exclude_if=lambda value: not value)
    """Prompt and response tokens that a teacher scored. Left out if 0."""

    teacher_scaled: int = Field(default=0, exclude_if=lambda value: not value)
    """`teacher` times the teacher's size relative to the policy: the number of tokens that would cost the same on the
    policy. Left out if 0."""

    without_gradient: int = 0
    """The part of `generated` in responses that produced no gradient: they were not judged, were not trained on, had an
    advantage of 0, were masked, or were in a skipped update."""

    def __add__(self, other: Work) -> Work:
        return Work(**{kind: getattr(self, kind) + getattr(other, kind) for kind in Work.model_fields})

    @property
    def no_gradient_fraction(self) -> float | None:
        """Share of the generated tokens that produced no gradient. None if none were generated."""
        return self.without_gradient / self.generated if self.generated else None


class TokenPrices(Nested):
    """What a token costs in this job, relative to a generated token."""

    prefilled: float
    """Price of a token in a forward pass."""

    trained: float
    """Price of a token in an update."""


class Cost(Nested):
    """The tokens of `Work` multiplied by their prices. The unit is one generated token."""

    prefill: float = 0.0
    """Reading prompts and tool results, on the servers and for the predictor."""

    generation: float = 0.0
    """Sampling responses."""

    training: float = 0.0
    """All of the learner's passes over new responses."""

    replay: float = 0.0
    """Training on stored responses."""

    teacher: float = Field(default=0.0, exclude_if=lambda value: not value)
    """The teacher's pass over new responses. Left out if 0."""

    @property
    def total(self) -> float:
        """All parts together."""
        return self.prefill + self.generation + self.training + self.replay + self.teacher


class Decision(Nested):
    """What the run chose for one of the settings that it tunes, and why."""

    value: int | float | str | None = None
    """The setting's value in this iteration, such as a number of responses or the form of a baseline."""

    reason: str = ""
    """Why this value was chosen, in one line."""

    measured: dict[str, float | None] = {}
    """The measurements behind the choice, by name."""


class RewardPart(Nested):
    """The scores of one of the job's `reward.parts` on an iteration's samples."""

    mean: float | None = None
    """Mean of the part's scores, before its weight is applied; null if the part scored no sample."""

    num_scored: int | None = None
    """Number of samples that the part scored."""


class Source(Nested):
    """The samples from one of the job's `dataset.sources` in an iteration."""

    num_prompts: int | None = None
    """Number of the source's prompts that were considered."""

    num_samples: int | None = None
    """Number of samples of these prompts."""

    tokens_generated: int | None = None
    """Response tokens of these samples."""

    accept_rate: float | None = None
    """Share of the source's judged samples that were accepted; null if none was judged."""


class Mirror(Nested):
    """The state of `storage.mirror` at the end of an iteration."""

    iteration: int | None = None
    """Iteration of the newest checkpoint that is complete in the store; null if there is none."""

    bytes_uploaded: int | None = None
    """Bytes uploaded since the learner started."""

    message: str | None = None
    """Why the last upload failed; null if it succeeded."""


class RunPosition(Figures):
    """Position in the run."""

    iteration: Annotated[StrictInt, Gauge("gvm_iteration", unit="iterations")]
    """Number of completed iterations, including this one."""

    step: Annotated[int | None, Gauge("gvm_step", unit="steps")] = None
    """Number of optimiser steps since the start of the run."""

    policy_version: int | None = None
    """Version of the weights at the end of the iteration."""

    staleness: Annotated[int | None, Gauge("gvm_sample_staleness_iterations", unit="iterations")] = None
    """How many policy versions the learner was ahead of the servers that drew the samples, when training on these
    samples began. 0 unless `algorithm.maxStaleness` allows more. Above 1 it is a bound, and most tokens are newer."""

    token_age_mean: Annotated[float | None, Gauge("gvm_token_age_steps", unit="steps")] = None
    """Mean number of updates between drawing a token and training on it, without replayed responses."""


class Sampled(Figures):
    """The samples, and how they were judged."""

    accept_rate: Annotated[float | None, Gauge("gvm_accept_rate")] = None
    """Share of judged samples that were accepted; null if none was judged, or with `graded_rewards`."""

    reward_mean: Annotated[float | None, Gauge("gvm_reward_mean")] = None
    """Mean reward of the judged samples."""

    reward_std: float | None = None
    """Standard deviation of the judged samples' rewards."""

    response_tokens_mean: float | None = None
    """Mean length of a response, in tokens."""

    truncated_fraction: Annotated[float | None, Gauge("gvm_truncated_fraction")] = None
    """Share of samples cut off at `rollout.maxResponseTokens`."""

    num_prompts: int | None = None
    """Prompts considered in the iteration, including those that got no sample."""

    num_timeouts: int | None = None
    """Samples that could not be judged because the reward took too long."""

    num_errors: int | None = None
    """Samples that could not be judged because the reward failed."""

    unjudged_message: str | None = None
    """The most frequent reason why samples could not be judged; null if all were judged."""

    num_penalised: int | None = None
    """Samples that broke the reward or the environment. They count as rejected. Left out if there are none."""

    tokens_prompt: int | None = None
    """Tokens of all prompts of the iteration. Each prompt counts once."""

    tokens_prompt_pilot: int | None = None
    """Tokens of the prompts sampled in the pilot. Each prompt counts once."""

    tokens_prompt_main: int | None = None
    """Tokens of the prompts sampled in the main stage. Each prompt counts once."""

    tokens_generated_pilot: int | None = None
    """Response tokens generated in the pilot."""

    tokens_generated_main: int | None = None
    """Response tokens generated in the main stage."""

    samples_per_second: Annotated[float | None, Gauge("gvm_samples_per_second", unit="samples/second")] = None
    """Samples divided by the time it took to generate them."""

    tokens_per_second: Annotated[float | None, Gauge("gvm_tokens_per_second", unit="tokens/second")] = None
    """Response tokens divided by the time it took to generate them."""

    reward_parts: dict[str, RewardPart] | None = None
    """The scores of each part of the reward if the job has `reward.parts`, and an agent's named scores, by name."""

    reward_metrics: dict[str, float | None] | None = None
    """Means of the additional metrics that the reward returned, by name, over the samples that have them."""

    sources: dict[str, Source] | None = None
    """The samples from each source of a mixture, by name, if the job has `dataset.sources`."""

    turns_mean: Annotated[float | None, Gauge("gvm_episode_turns", unit="turns")] = None
    """Mean number of the policy's turns in an episode."""

    num_tool_calls: int | None = None
    """Number of tool calls."""

    num_tool_errors: int | None = None
    """Tool calls that raised an exception or fit no tool, which the policy received as text."""

    tool_error_message: str | None = None
    """The most frequent of these exceptions; null if there was none."""

    tokens_tool: int | None = None
    """Tokens that the environment added to the episodes. They carry no loss."""

    tool_seconds: float | None = None
    """Seconds that the episodes waited for their environments, summed over episodes, which wait concurrently."""

    episode_events: dict[str, int] | None = None
    """How often a tool's result was cut (`result_cut`) or masked (`result_masked`), a turn looked like a call but could
    not be read (`call_unread`), a quoted argument was converted to its declared type (`argument_converted`), an agent
    changed its history (`history_rewritten`), the policy made an agent fail (`episode_spoiled`), an episode was not
    judged because its environment failed (`episode_failed`), and an episode was cut off by the agent's own `max_tokens`
    (`request_limit`) or by `environment.maxTurns` (`turn_limit`). Null if none of that happened."""

    @property
    def tokens_generated(self) -> int:
        """Response tokens of all stages."""
        return (self.tokens_generated_pilot or 0) + (self.tokens_generated_main or 0)


class Planned(Figures):
    """How the samples were divided among the prompts, and how that affects the variance of the gradient."""

    num_samples_pilot: int | None = None
    """Samples drawn in the pilot, which only `gvm_paper` has."""

    num_samples_main: int | None = None
    """Samples drawn in the main stage; without a pilot, all samples."""

    predicted_variance: Annotated[float | None, Gauge("gvm_predicted_variance")] = None
    """Under `gvm_paper`: the gradient's variance expected from the plan, (1/m²) Σ G²/(n p), pilot included."""

    predicted_variance_uniform: Annotated[float | None, Gauge("gvm_predicted_variance_uniform")] = None
    """`predicted_variance` if all prompts got equally many samples at the same cost."""

    realised_variance: Annotated[float | None, Gauge("gvm_realised_variance")] = None
    """Under `gvm_paper`: the gradient's variance, estimated from the samples with random signs. Null without
    `allocation.measureVariance`."""

    realised_variance_uniform: Annotated[float | None, Gauge("gvm_realised_variance_uniform")] = None
    """`realised_variance` for equal sample sizes, estimated from the same samples."""

    sample_size_max: int | None = None
    """Largest number of samples of one prompt in the main stage."""

    sample_size_gini: Annotated[float | None, Gauge("gvm_allocation_gini")] = None
    """Gini coefficient of the prompts' sample sizes, all stages together; 0 if they are all equal."""

    num_at_floor: int | None = None
    """Under `gvm_paper`: prompts that got `allocation.minSamples`."""

    num_at_cap: int | None = None
    """Under `gvm_paper`: prompts that got `allocation.maxSamples`. Otherwise: prompts that were allowed as
    many samples as the iteration permits."""

    num_sampled: int | None = None
    """Prompts with at least one sample."""

    num_explored: int | None = None
    """Prompts sampled for exploration, although the allocation would have skipped them."""

    prior: str | None = None
    """Kind of prior on the acceptance rates: `predicted`, `population` or `fixed`. Null under `gvm_paper`."""

    prior_strength: float | None = None
    """Number of samples that this prior counts for."""

    belief_log_loss: Annotated[float | None, Gauge("gvm_belief_log_loss_nats", unit="nats")] = None
    """Log loss of the acceptance rates assumed before sampling, in nats per judged sample. Null under `gvm_paper`."""

    num_samples_solved: int | None = None
    """Samples spent on prompts that are already solved: those with at least two samples, of which more than 80 % were
    accepted."""

    @property
    def num_samples(self) -> int:
        """Samples of all stages."""
        return (self.num_samples_pilot or 0) + (self.num_samples_main or 0)


class Replayed(Figures):
    """Stored responses from earlier iterations."""

    num_replayed: Annotated[int | None, Gauge("gvm_replayed_responses", unit="responses")] = None
    """Stored responses that were trained on."""

    replay_size: Annotated[int | None, Gauge("gvm_replay_stored_responses", unit="responses")] = None
    """Responses in the store."""

    replay_age_mean: Annotated[float | None, Gauge("gvm_replay_age_iterations", unit="iterations")] = None
    """Mean age of the responses that were trained on, in iterations; null if there were none."""


class Updated(Figures):
    """The optimiser steps, averaged over the iteration's updates; null if there were none."""

    num_updates_skipped: Annotated[int | None, Gauge("gvm_updates_skipped")] = None
    """Updates skipped because their loss or gradient was NaN or infinite."""

    loss: Annotated[float | None, Gauge("gvm_loss")] = None
    """Training loss."""

    grad_norm: Annotated[float | None, Gauge("gvm_grad_norm")] = None
    """L2 norm of the gradient before clipping."""

    learning_rate: Annotated[float | None, Gauge("gvm_learning_rate")] = None
    """Learning rate of the last update."""

    kl: Annotated[float | None, Gauge("gvm_policy_kl_nats", unit="nats")] = None
    """KL(π_old, π) before each optimiser step, in nats per token. With one update on fresh samples it is only rounding
    noise."""

    reference_kl: Annotated[float | None, Gauge("gvm_reference_kl_nats", unit="nats")] = None
    """KL(π, π_ref), in nats per token. Only measured if `algorithm.klCoefficient` is above 0; otherwise 0."""

    teacher_kl: Annotated[float | None, Gauge("gvm_teacher_kl_nats", unit="nats")] = None
    """KL(π, π_teacher), in nats per token, at the positions of the samples. Null without `algorithm.teacher`."""

    entropy: Annotated[float | None, Gauge("gvm_entropy_nats", unit="nats")] = None
    """Entropy of the policy, in nats per token. With a fitted baseline, the mean of −log π over all sampled tokens."""

    clip_fraction: Annotated[float | None, Gauge("gvm_clip_fraction")] = None
    """Share of tokens whose importance ratio was clipped. 0 if the loss has no ratio."""

    importance_weight: Annotated[float | None, Gauge("gvm_importance_weight")] = None
    """Mean weight of a token in the correction for differences between learner and server; at most
    `algorithm.importanceCap`. 1 without the correction."""

    importance_truncated_fraction: Annotated[float | None, Gauge("gvm_importance_truncated_fraction")] = None
    """Share of tokens whose weight was cut off at `algorithm.importanceCap`."""

    masked_fraction: Annotated[float | None, Gauge("gvm_masked_fraction")] = None
    """Share of the responses in the updates that were left out for being too far off policy. Null unless
    `algorithm.maskMismatchAbove` is set."""


class RandomGroups(Figures):
    """What randomly chosen groups would have shown, estimated from the chosen ones."""

    reward_mean_uniform: Annotated[float | None, Gauge("gvm_reward_mean_uniform")] = None
    """Estimate of `reward_mean` if every prompt had been equally likely to be sampled: the mean reward on the whole
    data set. Only under `gvm_auto`, with an `allocation.exploration` of at least 0.01."""

    zero_gradient_fraction_uniform: Annotated[float | None, Gauge("gvm_zero_gradient_fraction_uniform")] = None
    """The same estimate of `zero_gradient_fraction`, for groups of the same size."""

    useful_fraction: Annotated[float | None, Gauge("gvm_useful_fraction")] = None
    """Share of the sampled groups whose rewards differ clearly, and not just by a small term such as a length penalty.
    Null unless prompts are chosen for such differences and get several samples."""

    useful_fraction_uniform: Annotated[float | None, Gauge("gvm_useful_fraction_uniform")] = None
    """The estimate of `useful_fraction` for random groups."""


class RetryCounts(Figures):
    """Repeated requests."""

    num_retries_rollout: int | None = None
    """Requests to the rollout servers that had to be repeated."""

    num_retries_allocator: int | None = None
    """Requests to the allocator that had to be repeated."""


class Synced(Figures):
    """The weight sync at the end of the iteration."""

    sync_seconds: float | None = None
    """Seconds until all servers had the new weights. 0 if no update has changed them."""

    sync_bytes: int | None = None
    """Size of the weights that were sent, in bytes."""

    parity_mean_abs: float | None = None
    """Mean absolute difference of log-probabilities between learner and the worst server in the latest comparison of
    sampled tokens, in nats per token."""

    parity_max_abs: float | None = None
    """Largest absolute difference in that comparison, in nats."""


class SftRecord(Nested):
    """Supervised fine-tuning. Its work counts towards no other key of a line, except `elapsed_seconds`."""

    max_steps: int
    """The job's `sft.steps`."""

    num_examples: int
    """Number of different rows that these steps use."""

    losses: tuple[float, ...] = ()
    """The loss of each step taken, in nats per response token."""

    seconds: float = 0.0
    """Duration of the steps taken, in seconds."""

    eval_before: dict[str, EvaluationScore] = {}
    """The initial model's results by evaluation set."""

    @property
    def step(self) -> int:
        """Number of steps taken."""
        return len(self.losses)

    @property
    def is_finished(self) -> bool:
        """Whether all steps have been taken."""
        return self.step >= self.max_steps

    def after_step(self, *, loss: float, seconds: float) -> Self:
        """The record with one more step."""
        return self.model_copy(update={"losses": (*self.losses, loss), "seconds": self.seconds + seconds})


class IterationRecord(Synced, RetryCounts, Updated, Replayed, RandomGroups, Planned, Sampled, RunPosition):
    """One line of metrics.jsonl. Unless their description says otherwise, values are counts or means of the iteration.

    Iteration 0 is the evaluation before training. It has only iteration, step, eval, the times and the idle shares.
    With `sft`, it is the evaluation after that.
    """

    model_config = ConfigDict(extra="allow")

    num_servers: int | None = None
    """Number of rollout servers at the end of the iteration."""

    num_prompts_dropped: int | None = None
    """Prompts of the data set that were dropped because they are longer than `dataset.maxPromptTokens`."""

    num_with_gradient: int | None = None
    """Sampled prompts that contributed a gradient, apart from a KL penalty's."""

    zero_gradient_fraction: Annotated[float | None, Gauge("gvm_zero_gradient_fraction")] = None
    """Share of the sampled prompts that contributed no gradient."""

    rejections: dict[str, Rejection] | None = None
    """Samples that were rejected for their length or form, by cause, such as `cut_off` or `other_form`. A sample can
    have several causes."""

    graded_rewards: tuple[str, ...] | None = None
    """The rewards that say nothing about correctness, because they have no `acceptThreshold` and have given other
    values than 0 and 1: names of `reward.parts`, or `reward`. Left out if there are none."""

    task: str | None = None
    """Identifies the code and the settings that decide a given model's mean reward. A fall between iterations that
    differ in it is no collapse."""

    last_good_iteration: int | None = None
    """The newest iteration whose model has proved to be about as good as the run's best."""

    last_good_checkpoint: int | None = None
    """Only while the model has collapsed: the newest checkpoint from before that, or null if none was kept."""

    samples_total: int | None = None
    """Samples since the start of the run, without evaluations."""

    tokens_total: int | None = None
    """Response tokens since the start of the run, without evaluations."""

    accounting: str | None = None
    """`shared_prefixes` if `work` counts a shared prefix only as often as it is computed. Only runs with the same value
    have comparable totals."""

    work: Work | None = None
    """Tokens of the iteration by the kind of pass."""

    work_total: Work | None = None
    """`work` since the start of the run."""

    prices: TokenPrices | None = None
    """The job's token prices."""

    cost: Cost | None = None
    """`work` at these prices."""

    cost_total: Cost | None = None
    """`work_total` at these prices."""

    no_gradient_token_fraction: float | None = None
    """Share of the iteration's generated tokens that produced no gradient: `work.without_gradient` divided by
    `work.generated`."""

    decisions: dict[str, Decision] | None = None
    """What the run chose for the settings that it tunes, by setting: `predictor`, `focus`, `width` (the group size),
    `replay` or `baseline`."""

    mirror: Mirror | None = None
    """The state of the mirror. Null unless the job has `storage.mirror`."""

    eval: dict[str, EvaluationScore | None] | None = None
    """Results by evaluation set, in the order of the job; null if no evaluation was due."""

    eval_replaced: tuple[dict[str, EvaluationScore], ...] | None = None
    """Only if the model was evaluated again after a change of the limit, the reward or the evaluation set: the earlier
    values of `eval`, oldest first. The first is empty if no evaluation was due."""

    sft: SftRecord | None = None
    """The supervised fine-tuning. Only in iteration 0 of a job with `sft`."""

    idle_rollout: float | None = None
    """Share of the iteration's time in which the servers were idle."""

    idle_learner: float | None = None
    """Share of the iteration's time in which the learner was idle."""

    unused_rollout: Annotated[float | None, Gauge("gvm_rollout_unused_fraction")] = None
    """Estimated share of the servers' time that fully loaded servers would not have needed for the iteration's samples:
    idle time, weight syncs, and decoding only a few stragglers."""

    seconds: dict[str, float | None] | None = None
    """Seconds by stage of the loop; `total` is the whole iteration.

    `pilot` and `main` draw samples, `grad_norms` measures the pilot's gradients, `plan` divides the budget, `score`
    predicts acceptance rates from the prompts, and `records` waits for the samples to be written. The other stages are
    `train`, `sync`, `evaluate` and `checkpoint`. With `algorithm.maxStaleness` above 0, the servers sample while the
    learner trains, and `main` is the time that the learner waited for them."""

    stage_fractions: dict[str, float | None] | None = None
    """Each stage's share of `seconds.total`. With `other`, they add up to 1. That is the time between the stages, and
    the time spent waiting while no server works, which also counts as idle."""

    learner_tokens_per_second: Annotated[float | None, Gauge("gvm_learner_tokens_per_second", unit="tokens/second")] = (
        None
    )
    """Tokens computed in the updates by all ranks together, divided by the time of the stage `train`. Shared prefixes
    count once, and padding does not count. Null if there was no update."""

    learner_mfu: Annotated[float | None, Gauge("gvm_learner_mfu")] = None
    """Model FLOPs utilisation in the stage `train`: the operations of the policy's forward and backward passes over the
    computed tokens, as a share of the GPUs' dense peak rate. Recomputation, masked attention, the head at unscored
    tokens and other models do not count. Null on CPUs, and on GPUs whose peak is unknown."""

    time: float | None = None
    """When the line was written, as Unix time."""

    elapsed_seconds: float | None = None
    """Seconds of the whole run so far, including iterations that had to be repeated."""

    @classmethod
    def of(cls, *parts: Figures, **fields: Any) -> Self:
        """Assemble a record from its parts and further fields."""
        assert fields.keys() <= cls.model_fields.keys(), fields.keys() - cls.model_fields.keys()
        from_parts = {name: value for part in parts for name, value in part.model_dump(exclude_unset=True).items()}
        return cls(**from_parts, **fields)

    @property
    def scores(self) -> dict[str, EvaluationScore]:
        """Results by evaluation set; empty if there were none."""
        return {name: score for name, score in (self.eval or {}).items() if score is not None}

    @property
    def has_collapsed(self) -> bool:
        """Whether the learner found a collapse after this iteration."""
        return "last_good_checkpoint" in self.model_fields_set

    @property
    def num_judged(self) -> int:
        """Samples that got a verdict."""
        return self.num_samples - (self.num_timeouts or 0) - (self.num_errors or 0)

    @property
    def has_only_rewards(self) -> bool:
        """Whether samples were judged, but by a reward that does not say which are correct."""
        return self.accept_rate is None and self.reward_mean is not None

    def stage_seconds(self, stage: str) -> float | None:
        """Seconds spent in one stage of the loop, or `total`; None if not recorded."""
        return (self.seconds or {}).get(stage)

    def variances(self, kind: VarianceKind) -> tuple[float | None, float | None]:
        """Variance of the gradient with the actual sample sizes, and with equal ones."""
        if kind == "realised":
            return self.realised_variance, self.realised_variance_uniform
        return self.predicted_variance, self.predicted_variance_uniform

    def to_json(self) -> str:
        """The line as written to the file, without the newline."""
        return json.dumps(self.figures(), allow_nan=False)


def read_record(text: str | bytes) -> IterationRecord | None:
    """Parse a line of metrics.jsonl; None if it is incomplete, for example because it is still being written."""
    value = read_object(text)
    try:
        return None if value is None else IterationRecord.model_validate(current_record(value))
    except TypeError, ValidationError:
        return None
