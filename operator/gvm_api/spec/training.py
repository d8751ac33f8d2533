"""What to train, on which data and by which rule: model, dataset, reward, algorithm, evaluation."""

import re
from typing import Annotated, Literal

from pydantic import Field, field_validator

from gvm_api.base import SpecPart, rule
from gvm_api.spec.policies import Family

Positive = Annotated[int, Field(ge=1)]
Fraction = Annotated[float, Field(gt=0, le=1)]

MAX_PROMPTS = 2**17
"""Largest promptsPerIteration: the allocator takes an iteration's prompts in one request, and answers nothing else
while it works on it."""

SERVED_RANKS = (1, 8, 16, 32, 64, 128, 256, 320, 512)
"""The values that vLLM accepts for max-lora-rank."""

# Limits where a natural one exists, so that the API server can calculate the cost of a validation rule in advance.
Name = Annotated[str, Field(max_length=253)]
"""A name in Kubernetes, on a model hub or in a data set."""

Location = Annotated[str, Field(min_length=1, max_length=4096)]
"""A path or a hub ID."""

Template = Annotated[str, Field(max_length=65536)]
"""A text that may be long."""


def _refuse_escapes(name: str, text: str | None) -> None:
    r"""Raise ValueError if a text contains a control character, as YAML makes of \boxed in double quotes."""
    if text is not None and (found := re.search(r"[\x00-\x08\x0b\x0c\x0e-\x1f]", text)):
        raise ValueError(f"{name} contains the control character {found[0]!r}; use single quotes for text with \\")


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

    lora: LoraSpec | None = None
    """Train a low-rank adapter (LoRA) instead of all weights; `{}` uses the defaults below. It needs less memory, and
    servers download megabytes instead of gigabytes at each weight sync. Use about ten times the learning rate. Unset:
    all weights are trained."""


class DataSpec(SpecPart):
    """A data set with one prompt per row."""

    path: Location
    """A .jsonl, .json, .parquet, .csv or .tsv file, a directory with one such file per split, or the hub ID of a
    Hugging Face data set."""

    config: Name | None = None
    """Configuration of a hub data set, the `name` argument of `load_dataset`. Unset: the default configuration."""

    split: Name = "train"
    """Split of a hub data set or a directory. Single files have only the split `train`."""

    prompt_field: Name = "prompt"
    """Column with the question: either text or a list of chat messages, which CSV files contain as JSON."""

    answer_field: Name = "answer"
    """Column with the correct answer, which is passed to the reward. `a.b` is the entry b of the objects in column a,
    such as reward_model.ground_truth."""

    id_field: Name | None = None
    """Column with a unique ID for each row. Set it if rows may be added or reordered between runs. Unset: rows are
    numbered."""

    limit: Annotated[int, Field(ge=1)] | None = None
    """Number of rows to use, from the first one. Unset: all rows."""


class DatasetSpec(DataSpec):
    """The training prompts, and how a row is turned into a prompt."""

    system_prompt: Template | None = None
    """System message placed before the question, except in rows whose chat messages have one of their own. Without a
    chat template it becomes plain text, followed by an empty line. Unset: no system message."""

    prompt_template: Template = "{prompt}"
    """Template of the user message, or of the last message if a row contains several. `{prompt}` is replaced by the
    question, `{column}` by the value of any other column."""

    use_chat_template: bool = True
    """Apply the chat template, if there is one. Set to false for base models that have one but expect plain text."""

    max_prompt_tokens: Positive = 1024
    """Longest prompt, in tokens. Longer prompts are dropped, and the number dropped is reported. The default is that of
    the paper's code."""

    shuffle: bool = True
    """Draw prompts in random order, reshuffled every epoch. The order depends only on algorithm.seed."""

    @field_validator("prompt_template")
    @classmethod
    def _holds_a_column(cls, template: str) -> str:
        if not re.search(r"\{[^{}]+\}", template):
            raise ValueError("contains no column; write {prompt} where the question should go")
        return template

    @rule
    def _is_not_escaped(self) -> None:
        for name, text in (("systemPrompt", self.system_prompt), ("promptTemplate", self.prompt_template)):
            _refuse_escapes(name, text)


