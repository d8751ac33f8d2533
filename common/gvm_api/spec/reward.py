"""How responses are judged: `reward`."""

import math
import re
from typing import TYPE_CHECKING, Annotated, Any, Literal

from pydantic import Field

from gvm_api.base import UNSET, SpecPart, rule
from gvm_api.errors import SpecError
from gvm_api.spec.affects import Learning, Limits, Pods
from gvm_api.spec.rules.rewards import JUDGE, REWARD
from gvm_api.spec.values import Name, Positive, Template

if TYPE_CHECKING:
    from gvm_api.spec.data import DatasetSpec, EvaluationDataset

Label = Annotated[str, Field(min_length=1, max_length=40, pattern=r"^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$")]
"""A name in metrics and reports."""
Seconds = Annotated[float, Field(gt=0)]
Concurrency = Annotated[int, Field(ge=1, le=4096)]
Signature = Literal["plain", "trl", "trl_chat", "verl"]
Difference = Literal["case", "fullStop", "order"]


def reaches(value: float, threshold: float) -> bool:
    """Whether a reward is at least the threshold, apart from rounding errors up to those of a float32."""
    return value >= threshold or _is_close(value, threshold)


def is_verdict(value: float) -> bool:
    """Whether a reward is 0 or 1, apart from rounding errors."""
    return _is_close(value, 0.0) or _is_close(value, 1.0)


def _is_close(first: float, second: float) -> bool:
    return math.isclose(first, second, rel_tol=2e-7, abs_tol=1e-12)


class Judge(SpecPart):
    """What gives a response a number."""

    rules = JUDGE

    type: Learning[Literal["math", "exact", "regex", "python", "http", "environment"]] = "math"
    """math: compare the values of numbers and LaTeX expressions. exact: compare the extracted answer as text. regex:
    search the response for a pattern. python: call your own function. http: ask a service. environment: take what the
    environment or the agent gives."""

    pattern: Learning[Template | None] = None
    """Regular expression. math and exact: its one group captures the final answer; the last match counts. Unset: math
    looks for an answer that the response declares, and exact compares the whole response. regex: a response that
    matches is accepted; `{answer}` is replaced by the row's answer."""

    function: Learning[Name | None] = None
    """Function for the type python, as `package.module:function`, plain or async. It takes (completion, answer) and
    returns a number or a bool, or has the signature of a reward for TRL or verl."""

    signature: Learning[Signature | None] = UNSET
    """How `function` is called. plain: with the response and the answer, by position. trl, verl: as by that trainer.
    trl_chat: with messages even if the rows are plain text. Unset: the names of its required parameters
    decide."""

    scope: Learning[Literal["response", "group"] | None] = UNSET
    """What one call of `function` gets. group: all responses to a prompt, in lists as in TRL, so that it can compare
    them; timeoutSeconds and concurrency then count groups. Unset: one response, and a function that is found
    to compare responses is refused."""

    arguments: Learning[dict[str, Any]] = Field(default_factory=dict)
    """python: further keyword arguments. A function or class that takes just these is called once, and has to return
    the reward function. http: further fields of each request."""

    url: Limits[Annotated[str, Field(max_length=2048)] | None] = None
    """Address for the type http. It gets a POST with the JSON fields prompt, response, label (the answer) and row, and
    replies with a number, or an object with `score` or `reward`."""

    headers: Pods[Annotated[dict[Name, Name], Field(max_length=8)]] = Field(default_factory=dict)
    """Headers for the type http, with variables of the learner in place of keys: {Authorization: "Bearer ${KEY}"}."""

    retries: Pods[Annotated[int, Field(ge=0, le=10)]] = 3
    """For the type http: further attempts for a response that gets a timeout, a lost connection, or the status 408, 429
    or 5xx, while the service judges others. If all fail, it is not judged. Attempts during an outage do not count."""

    include_thinking: Learning[bool | None] = None
    """Whether the reward sees a response's reasoning (`<think>...</think>`). If not, it gets the text after it, or
    nothing if the reasoning never ends. Unset: only the types python and http see reasoning, and so does a `pattern`
    that contains one of the tags."""

    require_order: Learning[bool | None] = UNSET
    """math, exact. true: an array or a list such as `1, 2` needs all its items in order. false: any item of an array is
    correct, and math takes a list in any order. Unset: likewise, but many such answers are refused."""

    ignore: Learning[Annotated[tuple[Difference, ...], Field(max_length=3)] | None] = UNSET
    """Differences from the answer that do not count. exact: `case`, and `fullStop` at the end. math: the `case` of a
    single letter. Both: `order`, with which an array or a list needs all its items. Unset: none."""

    @property
    def is_built_in(self) -> bool:
        """Whether it compares the response with the answer by our own rules, and gives 0 or 1."""
        return self.type in ("math", "exact", "regex")

    @property
    def needs_answer(self) -> bool:
        """Whether it is known to need a row's answer."""
        return self.type in ("math", "exact") or (self.type == "regex" and "{answer}" in (self.pattern or ""))

    @property
    def needs_all_parts(self) -> bool:
        """Whether an answer that is an array is one list, and not a choice of correct answers."""
        return bool(self.require_order) or "order" in (self.ignore or ())

    @rule
    def _is_usable(self) -> None:
        if self.require_order and "order" in (self.ignore or ()):
            raise SpecError("ignore", "has order, which contradicts requireOrder: true", "remove one of them")
        if self.type not in ("python", "http") and self.arguments:
            raise SpecError("arguments", f"are not used by type {self.type}", "remove them")
        if (pattern := self.pattern) is None:
            return
        try:
            num_groups = re.compile(pattern.replace("{answer}", "0")).groups
        except re.error as error:
            raise SpecError("pattern", f"{pattern!r} is not a regular expression ({error})", "correct it") from error
        if self.type != "regex" and num_groups != 1:
            raise SpecError(
                "pattern", f"{pattern!r} has {num_groups} groups", "use exactly one, around the final answer"
            )


