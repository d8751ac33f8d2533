"""The update rule, and how long to train: `algorithm`."""

from typing import Annotated, Literal

from pydantic import Field

from gvm_api.base import UNSET, SpecPart
from gvm_api.spec.affects import Learning, Setup
from gvm_api.spec.policies import Family
from gvm_api.spec.rules.objective import ALGORITHM
from gvm_api.spec.teacher import TeacherSpec
from gvm_api.spec.values import LOSSES, Fraction, Name, Positive

MAX_PROMPTS = 2**17
"""Largest promptsPerIteration: the allocator takes an iteration's prompts in one request, and answers nothing else
while it works on it."""


class ReplaySpec(SpecPart):
    """Training again on accepted responses from earlier iterations, which costs no sampling."""

    responses_per_iteration: Annotated[int, Field(ge=0)] | None = None
    """Stored responses to train on in each iteration, at most one for each prompt without a new accepted response. 0
    turns replay off. Unset: with gvm_auto and RAFT, or with a policy of your own, the run replays as many as repay
    their cost, up to twice the number of new samples and at most promptsPerIteration. Otherwise 0, and also with loss
    gspo or your own advantage. Replay costs training but no sampling, and keeps a model from forgetting solved prompts
    that are no longer sampled."""

    max_age: Positive = 32
    """Iterations after which a stored response is discarded."""


AlgorithmName = Literal["raft", "raftpp", "grpo", "dr_grpo", "rloo", "maxrl"]
"""Update rules, each one object in `gvm_trainer.method.estimator.algorithms`."""


Weighting = Literal["prompt_mean", "sequence_mean", "token_mean"]


