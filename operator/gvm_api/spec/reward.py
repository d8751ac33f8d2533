"""How responses are judged: `reward`."""

import re
from typing import Annotated, Literal

from pydantic import Field

from gvm_api.base import SpecPart, rule
from gvm_api.spec.values import Name, Positive, Template, refuse_escapes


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

    skip_special_tokens: bool = True
    """Remove the tokenizer's special tokens from a response before it is judged. Set it to false if your answer tag is
    one of them. The tags around thoughts, such as `<think>`, always stay, and the token that ends a response never
    does."""

    include_thinking: bool | None = None
    """Whether the reward sees a response's thoughts (`<think>...</think>`). If not, it gets what follows them, and
    nothing if they never end. Unset: only the type python sees them, and a `pattern` that contains one of the tags."""

    require_finished: bool = False
    """Reject a response that was cut off at the token limit, with the reward 0, in training and in evaluations. Set it
    if the reward takes the last number, which an unfinished response gets right by luck."""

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
        refuse_escapes("pattern", self.pattern)
        if self.pattern is not None:
            self._check_pattern(self.pattern)

    def _check_pattern(self, pattern: str) -> None:
        try:
            num_groups = re.compile(pattern.replace("{answer}", "0")).groups
        except re.error as error:
            raise ValueError(f"pattern {pattern!r} is not a regular expression ({error}); correct it") from error
        if self.type != "regex" and num_groups != 1:
            raise ValueError(f"pattern {pattern!r} has {num_groups} groups; use exactly one, around the final answer")