class RewardPart(Judge):
    """One term of a reward that is a weighted sum."""

    name: Learning[Label]
    """Name of the part in `acceptBy`, metrics and reports."""

    weight: Learning[float] = 1.0
    """Factor of this part in the sum. With 0 it is only reported, or only decides acceptance."""

    accept_threshold: Learning[float | None] = None
    """What this part has to reach, before its weight, if it decides acceptance. Unset: reward.acceptThreshold."""

    timeout_seconds: Limits[Seconds | None] = None
    """Seconds allowed for one response. Unset: reward.timeoutSeconds."""

    concurrency: Pods[Concurrency | None] = None
    """Responses that this part judges at the same time. Unset: reward.concurrency."""

    @property
    def header_variables(self) -> list[str]:
        """Names of the variables in the headers."""
        return [name for value in self.headers.values() for name in re.findall(r"\$\{(\w+)\}", value)]

    @property
    def threshold(self) -> float:
        """`accept_threshold` of one of the `resolved_parts`, or else that of a reward of 0 or 1."""
        return 1.0 if self.accept_threshold is None else self.accept_threshold

    @property
    def defines_correct(self) -> bool:
        """Whether the job says which values of one of the `resolved_parts` are those of a correct response."""
        return self.is_built_in or self.accept_threshold is not None

    def accepts(self, value: float) -> bool:
        """Whether a value reaches `threshold`."""
        return reaches(value, self.threshold)

    @property
    def seconds(self) -> float:
        """`timeout_seconds` of one of the `resolved_parts`."""
        assert self.timeout_seconds is not None
        return self.timeout_seconds


