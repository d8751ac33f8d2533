"""What an iteration is made of: rollouts, their groups, and the sequences that the learner trains on.

The environment turns a server's `Completion` into a `Rollout` with a loss mask, and has the reward judge it. An episode
of several turns is one rollout. The estimator turns that into a `TrainingSample` with an advantage for each token, and
each rank packs its share into the tensors of a `TrainingBatch`.

Tokens and log-probabilities are arrays from the server's answer to the optimiser. A rollout is identified by
(iteration, prompt, stage, index), so that repeated requests are recognised and nothing counts twice.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import Any, Literal, NamedTuple, Self, TypedDict

import numpy as np
from numpy.typing import NDArray

from gvm_api.iteration import Decision
from gvm_api.wire import PriorSource
from gvm_tasks.datatypes.constraint import AllowedTokens
from gvm_tasks.datatypes.frame import NO_FRAME, Frame
from gvm_tasks.datatypes.prompt import Prompt as Prompt
from gvm_tasks.images.placement import ModelInput

TokenIds = NDArray[np.int32]
Logprobs = NDArray[np.float32]
"""log π(token | tokens before it) at rollout.temperature, in nats."""
Mask = NDArray[np.bool_]

Stage = Literal["pilot", "main"]
Outcome = Literal["accepted", "rejected", "scored", "timeout", "error"]
"""Only records have "scored": see `rewards.correctness`."""
FinishReason = Literal["stop", "length"]
RolloutKey = tuple[str, Stage, int]
"""Identifies a rollout within an iteration: prompt ID, stage and index."""
TrainingKey = RolloutKey | tuple[str, Literal["replay"], int]
"""Like RolloutKey, with "replay" as the stage for a stored response from an earlier iteration."""


class SequenceScore(NamedTuple):
    """How the learner's policy scores a response."""

    logprobs: Logprobs
    """[T], 0 outside the loss mask."""
    grad_norm: float | None
    """‖∇ Σ_t log π‖ over the monitored parameters; None if only log-probabilities were needed."""
    num_computed: int | None = None
    """Tokens of prompt and response that the model computed for it, apart from shared ones. None is all of them."""


class Conversation(TypedDict):
    """One conversation of an episode, from its first message to the last turn that the model took in it."""

    tools: list[dict[str, Any]]
    messages: list[dict[str, Any]]
    """As the model last read them, followed by its turn."""
    is_trained: bool
    """False if the policy only stood in for another model, such as a judge."""


@dataclass(frozen=True, kw_only=True, slots=True)
class EpisodeRecord:
    """What happened in a rollout with tools or an agent, for the run's records."""

    messages: list[dict[str, Any]]
    """The chat messages after the prompt."""
    num_turns: int
    num_tool_calls: int
    num_tool_errors: int = 0
    """Calls that raised an exception, which the policy then got as their result."""
    tool_error: str = ""
    """The first tool error, in one line."""
    num_tool_tokens: int = 0
    """Tokens between the policy's turns."""
    num_untrained_read: int = 0
    num_untrained_written: int = 0
    """Tokens of the turns in which the policy stood in for another model. They are not among the rollout's tokens."""
    tool_seconds: float = 0.0
    """Time spent in the tools or in the agent."""
    events: Mapping[str, int] = field(default_factory=dict)
    """See `IterationRecord.episode_events`."""
    has_failed: bool = False
    """Whether the tools or the agent failed, so that the reward was never asked."""
    conversations: Sequence[Conversation] = field(default_factory=list)
    """In the order in which they began. There are several if an agent has helpers, or rewrites its history."""
    error: str = ""
    """The traceback of the exception that ended the episode, if there was one."""


class _Utf8:
    """A field whose text is kept as UTF-8. After a single ≤ or emoji, Python takes 2 or 4 bytes for every character."""

    def __get__(self, rollout: Rollout | None, _: type) -> str:
        if rollout is None:
            raise AttributeError("the field has no default")
        encoded: bytes = vars(rollout)["_utf8"]
        return encoded.decode(errors="surrogatepass")

    def __set__(self, rollout: Rollout, text: str) -> None:
        vars(rollout)["_utf8"] = text.encode(errors="surrogatepass")