class RewardSpec(SpecPart):
    """How responses are judged. Rewards run in worker processes, so one that hangs or crashes cannot stop the run."""

    type: Literal["math", "exact", "regex", "python"] = "math"
    """math: compare numbers and LaTeX expressions with math-verify. exact: compare the extracted answer as text. regex:
    search the response for a pattern. python: call your own function."""

    pattern: Template | None = None
    """Regular expression. math and exact: its one group captures the final answer; the last match counts. Unset: math
    looks for an answer that the response declares, and exact compares the whole response. regex: a response that
    matches is accepted; `{answer}` is replaced by the row's answer."""

    function: Name | None = None
    """Function for the type python, as `package.module:function`. Called as function(completion, answer), it returns a
    number or a bool."""

    accept_threshold: float = 1.0
    """Responses with at least this reward count as accepted. raft and raftpp train only on accepted responses. Other
    algorithms train on the reward itself, except with policies such as gvm that stop sampling a prompt depending on its
    results: then it only matters whether a response is accepted."""

    timeout_seconds: Annotated[float, Field(gt=0)] = 5.0
    """Seconds allowed for judging one response. After that the worker is killed, and the response counts as a timeout,
    not as a wrong answer."""

    workers: Positive = 2
    """Number of processes that judge responses. Raise it if the metric gvm_queue_depth shows a growing verifier
    queue."""

    worker_memory_gib: Annotated[float, Field(ge=0.25)] = 4.0
    """Memory of one verifier process (GiB). One that takes more is killed, and the outcome is `error`. Raise it for a
    function that loads a model; all workers together have to fit into the learner's memory."""

    @rule
    def _fits_its_type(self) -> None:
        if self.type == "regex" and self.pattern is None:
            raise ValueError("type regex needs `pattern`; add pattern: '...{answer}...'")
        if self.type == "python" and self.function is None:
            raise ValueError("type python needs `function`; add function: package.module:function")
        if self.type == "python" and self.pattern is not None:
            raise ValueError(f"pattern {self.pattern!r} is not used by type {self.type}; remove it")
        if self.type != "python" and self.function is not None:
            raise ValueError(f"function {self.function!r} is only used by type python; remove it, or set type: python")
        if self.function is not None and not re.fullmatch(r"[\w.]+:\w+", self.function):
            raise ValueError(f"function {self.function!r} is not a function's name; write package.module:function")
        _refuse_escapes("pattern", self.pattern)
        if self.pattern is not None:
            self._check_pattern(self.pattern)

    def _check_pattern(self, pattern: str) -> None:
        try:
            num_groups = re.compile(pattern.replace("{answer}", "0")).groups
        except re.error as error:
            raise ValueError(f"pattern {pattern!r} is not a regular expression ({error}); correct it") from error
        if self.type != "regex" and num_groups != 1:
            raise ValueError(f"pattern {pattern!r} has {num_groups} groups; use exactly one, around the final answer")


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


class EvaluationDataset(DataSpec):
    """A held-out set. Its prompts are rendered like the training prompts."""

    name: str = Field(min_length=1, max_length=40, pattern=r"^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$")
    """Name of the set in metrics and reports."""

    samples: Positive = 1
    """Responses per prompt, by default 1; accuracy is the mean over them (avg@k). Needs a temperature above 0 if more
    than 1."""

    temperature: Annotated[float, Field(ge=0)] = 0.0
    """Sampling temperature. 0, the default, is greedy decoding."""

    top_p: Annotated[float, Field(gt=0, le=1)] = 1.0
    """Nucleus sampling: the smallest set of tokens with this probability. 1 samples from all of them."""

    max_response_tokens: Positive | None = None
    """Longest response, in tokens. Unset: rollout.maxResponseTokens."""

    @rule
    def _greedy_once(self) -> None:
        if self.temperature == 0 and self.samples > 1:
            raise ValueError(
                f"samples {self.samples} at temperature 0 would all be the same; set a temperature above 0, or "
                "samples: 1"
            )


class EvaluationSpec(SpecPart):
    """Held-out accuracy, measured before training, after it, and at regular intervals."""

    every_iterations: Positive = 5
    """Iterations between evaluations."""

    datasets: Annotated[tuple[EvaluationDataset, ...], Field(max_length=32)] = ()
    """Held-out sets. The accuracy on the first one is shown as the job's accuracy and decides which checkpoint is
    best. Split and columns have the same defaults as in spec.dataset."""

    @field_validator("datasets")
    @classmethod
    def _names_differ(cls, datasets: tuple[EvaluationDataset, ...]) -> tuple[EvaluationDataset, ...]:
        names = [d.name for d in datasets]
        twice = sorted({n for n in names if names.count(n) > 1})
        if twice:
            raise ValueError(f"name {twice[0]!r} is used twice; give each set a different name")
        return datasets
