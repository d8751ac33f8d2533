"""What to train, and by which rule: `model` and `algorithm`."""

from typing import Annotated, Literal

from pydantic import Field

from gvm_api.base import SpecPart, rule
from gvm_api.spec.policies import Family
from gvm_api.spec.values import Fraction, Location, Name, Positive, Template

MAX_PROMPTS = 2**17
"""Largest promptsPerIteration: the allocator takes an iteration's prompts in one request, and answers nothing else
while it works on it."""

SERVED_RANKS = (1, 8, 16, 32, 64, 128, 256, 320, 512)
"""The values that vLLM accepts for max-lora-rank."""


class LoraSpec(SpecPart):
    """A low-rank adapter (LoRA): small matrices that are trained instead of the model's linear layers."""

    rank: Annotated[int, Field(ge=1, le=4096)] = 16
    """Rank of the adapter's matrices. A higher rank can learn more, but needs more memory."""

    alpha: Positive = 32
    """Scale of the adapter: its output is multiplied by alpha / rank."""

    target_modules: Annotated[tuple[Name, ...], Field(max_length=64)] = ()
    """Names of the linear layers to adapt, e.g. [q_proj, v_proj]. Empty: all except the output layer."""

    serving: Literal["merged", "adapter"] = "merged"
    """How the servers use the adapter. merged: they add it to their weights, for which they read the model again at
    each weight sync; sampling is as fast as without an adapter. adapter: with vLLM's LoRA support, so weight syncs take
    almost no time but sampling is slower. It is meant for large models on GPUs, and not for mixtures of experts."""

    export: Literal["merged", "adapter"] = "merged"
    """Format of checkpoints/final and of the `model` folder in checkpoints. merged: a complete Hugging Face model that
    includes the adapter. adapter: only the adapter, as PEFT writes it."""

    @rule
    def _can_be_served(self) -> None:
        if self.serving == "adapter" and self.rank > SERVED_RANKS[-1]:
            raise ValueError(
                f"rank {self.rank} is more than the {SERVED_RANKS[-1]} that vLLM supports with serving adapter; "
                "lower it, or set serving: merged"
            )


class ModelSpec(SpecPart):
    """The model to train. Any causal language model that both transformers and vLLM can load."""

    path: Location
    """Hugging Face hub ID, or a directory that both the servers and the learner can read."""

    revision: Name | None = None
    """Branch, tag or commit of a hub model. Pin a commit to make runs repeatable. Unset: the default branch."""

    dtype: Literal["float32", "bfloat16", "auto"] = "auto"
    """Number format for sampling and training. auto: bfloat16 on GPUs, float32 on CPUs."""

    trust_remote_code: bool = False
    """Run Python code from the model's repository, in the servers and the learner. Only some models need it. Read that
    code and pin `revision` before turning this on."""

    chat_template: Template | None = None
    """Jinja chat template to use instead of the tokenizer's own. Unset: the tokenizer's template."""

    chat_template_kwargs: dict[str, str | int | float | bool] = Field(default={}, max_length=32)
    """Variables for the chat template, e.g. {enable_thinking: false} for Qwen3. A column chat_template_kwargs overrides
    them for its row."""

    lora: LoraSpec | None = None
    """Train a low-rank adapter (LoRA) instead of all weights; `{}` uses the defaults below. It needs less memory, and
    servers download megabytes instead of gigabytes at each weight sync. Use about ten times the learning rate. Unset:
    all weights are trained."""


class ReplaySpec(SpecPart):
    """Training again on accepted responses from earlier iterations, which costs no sampling."""

    responses_per_iteration: Annotated[int, Field(ge=0)] | None = None
    """Stored responses to train on in each iteration, at most one for each prompt without a new accepted response. 0
    turns replay off. Unset: with policy gvm, or a policy of your own, twice the number of new samples, at most
    promptsPerIteration; otherwise 0.
    Stored responses cost no sampling, so with replay a small sampling budget teaches as much as a large one. Without it
    the model forgets prompts that gvm no longer samples because they are solved."""

    max_age: Positive = 32
    """Iterations after which a stored response is discarded."""


AlgorithmName = Literal["raft", "raftpp", "grpo", "dr_grpo", "rloo", "maxrl"]
"""Update rules, each one object in `gvm_trainer.estimator.algorithms`."""