@dataclass(frozen=True, kw_only=True, eq=False)
class Rollout:
    """Everything that followed a prompt in one attempt, and how it was judged.

    With the outcome "timeout" or "error" there is no reward. Such a rollout is not a failure of the model: it is not
    used for training or for the acceptance rate, and is counted separately.

    Example: the policy wrote the tokens 7 and 8, the environment added 3, and the policy ended with 2:
        token_ids 7 8 3 2, logprobs −0.1 −0.4 0 −0.2, loss_mask 1 1 0 1
    """

    prompt_id: str
    stage: Stage = "main"
    index: int = 0
    token_ids: TokenIds
    """[T], exactly as they were sampled, including the end-of-sequence token if there is one."""
    logprobs: Logprobs
    """[T], under the weights that drew each token; 0 outside the loss mask."""
    loss_mask: Mask
    """[T]: which tokens the policy sampled. The others are only its context, and carry no loss."""
    starts: tuple[int, ...] = ()
    """See `TokenSequence.starts`."""
    allowed: AllowedTokens | None = None
    """See `TokenSequence.allowed`."""
    text: _Utf8 = _Utf8()
    """What the reward reads."""
    frame: Frame = NO_FRAME
    finish_reason: FinishReason
    policy_version: int
    """Of the weights that drew its first token."""
    later_versions: int = 0
    """By how many versions the weights were later than that, summed over its tokens. Not saved."""
    num_reread: int = 0
    """Tokens that a server read again, because a sync in mid-response had emptied its cache. Not saved."""
    server: str = ""
    """URL of the server that drew its last turn. Not saved."""
    reward: float | None = None
    reward_parts: Mapping[str, float] = field(default_factory=dict)
    """Each part's reward before its weight."""
    reward_metrics: Mapping[str, float] = field(default_factory=dict)
    """Further numbers that the user's functions report."""
    outcome: Outcome | None = None
    """None until the reward has been asked."""
    message: str = ""
    """Why the rollout could not be judged, or was penalised, in one line."""
    is_at_fault: bool = False
    """Whether it was proved to break the reward or the environment, and still waits for `with_penalties`. Not saved."""
    score: SequenceScore | None = None
    """None until the learner has scored the rollout, or if no score is needed."""
    episode: EpisodeRecord | None = None
    """None for a single turn."""

    def __post_init__(self) -> None:
        assert len(self.token_ids) == len(self.logprobs) == len(self.loss_mask), "one entry per token"

    @property
    def key(self) -> RolloutKey:
        """Identifies the rollout within an iteration."""
        return (self.prompt_id, self.stage, self.index)

    @property
    def num_generated(self) -> int:
        """Number of tokens that the policy sampled."""
        return int(np.count_nonzero(self.loss_mask))

    @property
    def is_trained(self) -> Mask:
        """[T]: the sampled tokens, without those that a constraint forced."""
        return _unforced(self.loss_mask, self.allowed)

    @property
    def num_trained(self) -> int:
        """Number of tokens that carry a loss."""
        return int(np.count_nonzero(self.is_trained))

    @property
    def is_accepted(self) -> bool:
        """Whether the reward accepted the rollout."""
        return self.outcome == "accepted"

    @property
    def is_judged(self) -> bool:
        """Whether the reward could judge the rollout."""
        return self.reward is not None

    @property
    def is_penalised(self) -> bool:
        """Whether it counts as wrong because it broke the reward or the environment."""
        return self.is_judged and bool(self.message)

    @property
    def has_failed_episode(self) -> bool:
        """Whether the environment, and not the reward, is the reason why the rollout was not judged."""
        return self.episode is not None and self.episode.has_failed


