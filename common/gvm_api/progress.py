"""What a learner reports about its run. The allocator keeps the last report for the operator and for `gvm run`."""

from typing import Literal

from pydantic import Field

from gvm_api.base import UNSET, Contract, Count, Items
from gvm_api.finding import Finding
from gvm_api.status import DefaultModel, MeanReward, Resumed, SftProgress

REASON_HEADER, NOT_REGISTERED = "Gvm-Reason", "NotRegistered"
"""The header and its value that mark the allocator's 404 for an unknown job."""


class Waiting(Contract):
    """The run is waiting because no server is available."""

    who: str
    """The activity that is waiting, e.g. sampling."""

    target: str
    """URL of the server, or the name that has no addresses."""

    cause: str
    """The most recent error."""

    since: float
    """When the wait began, as Unix time on the learner's clock."""


class Progress(Contract):
    """The run's progress as reported by the learner, from which the job's status is made."""

    phase: Literal["Starting", "Running", "Succeeded", "Failed"]
    """The phase of the run."""

    learner_id: str = ""
    """The learner that sent the report: in a cluster, the UID of its pod. The allocator keeps the last report of a
    learner that is gone, and that report says nothing about its successor."""

    stage: str = ""
    """What the learner is doing, e.g. `train` or `evaluate`."""

    stage_fraction: float | None = None
    """Completed fraction of the stage, 0 to 1."""

    iteration: Count = 0
    """Number of completed iterations."""

    max_iterations: Count = 0
    """Number of iterations in the whole run."""

    step: Count = 0
    """Number of optimiser steps since the start of the run."""

    accuracy: float | None = None
    """The latest accuracy on the first evaluation set."""

    eval_reward: MeanReward | None = UNSET
    """The latest mean reward on the first evaluation set."""

    score_limits: str = Field(default="", exclude_if=lambda limits: not limits)
    """What these two scores do not show, such as responses that were cut off and rows that were left out."""

    sft: SftProgress | None = UNSET
    """The progress of supervised fine-tuning, if the job has `sft`."""

    resumed: Resumed | None = UNSET
    """The checkpoint from which the learner has resumed, if any."""

    best_iteration: Count | None = UNSET
    """The iteration of checkpoints/best, once there is one."""

    model: DefaultModel | None = UNSET
    """The model that the run hands out by default, once it has a checkpoint."""

    has_no_good_model: bool | None = Field(default=None, exclude_if=lambda has_none: not has_none)
    """True if every checkpoint has collapsed, has had no update, or is clearly worse than the start."""

    accept_rate: float | None = None
    """Share of the last iteration's judged samples that were accepted."""

    samples_per_second: float | None = None
    """The speed of sampling in the last iteration."""

    variance_reduction: float | None = None
    """1 − (variance of the gradient as the allocator predicted it) / (that of uniform sampling)."""

    realised_variance_reduction: float | None = None
    """1 − (variance of the gradient as measured) / (that of uniform sampling), from sums over the last iterations."""

    unjudged_fraction: float | None = None
    """Share of the last iteration's samples that the reward could not judge."""

    unjudged_message: str = ""
    """The most frequent reason why samples could not be judged."""

    troubles: dict[str, str] = Field(default={})
    """What is wrong with a part of the run, by the type of the job's condition that shows it. An empty message means
    that the part works."""

    findings: Items[Finding] = Field(default=(), exclude_if=lambda findings: not findings)
    """What the run's records show to be wrong with its training, most important first."""

    message: str = ""
    """The learner's latest message for the user, such as a warning."""

    is_unchanged: bool = Field(default=False, exclude_if=lambda is_unchanged: not is_unchanged)
    """Whether the run has ended without changing the model. `message` then says why."""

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