class RewardSpec(Judge):
    """How responses are judged. Rewards run in worker processes, so one that hangs or crashes cannot stop the run."""

    rules = REWARD

    parts: Annotated[tuple[RewardPart, ...], Field(max_length=16)] = ()
    """Several rewards in place of `type`. A response gets their weighted sum, and is not judged if one of them fails. A
    function for TRL that returns None is left out of the sum."""

    accept_by: Learning[Label | None] = None
    """The part that decides whether a response is accepted. Required with several parts, so that a reward for the
    format cannot make a wrong answer count as correct."""

    skip_special_tokens: Learning[bool] = True
    """Remove the tokenizer's special tokens from a response before it is judged. Set it to false if your answer tag is
    one of them. The tags around reasoning, such as `<think>`, always stay, and a special token that ends a response
    never does."""

    require_finished: Learning[bool] = False
    """Reject a response that was cut off at the token limit, in training and in evaluations. It gets the reward 0, or
    its own if that is negative. Set it if the reward takes the last number, which may be correct by luck."""

    failure_reward: Learning[Annotated[float, Field(ge=-1e6, le=1e6)] | None] = UNSET
    """The whole reward of a response that makes the reward or the environment fail or time out, while they work for
    others to its prompt. It counts as rejected. Outages never count. Unset: 0, or less if wrong answers get less."""

    accept_threshold: Learning[float | None] = UNSET
    """The lowest reward of a correct response; with `parts`, that of `acceptBy`, before its weight. Unset: 1 is
    correct, as long as all rewards are 0 or 1. Otherwise there is no accuracy, and raft, raftpp and passAt refuse."""

    timeout_seconds: Limits[Seconds] = 5.0
    """Seconds allowed for judging one response, or for one request to a service. See failureReward."""

    workers: Pods[Positive] = 2
    """Number of processes that judge responses, for each part. Raise it if the metric gvm_queue_depth shows a growing
    verifier queue."""

    concurrency: Pods[Concurrency | None] = None
    """Responses that are judged at the same time, by each part. Unset: 512 for services and async functions, and one
    per worker for plain functions. Above `workers`, plain functions run in threads, which helps if they wait."""

    worker_memory_gib: Pods[Annotated[float, Field(ge=0.25)]] = 4.0
    """Memory of one verifier process (GiB). One that takes more is killed, and the outcome is `error`. Raise it for a
    function that loads a model; all workers together have to fit into the learner's memory."""

    @property
    def resolved_parts(self) -> tuple[RewardPart, ...]:
        """The parts with what they inherit. Without `parts`, the reward is the only one."""
        judge_fields = {name: getattr(self, name) for name in Judge.model_fields}
        inherited = ("include_thinking", "require_order", "accept_threshold", "timeout_seconds", "concurrency")
        return tuple(
            part.model_copy(update={name: getattr(self, name) for name in inherited if getattr(part, name) is None})
            for part in self.parts or [RewardPart.model_construct(name="reward", **judge_fields)]
        )

    @property
    def compares_groups(self) -> bool:
        """Whether the reward or one of its parts has `scope: group`."""
        return any(judge.scope == "group" for judge in (self, *self.parts))

    @property
    def deciding(self) -> RewardPart:
        """The resolved part that decides acceptance."""
        return next(part for part in self.resolved_parts if part.name == self.deciding_first[0])

    @property
    def deciding_first(self) -> list[str]:
        """Names of the `resolved_parts`, beginning with the one that decides acceptance."""
        return sorted([part.name for part in self.parts], key=lambda name: name != self.accept_by) or ["reward"]

    def parts_for(self, data: EvaluationDataset, dataset: DatasetSpec) -> list[str]:
        """Names of the `resolved_parts` that judge an evaluation set, beginning with the one that decides."""
        of_source = () if (source := data.source_in(dataset)) is None else dataset.sources[source].rewards
        return list(data.rewards or of_source or self.deciding_first)

    @property
    def header_variables(self) -> list[str]:
        """Names of the variables in the headers of all services."""
        return [name for part in self.resolved_parts for name in part.header_variables]