@dataclass(frozen=True, kw_only=True, slots=True)
class Group:
    """A prompt of the iteration with its rollouts, and what the allocation expected of it.

    Example:
        group = Group(prompt=prompt, accept_rate=0.3)  # planned
        group = group.with_rollouts(drawn)             # 10 rollouts, 4 accepted
        group.num_judged, group.num_accepted           # 10, 4
    """

    prompt: Prompt
    rollouts: tuple[Rollout, ...] = ()
    """Ordered by stage and index, independent of the order in which they arrived."""
    accept_rate: float = math.nan
    """The estimated acceptance rate p̂ when the rollouts were planned; NaN before that."""
    grad_norm: float = math.nan
    """The estimated gradient norm G when the rollouts were planned; NaN before that."""
    predicted_rate: float | None = None
    """p as predicted from similar prompts, without its own results; None if unused."""
    predicted_disagreement: float | None = None
    """See `wire.RulesRequest.predicted_disagreements`; None if unused."""
    chance: float | None = None
    """The probability that it had of being chosen; None if the policy does not say."""
    num_better: float | None = None
    """See `wire.PromptOutcome.num_better`; None unless prompts are chosen by the spread of their rewards."""
    is_useful: bool | None = None
    """See `Spread.is_useful`; None unless prompts are chosen, and a group's samples are compared."""
    planned_size: int = 0
    """Number of rollouts of the main stage."""

    @property
    def num_judged(self) -> int:
        """Number of judged rollouts, n in the estimators."""
        return sum(rollout.is_judged for rollout in self.rollouts)

    @property
    def num_accepted(self) -> int:
        """Number of accepted rollouts, k in the estimators."""
        return sum(rollout.is_accepted for rollout in self.rollouts)

    @property
    def rewards(self) -> list[float]:
        """The rewards of the judged rollouts."""
        return [rollout.reward for rollout in self.rollouts if rollout.reward is not None]

    @property
    def better_rollouts(self) -> list[Rollout]:
        """The accepted rollouts or, with `num_better`, that many with the highest rewards."""
        if self.num_better is None:
            return [rollout for rollout in self.rollouts if rollout.is_accepted]
        judged = [rollout for rollout in self.rollouts if rollout.is_judged]
        return sorted(judged, key=lambda rollout: -(rollout.reward or 0.0))[: round(self.num_better)]

    @property
    def results(self) -> tuple[int, float]:
        """What `accept_rate` forecasts: how many rollouts were judged, and accepted or better."""
        judged = [rollout for rollout in self.rollouts if rollout.is_judged]
        return len(judged), sum(r.is_accepted for r in judged) if self.num_better is None else self.num_better

    def of_stage(self, stage: Stage) -> tuple[Rollout, ...]:
        """The rollouts of one stage."""
        return tuple(rollout for rollout in self.rollouts if rollout.stage == stage)

    def size(self, stage: Stage) -> int:
        """Number of rollouts of one stage, judged or not."""
        return len(self.of_stage(stage))

    def with_rollouts(self, more: tuple[Rollout, ...]) -> Self:
        """The group with additional rollouts."""
        return replace(self, rollouts=self.rollouts + more)


@dataclass(frozen=True, kw_only=True, slots=True)
class Variances:
    """Variance under one plan and under the uniform plan of the same cost, in squared units of the gradient."""

    plan: float
    uniform: float


@dataclass(frozen=True, kw_only=True, slots=True)
class PlanFigures:
    """Allocation statistics for a whole iteration. Each schedule sets the figures that it has."""

    policy: str
    predicted_variance: Variances | None = None
    """Variance of the gradient."""
    num_at_floor: int = 0
    """Prompts that get minSamples."""
    num_at_cap: int = 0
    """Prompts that get maxSamples."""
    num_explored: int = 0
    """Randomly chosen prompts that would not have been chosen for their worth."""
    prior: PriorSource | None = None
    """Source of the initial estimates."""
    prior_strength: float | None = None
    """Number of samples that the prior is worth."""
    tokens_predicted: int = 0
    """Prompt tokens that the learner read to predict acceptance rates."""
    width: int = 1
    """How many samples were asked for in place of a single one, so that they share a prefill."""
    focus: float = 0.0
    """See `wire.RulesRequest.focus`; 0 under other policies than gvm_auto."""
    decisions: dict[str, Decision] = field(default_factory=dict)
    """The settings that the run chose for this plan, and why."""


