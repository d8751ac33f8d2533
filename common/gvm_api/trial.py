"""Trials: a job's processes are started to measure something instead of training: `gvm probe`, `doctor` and `eval`.

A variable in the learner's environment names the trial. The learner writes what it finds into its log, one line for
each finding, so that the findings can be read on a machine and in a cluster alike, also after a crash.
"""

import json
from typing import Final, Literal, Self

from pydantic import Field, ValidationError

from gvm_api.base import Contract
from gvm_api.errors import SpecProblem
from gvm_api.iteration import EvaluationScore

# They are set through learner.env, where names must not begin with GVM_.
TRIAL = "TRIAL_OF_GVM"
"""The learner's variable: probe, doctor or eval. Unset: it trains."""
PROBE_PROMPTS = "TRIAL_OF_GVM_PROMPTS"
"""The learner's variable: how many prompts a probe samples."""
EVAL_RUN = "TRIAL_OF_GVM_RUN"
"""The learner's variable: the directory of the run on whose held-out rows an evaluation measures."""
EVAL_LIMIT = "TRIAL_OF_GVM_LIMIT"
"""The learner's variable: how many of the held-out rows an evaluation uses."""
PROBE_SAMPLES: Final = 4
"""Samples of each prompt in a probe: the fewest that contain two separate pairs."""
_REFUSAL = "gvm-trial Refusal: "

Trial = Literal["probe", "doctor", "eval"]


class Interval(Contract):
    """An estimate with its 90 % interval."""

    value: float
    low: float
    high: float


class Forecast(Contract):
    """Savings in total cost, as factors: the same expected gradient with the same noise costs this many times less."""

    width: int
    """Samples per prompt of the uniform sampling that `breadth` compares with."""
    breadth: Interval
    """One sample of each prompt instead of `width`."""
    ceiling: Interval
    """On top of breadth: choosing prompts, if their true acceptance rates were known for free."""
    realised: Interval
    """On top of breadth: choosing prompts by the predictor, on prompts it has not learned from, its prefill paid."""
    share: float
    """The share of the considered prompts that is sampled for `realised`."""
    baseline: Interval | None = None
    """`baseline: weighted` instead of groups, each in its best group size. None if the report lacks it."""


class Quantiles(Contract):
    """The spread of a number among responses."""

    p10: float
    median: float
    p90: float


class Responses(Contract):
    """The accepted or the rejected responses of a probe."""

    count: int
    tokens: Quantiles
    grad_norm: Quantiles
    """‖∇ log π(response)‖ with respect to the output head."""


class Probe(Contract):
    """What a probe has found."""

    num_training_prompts: int
    num_samples: int
    num_unjudged: int
    """Samples that the reward could not judge. Their prompts count in none of the figures below."""
    prompts_by_accepted: tuple[int, ...]
    """Number of prompts with 0, 1, … accepted samples."""
    accepted: Responses | None
    rejected: Responses | None
    cut_off_share: float
    """Share of the responses that reached rollout.maxResponseTokens."""
    accepted_token_share: float
    """Share of the generated tokens that are in accepted responses."""
    prices: dict[str, float]
    """Cost of a prefilled and of a trained token, in generated tokens."""
    forecast: Forecast | None
    """None if there are too few accepted or rejected responses."""
    remarks: tuple[str, ...] = ()


class EvaluatedSet(Contract):
    """A model's results on one evaluation set."""

    score: EvaluationScore
    accuracies: dict[str, float]
    """Share of accepted responses by prompt ID."""
    rewards: dict[str, float] = Field(default={})
    """Mean reward by prompt ID."""


class Evaluated(Contract):
    """What `gvm eval` has found for one model."""

    sets: dict[str, EvaluatedSet]
    iteration: int | None = None
    """The iteration after which the model was saved, if it is a run's checkpoint."""
    remarks: tuple[str, ...] = ()


class Check(Contract):
    """A row of the doctor's table: what a step has measured, whether or not it shows a problem."""

    name: str
    result: Literal["ok", "warning", "failed", "skipped"] = "ok"
    found: str = ""
    remedy: str = ""
    needs_samples: bool = False
    """Whether the remedy refers to the trial's samples, which must then be kept."""

    def warned(self, remedy: str, *, needs_samples: bool = False) -> Self:
        """The same finding, with which a run works but not well."""
        return self.model_copy(update={"result": "warning", "remedy": remedy, "needs_samples": needs_samples})

    def failed(self, remedy: str) -> Self:
        """The same finding, with which a run does not work."""
        return self.model_copy(update={"result": "failed", "remedy": remedy})


def as_line(finding: Contract) -> str:
    """The line of the learner's log for a finding."""
    return f"{_prefix(type(finding))}{finding.model_dump_json(ensure_ascii=True)}"


def read_findings[Finding: Contract](log: str, kind: type[Finding]) -> list[Finding]:
    """The findings of one kind in a learner's log.

    Raises:
        ValueError: one of them has a form that this release does not know.
    """
    try:
        return [kind.model_validate_json(text, extra="ignore") for text in _after(_prefix(kind), log)]
    except ValidationError as error:
        raise ValueError(
            "the learner's findings cannot be read; use container images of the same release as gvm"
        ) from error


def refusal_line(problem: SpecProblem) -> str:
    """The line of the learner's log for the problem that has ended a trial."""
    return _REFUSAL + json.dumps(dict(zip(("field", "reason", "fix"), problem.parts, strict=True)))


def read_refusal(log: str) -> SpecProblem | None:
    """The first such problem in a learner's log."""
    parts = next(map(json.loads, _after(_REFUSAL, log)), None)
    return None if parts is None else SpecProblem(parts["field"], parts["reason"], parts["fix"])


def _after(prefix: str, log: str) -> list[str]:
    parts = (line.partition(prefix) for line in log.split("\n")[:-1])  # the last line is still being written
    return [text for _, found, text in parts if found]


def _prefix(kind: type[Contract]) -> str:
    return f"gvm-trial {kind.__name__}: "