class AlgorithmSpec(SpecPart):
    """The update rule, and how long to train."""

    rules = ALGORITHM

    name: Learning[AlgorithmName] = "grpo"
    """Unset: grpo. raft: maximise the likelihood of accepted responses. raftpp: the same with importance weights and
    clipping. The others also learn from rejected responses and differ in what they maximise for a prompt with
    acceptance rate p: rloo and dr_grpo p, maxrl log p (its first n − 1 terms), grpo between p and 2 arcsin √p."""

    baseline: Learning[Literal["group", "weighted"]] = "group"
    """What grpo, dr_grpo and rloo subtract from a reward. group: the mean reward of the prompt's samples, so a prompt
    needs several, and teaches nothing if they are all alike. weighted, which we recommend for short responses: the
    reward as predicted from earlier iterations and the prompt's other samples, with accepted and rejected responses
    weighted by their measured gradient norms. It also works with one sample per prompt. Unset: weighted with policy
    gvm_auto, if rollout.maxResponseTokens is at most 512 and the job's other settings allow it; otherwise group."""

    max_iterations: Setup[Annotated[int, Field(ge=0)]] = 100
    """Number of iterations, each of which samples responses and updates the model. 0: only `sft`."""

    samples_per_iteration: Learning[Annotated[int, Field(ge=1, le=2**24)] | None] = UNSET
    """The batch: responses that are sampled in each iteration. Unset: 128 without GPUs and 512 with them, or what
    promptsPerIteration and allocation.samplesPerPrompt give, if one of them is set."""

    prompts_per_iteration: Learning[Annotated[int, Field(ge=1, le=MAX_PROMPTS)]] = 1024
    """Prompts considered in each iteration, of which gvm_auto samples one in eight. Unset: as many as
    samplesPerIteration needs, or 1024 if the budget is only given per prompt; or all, if the data has fewer."""

    updates_per_iteration: Learning[Positive] = 1
    """Optimiser steps per iteration. The iteration's prompts are divided among them. Unset: one for 256 samples on
    GPUs and 32 on CPUs, up to 16, or fewer with maxStaleness."""

    weights: Learning[Weighting] = "prompt_mean"
    """prompt_mean: every prompt has the same weight in the loss, and all tokens are divided by the run's first
    maxResponseTokens, as in Dr. GRPO. sequence_mean: every response is divided by
    its own length instead, as in GRPO. token_mean: every token has the same weight, as in DAPO and the paper's code.
    With loss gspo, prompt_mean is read as sequence_mean, because GSPO is defined with it. With policy gvm_auto, the
    loss is divided by the tokens that were sampled instead of maxResponseTokens, as in TRL."""

    mask_truncated: Learning[bool] = False
    """Do not train on responses that were cut off at rollout.maxResponseTokens. The advantages and weights of the
    prompt's other responses are still calculated from all of them."""

    loss: Learning[Name] = "clip"
    """How the importance ratio is limited. clip: for each token, as in PPO; raft has no ratio. gspo: for each response,
    whose ratio is the geometric mean over its tokens; it needs oldLogprobs learner, and has far narrower bounds.
    cispo: the ratio is a weight of at most cispoCap, so no token loses its gradient. dppo: the ratio is a weight, and a
    token is left out once its probability has risen by clipHigh or fallen by clipLow, along its advantage. Or your own
    loss, as `package.module:function`. Unset: dppo if maxStaleness is above 1, unless the job sets a bound for
    clipping, replays, has a teacher, or is raft or raftpp; otherwise clip."""

    advantage: Learning[Name | None] = UNSET
    """Your own advantage, as `package.module:function`, in place of the one that `name` has."""

    teacher: TeacherSpec | None = UNSET
    """On-policy distillation from a stronger model. Needs allocation.policy uniform."""

    reward_weight: Learning[Annotated[float, Field(ge=0)] | None] = UNSET
    """Factor of the reward's advantage next to a teacher. 0: only the teacher counts, one sample per prompt is enough,
    and the training data needs no answers. Unset: 1."""

    clip_low: Learning[Fraction] = 0.2
    """Importance ratios below 1 − clipLow are clipped; dppo bounds a probability's fall instead. Unset: 0.2, or 0.0003
    with loss gspo."""

    clip_high: Learning[Annotated[float, Field(gt=0)]] = 0.2
    """Importance ratios above 1 + clipHigh are clipped; dppo bounds a probability's rise instead. Unset: 0.2, or 0.0004
    with loss gspo."""

    dual_clip: Learning[Annotated[float, Field(gt=1)]] = 3.0
    """Limit on the loss of responses with a negative advantage, as a multiple of that advantage (dual-clip PPO). Not
    used by raft and raftpp."""

    cispo_cap: Learning[Annotated[float, Field(gt=1)]] = 5.0
    """Largest weight of a token with loss cispo. TRL calls it epsilon_high."""

    mask_mismatch_above: Learning[Annotated[float, Field(gt=0)] | None] = None
    """Do not train on a new response whose log-probabilities on the learner and on the server differ by more than this,
    in nats, as a mean over its tokens with signs. With oldLogprobs rollout, the difference includes the iteration's
    earlier updates. Unset: all responses are trained on."""

    kl_coefficient: Learning[Annotated[float, Field(ge=0)]] = 0.0
    """Weight of the KL divergence from the initial model, or the result of `sft`. At 0 that model is not kept.
    raft and raftpp only measure it on accepted responses, as the paper's code does, and do not hold back the others."""

    replay: Learning[ReplaySpec] = ReplaySpec()
    """Training again on accepted responses from earlier iterations."""

    old_logprobs: Learning[Literal["learner", "rollout"]] = "rollout"
    """Where the old log-probabilities of the importance ratio come from. rollout: the server that sampled the response.
    learner: an additional forward pass of the learner."""

    importance_cap: Learning[Annotated[float, Field(ge=0)]] = 2.0
    """Largest weight of a token when correcting for differences between the probabilities that learner and server
    compute (truncated importance sampling). 0 turns the correction off."""

    max_staleness: Learning[Annotated[int, Field(ge=0)]] = 0
    """How many iterations the policy that drew the samples may be behind when training on them begins. 0: sampling and
    training take turns. 1: the servers draw the next iteration's samples while the learner trains, and importance
    weights correct for the older policy. With a larger value k, they draw up to k iterations ahead and load new weights
    in mid-response, so that none waits for the longest response. Timing then affects the results, and it needs
    weightSync.backend http or filesystem. Policy gvm_paper needs 0, and so do servers and a learner that take turns on
    shared GPUs. Unset: 1 if they have separate GPUs, else 0."""

    seed: Learning[Annotated[int, Field(ge=0, le=2**32 - 1)]] = 0
    """Seed for prompt order, sampling and initialisation."""

    @property
    def family(self) -> Family:
        """How samples are turned into a gradient."""
        return "raft" if self.name in ("raft", "raftpp") else "rloo"

    @property
    def sync_waits_for_responses(self) -> bool:
        """Whether servers finish their responses before they load new weights."""
        return self.max_staleness <= 1

    @property
    def fits_baseline(self) -> bool:
        """Whether the baseline is fitted on earlier iterations. It then needs each prompt's estimated rate."""
        return self.baseline != "group"

    @property
    def needs_groups(self) -> bool:
        """Whether samples of the same prompt are compared with each other, so that a single one teaches nothing."""
        return self.family == "rloo" and not self.fits_baseline and self.trains_on_reward

    @property
    def trains_on_every_sample(self) -> bool:
        """Whether every sample gives a gradient, whatever its reward."""
        return self.teacher is not None

    @property
    def trains_on_reward(self) -> bool:
        """Whether rewards change the model. Otherwise only the teacher does, and they are just reported."""
        return self.reward_weight != 0

    @property
    def has_loss_by_token(self) -> bool:
        """Whether a token's loss is known not to depend on the other tokens of its sample."""
        return self.loss != "gspo" and "loss" not in self.own_functions and self.mask_mismatch_above is None

    @property
    def own_functions(self) -> dict[str, str]:
        """The user's loss and advantage as "package.module:function", by field."""
        named = {"loss": None if self.loss in LOSSES else self.loss, "advantage": self.advantage}
        return {field: name for field, name in named.items() if name is not None}

    @property
    def weighting(self) -> Weighting:
        """`weights` as they apply with the loss."""
        return "sequence_mean" if self.loss == "gspo" and self.weights == "prompt_mean" else self.weights
