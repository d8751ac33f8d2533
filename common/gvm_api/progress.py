"""What a learner reports about its run. The allocator keeps the last report for the operator and for `gvm run`."""

from typing import Literal

from pydantic import Field

from gvm_api.base import Contract, Count
from gvm_api.figures.health.finding import Finding
from gvm_api.status import MeanReward, Resumed, SftProgress

REASON_HEADER, NOT_REGISTERED = "Gvm-Reason", "NotRegistered"
"""The header and its value that mark the allocator's 404 for an unknown job."""


class Waiting(Contract):
    """The run is waiting because no server is available."""

    who: str
    """What is waiting, e.g. sampling."""

    target: str
    """URL of the server, or the name that has no addresses."""

    cause: str
    """The most recent error."""

    since: float
    """Unix time on the learner's clock."""


class Progress(Contract):
    """PUT /v1/jobs/{job}/progress: the run's progress as reported by the learner, for the status."""

    phase: Literal["Starting", "Running", "Succeeded", "Failed"]
    learner_id: str = ""
    """Which learner reported this: the UID of its pod in a cluster. The allocator keeps the last report of a learner
    that is gone, which says nothing about its successor."""

    stage: str = ""
    stage_fraction: float | None = None
    """Completed fraction of the stage, 0 to 1."""

    iteration: Count = 0
    max_iterations: Count = 0
    step: Count = 0
    accuracy: float | None = None
    eval_reward: MeanReward | None = Field(default=None, exclude_if=lambda reward: reward is None)
    sft: SftProgress | None = Field(default=None, exclude_if=lambda sft: sft is None)
    resumed: Resumed | None = Field(default=None, exclude_if=lambda resumed: resumed is None)
    best_iteration: Count | None = Field(default=None, exclude_if=lambda iteration: iteration is None)
    """The iteration of checkpoints/best, once there is one."""

    accept_rate: float | None = None
    samples_per_second: float | None = None
    variance_reduction: float | None = None
    """1 − (variance of the gradient as the allocator predicted it) / (that of uniform sampling)."""

    realised_variance_reduction: float | None = None
    """1 − (variance of the gradient as measured) / (that of uniform sampling), from sums over the last iterations."""

    unjudged_fraction: float | None = None
    """Share of the last iteration's samples that the reward could not judge."""

    unjudged_message: str = ""
    """The most frequent reason for this."""

    troubles: dict[str, str] = Field(default={})
    """What is wrong with a part of the run, by the type of the condition that shows it. Empty: the part works."""

    findings: tuple[Finding, ...] = Field(default=(), exclude_if=lambda findings: not findings)
    """What the run's records show to be wrong with its training, most important first."""

    message: str = ""
    waiting: Waiting | None = None
    """What the current stage is waiting for, if anything."""

    silent_since: float | None = None
    """Unix time of this report if the learner should have sent others since. Added by the allocator."""

    @property
    def has_stopped_early(self) -> bool:
        """Whether `evaluation.stop` has ended the run. `message` then says why."""
        return self.phase == "Succeeded" and 0 < self.iteration < self.max_iterations

    def is_of(self, *learner_ids: str) -> bool:
        """Whether one of these learners reported this. A learner without an ID is assumed to be one of them."""
        return self.learner_id in ("", *learner_ids)