@dataclass(frozen=True, kw_only=True, slots=True)
class SamplingPlan:
    """An iteration's prompts with their numbers of samples."""

    iteration: int
    policy_version: int
    groups: list[Group]
    sizes: Sequence[int]
    """Number of rollouts to draw for each group."""
    figures: PlanFigures
    sampling_seconds: float = 0.0
    """Time that was spent on sampling to make the plan."""


@dataclass(frozen=True, kw_only=True, slots=True)
class SampledBatch:
    """All prompts of an iteration with their judged rollouts."""

    iteration: int
    """The iteration that trains on them."""
    policy_version: int
    """Version of the policy when they began. With maxStaleness above 1, later ones have drawn some of the tokens."""
    groups: list[Group]
    """One group per prompt, in the order in which the prompts were drawn."""
    plan: PlanFigures
    sampling_seconds: float
    realised: Variances | None = None
    """Variance of the gradient, if the schedule measures it before training."""

    @property
    def rollouts(self) -> list[Rollout]:
        """The rollouts of all prompts."""
        return [rollout for group in self.groups for rollout in group.rollouts]

    @property
    def staleness(self) -> int:
        """How many policy versions the learner is ahead of these rollouts at most, when it starts to train on them."""
        return self.iteration - 1 - self.policy_version


@dataclass(frozen=True, kw_only=True, slots=True, eq=False)
class TokenSequence:
    """A prompt and the T tokens after it, as the engine reads them."""

    prompt_token_ids: ModelInput
    response_token_ids: TokenIds
    loss_mask: Mask | None = None
    """[T]: the tokens to score; None is all of them."""
    starts: tuple[int, ...] = ()
    """Positions in the response at which the policy's context was reset, because an agent restarted its
    conversation. If 0 is among them, the policy did not see the prompt's tokens. It still counts as one sample."""
    allowed: AllowedTokens | None = None
    """What constraints allowed at each of the T tokens; None is everything. Probabilities are renormalised over that,
    so a forced token has the probability 1 under all weights, and is not scored."""

    @property
    def part_lengths(self) -> list[int]:
        """Lengths of the parts that the model reads separately. Without `starts` there is one, with the prompt."""
        ends = [*self.starts, len(self.response_token_ids)]
        lengths = [end - start for start, end in pairwise([-len(self.prompt_token_ids), *ends])]
        return lengths[1:] if 0 in self.starts else lengths

    @property
    def is_scored(self) -> Mask:
        """[T]: the loss mask, without forced tokens."""
        sampled = np.ones(len(self.response_token_ids), bool) if self.loss_mask is None else self.loss_mask
        return _unforced(sampled, self.allowed)


def _unforced(mask: Mask, allowed: AllowedTokens | None) -> Mask:
    return mask if allowed is None else mask & ~allowed.is_forced


@dataclass(frozen=True, kw_only=True, slots=True, eq=False)
class TrainingSample(TokenSequence):
    """A rollout to train on. The loss of a token in the mask is multiplied by its advantage and by `weight`."""

    key: TrainingKey
    old_logprobs: Logprobs
    """[T] log π_old, the denominator of the importance ratio."""
    rollout_logprobs: Logprobs
    """[T] log π as computed by the server that sampled the rollout."""
    advantages: NDArray[np.float64]
    """[T] advantage of each token."""
    weight: float
    teacher_logprobs: Logprobs | None = None
    """[T], if the teacher is on a server. A teacher loaded by the learner scores each micro-batch instead."""

    @property
    def is_replayed(self) -> bool:
        """Whether it is a stored response from an earlier iteration."""
        return self.key[1] == "replay"

    @classmethod
    def of(cls, prompt: Prompt, rollout: Rollout, *, advantage: float, weight: float) -> Self:
        """A rollout with one advantage for all its tokens, and the server's policy as π_old."""
        return cls(
            key=rollout.key,
            prompt_token_ids=prompt.token_ids,
            response_token_ids=rollout.token_ids,
            loss_mask=rollout.loss_mask,
            starts=rollout.starts,
            allowed=rollout.allowed,
            old_logprobs=rollout.logprobs,
            rollout_logprobs=rollout.logprobs,
            advantages=np.broadcast_to(advantage, len(rollout.token_ids)),
            weight=weight,
        )
