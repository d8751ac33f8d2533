"""Response bodies of the requests that the live page makes."""

from typing import Any

from pydantic import Field

from gvm_allocator.live.run_phase import RunPhase
from gvm_api.base import UNSET, Contract, Count
from gvm_api.progress import Progress
from gvm_runs.display.series import Trait
from gvm_runs.figures.derived import Derived
from gvm_runs.figures.histogram import Bars, SizeBin


class JobList(Contract):
    """GET /v1/jobs: the jobs that the token gives access to."""

    jobs: tuple[str, ...]
    """Names, including a job whose run directory exists although its learner has not registered yet."""


class RunFacts(Contract):
    """The job's settings, from the job file in the run directory, or else from its registration."""

    namespace: str | None = None
    model: str | None = None
    """Path or hub ID of the model."""

    algorithm: str | None = None
    policy: str | None = None
    """The allocation policy."""

    traits: tuple[Trait, ...] = ()
    """What that policy does, which decides the page's charts."""

    samples_per_prompt: float | None = None
    prompts_per_iteration: int | None = None
    max_iterations: int | None = None
    run: str = "RUN"
    """The arguments that name the run in a command."""

    evaluation_sets: tuple[str, ...] = ()
    """In the order of the job. The first one's accuracy is the job's accuracy."""


class RunView(Contract):
    """GET /v1/jobs/{job}/run: the run's state, and its records after a given iteration."""

    job: str
    facts: RunFacts
    progress: Progress
    progress_age_seconds: float | None
    """Seconds since the learner's last report. None if this process has not received one."""

    phase: RunPhase
    seconds_left: float | None = None
    """An estimate, including evaluations."""

    server_seconds: float
    """Unix time of the answer on the server's clock."""

    revision: str = ""
    """Version of the records. Changes if earlier lines may be invalid because the learner resumed."""

    is_whole: bool = True
    """Whether the lines start at the first iteration and replace everything received before."""

    num_recorded: Count = 0
    """Number of recorded iterations. More than the number of lines if the answer was thinned out."""

    num_unreadable: Count = 0
    """Number of incomplete lines that were skipped."""

    lines: tuple[dict[str, Any], ...] = ()
    """Lines of metrics.jsonl, with the same keys. null means not measured."""

    derived: tuple[Derived, ...] = ()
    """One for each of `lines`."""

    variance_text: str = ""
    """The newest realised variance ratio in words. Empty if it was not measured."""

    decision_texts: tuple[str, ...] = ()
    """The newest line's `decisions` in words."""

    finding_texts: tuple[str, ...] = ()
    """What is wrong with the run, each with its evidence and what to try. See `gvm_runs.verdicts`."""

    plan_version: str | None = None
    """Changes with every new plan. None if there is none."""

    samples_version: str | None = None
    """The same for the latest samples."""

    evaluations_version: str | None = None
    """The same for the evaluations."""


class ReliabilityBin(Contract):
    """Prompts whose estimated p is in the same tenth: their estimates, and their results."""

    believed: float
    """Mean estimate of p, weighted by each prompt's judged samples."""

    realised: float
    """Accepted share of these samples."""

    num_judged: Count
    """Number of judged samples."""


class PlanView(Contract):
    """GET /v1/jobs/{job}/run/plan: the newest plan. With many prompts, the points are a selection."""

    iteration: Count
    policy: str
    num_prompts: Count
    """Number of prompts in the plan. `sample_sizes` shows how many of them are returned."""

    prompt_ids: tuple[str, ...]
    accept_rates: tuple[float | None, ...]
    """p of each point."""

    grad_norms: tuple[float | None, ...]
    """G of each point."""

    sample_sizes: tuple[int, ...]
    """n of each point, including the pilot."""

    mean_size: float
    """Mean n over all prompts."""

    histogram: tuple[SizeBin, ...]
    """Distribution of n over all prompts."""

    reliability: tuple[ReliabilityBin, ...] = ()
    """Estimates compared with results, by tenths of p. Empty with gvm_paper, where plans already know the pilot."""


class SamplesView(Contract):
    """GET /v1/jobs/{job}/run/samples: a selection of an iteration's samples, by default of the last one."""

    iteration: Count
    samples: tuple[dict[str, Any], ...]
    """With the keys of latest_samples.json."""

    num_samples: Count | None = UNSET
    """Number of all samples of the iteration."""

    reward_histogram: tuple[tuple[str, Count], ...] = Field(default=(), exclude_if=lambda bins: not bins)
    """How many of all samples got each reward, or one in each range."""

    reward_bars: Bars | None = UNSET
    """Where to draw them."""


class SetView(Contract):
    """The first and the last evaluation on one set."""

    since: Count
    iteration: Count
    change: tuple[float, float, float] | None
    """The change in accuracy, and the ends of its 95 % interval. Null if the run has no accuracy."""

    verdict: str
    reward_change: str | None = None
    """The change in mean reward, with its interval and verdict."""

    pairs: tuple[tuple[dict[str, Any], dict[str, Any]], ...]
    """Responses to the same prompt, before and after, with the keys of latest_samples.json."""


class EvaluationsView(Contract):
    """GET /v1/jobs/{job}/run/evaluations: the sets that were evaluated at least twice."""

    sets: dict[str, SetView]
    superseded: dict[str, list[int]] = Field(default={}, exclude_if=lambda by_set: not by_set)
    """By set, the iterations in which it had other rows or settings than in its latest evaluation."""

    limits: dict[str, list[str]] = Field(default={}, exclude_if=lambda by_set: not by_set)
    """By set, what its latest score does not show, such as responses that were cut off."""