class AlgorithmSpec(SpecPart):
    """The update rule, and how long to train."""

    name: AlgorithmName = "raftpp"
    """raft: maximise the likelihood of accepted responses. raftpp: the same with importance weights and clipping. The
    others also learn from rejected responses and differ in what they maximise for a prompt with acceptance rate p: rloo
    and dr_grpo p, maxrl log p (its first n − 1 terms), grpo something between p and 2 arcsin √p."""

    max_iterations: Positive = 100
    """Number of iterations. Each one samples responses, updates the model and sends the new weights to the servers."""

    prompts_per_iteration: Annotated[int, Field(ge=1, le=MAX_PROMPTS)] = 1024
    """Prompts considered in each iteration. With policy gvm many of them may get no sample, so this can be several
    times the number of samples."""

    updates_per_iteration: Positive = 4
    """Optimiser steps per iteration. The iteration's prompts are divided among them."""

    weights: Literal["prompt_mean", "sequence_mean", "token_mean"] = "prompt_mean"
    """prompt_mean: every prompt has the same weight in the loss, and all tokens are divided by maxResponseTokens, as in
    Dr. GRPO; this is the objective whose variance the allocation minimises. sequence_mean: every response is divided by
    its own length instead, as in GRPO. token_mean: every token has the same weight, as in DAPO and the paper's code."""

    mask_truncated: bool = False
    """Do not train on responses that were cut off at rollout.maxResponseTokens. The advantages and weights of the
    prompt's other responses are still calculated from all of them."""

    clip_low: Fraction = 0.2
    """Importance ratios below 1 − clipLow are clipped."""

    clip_high: Annotated[float, Field(gt=0)] = 0.2
    """Importance ratios above 1 + clipHigh are clipped."""

    dual_clip: Annotated[float, Field(gt=1)] = 3.0
    """Limit on the loss of responses with a negative advantage, as a multiple of that advantage (dual-clip PPO). Not
    used by raft and raftpp."""

    kl_coefficient: Annotated[float, Field(ge=0)] = 0.0
    """Weight of the KL divergence from the initial model in the loss. At 0 the initial model is not kept in memory.
    raft and raftpp only measure it on accepted responses, as the paper's code does, and do not hold back the others."""

    replay: ReplaySpec = ReplaySpec()
    """Training again on accepted responses from earlier iterations."""

    old_logprobs: Literal["learner", "rollout"] = "rollout"
    """Where the old log-probabilities of the importance ratio come from. rollout: the server that sampled the response.
    learner: an additional forward pass of the learner."""

    importance_cap: Annotated[float, Field(ge=0)] = 2.0
    """Largest weight of a token when correcting for differences between the probabilities that learner and server
    compute (truncated importance sampling). 0 turns the correction off."""

    max_staleness: Annotated[int, Field(ge=0)] = 0
    """How many iterations the policy that drew the samples may be behind when training on them begins. 0: sampling and
    training take turns. 1: the servers draw the next iteration's samples while the learner trains, and importance
    weights correct for the older policy. Use it if servers and learner have separate GPUs. With a larger value k, the
    servers get new weights only every k iterations and at evaluations and checkpoints, which saves time if weight syncs
    are slow; weightSync.backend nccl skips none. Values above 0 need allocation.schedule sequential."""

    seed: Annotated[int, Field(ge=0, le=2**32 - 1)] = 0
    """Seed for prompt order, sampling and initialisation."""

    @property
    def family(self) -> Family:
        """How samples are turned into a gradient."""
        return "raft" if self.name in ("raft", "raftpp") else "rloo"

    @rule
    def _is_possible(self) -> None:
        if self.updates_per_iteration > self.prompts_per_iteration:
            raise ValueError(
                f"updatesPerIteration {self.updates_per_iteration} exceeds promptsPerIteration "
                f"{self.prompts_per_iteration}; lower it, so that every update gets at least one prompt"
            )
        if 0 < self.importance_cap < 1:
            raise ValueError(
                f"importanceCap {self.importance_cap} would reduce the weight of every token; set it to 1 or more, or "
                "to 0 to turn it off"
            )
        if self.max_staleness and not self._corrects_for_the_servers:
            raise ValueError(
                f"maxStaleness {self.max_staleness} trains on samples from an older policy, which nothing corrects for "
                f"with importanceCap 0, name {self.name} and oldLogprobs {self.old_logprobs}; set importanceCap: 2"
            )

    @property
    def _corrects_for_the_servers(self) -> bool:
        """Whether a token's weight holds the ratio of the learner's probability to that of the server that drew it."""
        return self.importance_cap > 0 or (self.name != "raft" and self.old_logprobs == "rollout")
