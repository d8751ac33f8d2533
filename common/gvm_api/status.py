"""The status of a job: `status` of the resource in a cluster, `status.json` in the run directory on a single
machine."""

from typing import Annotated, Any, Literal

from pydantic import Field, model_validator

from gvm_api.base import UNSET, Contract
from gvm_api.migrations.records import current_status

Phase = Literal["Pending", "Starting", "Running", "Suspended", "Succeeded", "Failed"]
TERMINAL: frozenset[str] = frozenset({"Succeeded", "Failed"})
NO_GOOD_MODEL, COLLAPSED = "NoGoodModel", "Collapsed"
"""Reasons of the conditions Failed and Learning."""

LearnerCondition = Literal["RewardJudging", "EnvironmentWorking", "TeacherScoring", "Mirrored", "Tracking"]
"""Conditions that the learner reports: of the reward, tools and agents, a teacher's server, mirror and trackers."""


class Condition(Contract):
    """A Kubernetes metav1.Condition."""

    type: str
    """Accepted, ModelsCopied, Created, RolloutReady, AllocatorReady, LearnerRunning, LearnerWarning, Learning,
    RewardJudging, EnvironmentWorking, TeacherScoring, Mirrored, Tracking, Suspended, Complete, Failed, Ready,
    Reconciling or Stalled."""

    status: Literal["True", "False", "Unknown"]
    """Whether the condition holds."""

    reason: str
    """The cause in one word, for scripts, e.g. ImagePullBackOff."""

    message: str = ""
    """The cause in a sentence, for people."""

    last_transition_time: Annotated[str, Field(json_schema_extra={"format": "date-time"})]
    """When `status` last changed."""

    observed_generation: int | None = None
    """metadata.generation of the job that this condition describes."""


class RoleStatus(Contract):
    """Pods (or, on a single machine, processes) of one role."""

    name: str
    """rollout, allocator or learner."""

    desired: int = 0
    """Number of pods that should be running. 0 if the job is suspended or finished, unless cleanupPolicy keeps its
    servers."""

    ready: int = 0
    """Number of pods that are running and pass their readiness probes."""

    failed: int = 0
    """Number of pods that ended with an error."""

    summary: str = ""
    """ready/desired, for kubectl's table."""

    @classmethod
    def of(cls, name: str, *, desired: int, ready: int, failed: int) -> RoleStatus:
        """The counts together with their summary."""
        return cls(name=name, desired=desired, ready=ready, failed=failed, summary=f"{ready}/{desired}")


class MeanReward(Contract):
    """The mean reward on an evaluation set."""

    mean: float
    """The mean over the set's prompts."""

    low: float | None = None
    """Lower end of its 95 % interval. Unset if all prompts had the same reward."""

    high: float | None = None
    """Upper end of that interval."""

    @property
    def text(self) -> str:
        """For example -4.200 (-4.900 to -3.600)."""
        interval = "" if self.low is None or self.high is None else f" ({self.low:.3f} to {self.high:.3f})"
        return f"{self.mean:.3f}{interval}"


class SftProgress(Contract):
    """Progress of supervised fine-tuning."""

    step: int
    """Number of steps taken."""

    max_steps: int
    """Number of steps in all."""

    loss: float | None = None
    """Loss of the last step, in nats per response token."""

    accuracy_before: float | None = None
    """The initial model's accuracy on the first evaluation set."""

    accuracy_after: float | None = None
    """The accuracy after the last step, from which reinforcement learning starts."""

    @property
    def text(self) -> str:
        """For example: step 12/12, loss 0.153, accuracy before 0.006, after 0.512."""
        figures = {"loss": self.loss, "accuracy before": self.accuracy_before, "after": self.accuracy_after}
        known = [f"{name} {value:.3f}" for name, value in figures.items() if value is not None]
        return ", ".join([f"step {self.step}/{self.max_steps}", *known])


class Resumed(Contract):
    """The checkpoint from which the learner has resumed."""

    iteration: int
    """The iteration of that checkpoint."""

    changes: str = ""
    """The settings for learning that have changed since the run began, and when."""

    @property
    def text(self) -> str:
        """For example: resumed after iteration 3; changed after iteration 3: algorithm.name raftpp → grpo."""
        resumed = f"resumed after iteration {self.iteration}"
        return f"{resumed}; changed {self.changes}" if self.changes else resumed


class DefaultModel(Contract):
    """The model that `gvm export` and job:// take unless another is named."""

    iteration: int
    """The iteration of its checkpoint."""

    accuracy: float | None = None
    """Its accuracy on the first evaluation set. Unset if it was not evaluated."""

    reward: float | None = None
    """Its mean reward on that set."""

    @property
    def scores(self) -> str:
        """For example: accuracy 0.883 and mean reward 1.250. Empty if it was not evaluated."""
        figures = {"accuracy": self.accuracy, "mean reward": None if self.reward == self.accuracy else self.reward}
        return " and ".join(f"{name} {value:.3f}" for name, value in figures.items() if value is not None)


class JobProgress(Contract):
    """Training progress."""

    iteration: int = 0
    """Number of completed iterations."""

    max_iterations: int = 0
    """Number of iterations in the whole run."""

    summary: str = ""
    """iteration/maxIterations, for kubectl's table. During `sft` its steps, as in sft 3/12."""

    step: int = 0
    """Number of optimiser steps so far."""

    accuracy: float | None = None
    """Latest accuracy on the first evaluation set."""

    eval_reward: MeanReward | None = None
    """Latest mean reward on the first evaluation set."""

    score_limits: str | None = None
    """What these scores do not show, such as responses that were cut off."""

    sft: SftProgress | None = UNSET
    """Supervised fine-tuning, if the job has any. Its steps do not count towards `step`."""

    resumed: Resumed | None = None
    """Unset unless the current learner continues from a checkpoint."""

    best_iteration: int | None = None
    """The iteration with the best evaluation.metric on the first evaluation set, if storage.keepBest has kept it."""

    best_checkpoint: str | None = None
    """The model of that iteration in the run directory: checkpoints/best."""

    model: DefaultModel | None = UNSET
    """What `gvm export`, `gvm download` and job:// take: the best good model, or without scores the latest."""

    has_no_good_model: bool | None = UNSET
    """True if every checkpoint has collapsed, has had no update, or is clearly worse than the start."""

    accept_rate: float | None = None
    """Share of the last iteration's samples that were accepted."""

    samples_per_second: float | None = None
    """Sampling speed in the last iteration."""

    variance_ratio: float | None = None
    """Measured variance of the gradient divided by that of equal sample sizes, each summed over the last 10 iterations.
    Skipping prompts can lower it even if they are chosen at random, so judge a job by its accuracy."""

    realised_variance_reduction: float | None = None
    """1 − varianceRatio."""

    variance_reduction: float | None = None
    """With policy gvm_paper: 1 − the variance that the last plan predicted, divided by that of equal sample sizes."""

    def updated(self, **figures: Any) -> JobProgress:
        """A copy with these values changed and the summary updated.

        Fractions are rounded, because kubectl's table shows every digit.
        """
        changed = self.model_copy(update={name: _rounded(value) for name, value in figures.items()})
        summary = f"{changed.iteration}/{changed.max_iterations}" if changed.max_iterations else ""
        if (sft := changed.sft) is not None and (sft.step < sft.max_steps or not changed.max_iterations):
            summary = f"sft {sft.step}/{sft.max_steps}"
        reduction = changed.realised_variance_reduction
        ratio = None if reduction is None else round(1 - reduction, 4)
        best = None if changed.best_iteration is None else "checkpoints/best"
        return changed.model_copy(update={"summary": summary, "variance_ratio": ratio, "best_checkpoint": best})


def _rounded(value: Any) -> Any:
    if isinstance(value, MeanReward | DefaultModel):
        return type(value)(**{name: _rounded(figure) for name, figure in value})
    return round(value, 4) if isinstance(value, float) else value


class LearnerFailure(Contract):
    """How an attempt of the learner ended."""

    attempt: int
    """Its number, from 0."""

    time: str
    """When the operator first saw this."""

    reason: str
    """The cause in one word, e.g. OOMKilled."""

    message: str = ""
    """The cause in a sentence."""

    node: str = ""
    """The node, if it may be the cause."""

    disruption: bool = False
    """Whether it is exempt from backoffLimit."""


class Startup(Contract):
    """The last progress of a learner that is starting."""

    stage: str
    """What it does or waits for."""

    since: str
    """When that last changed. The startup deadline counts from then."""


class CopiedModels(Contract):
    """The models of other jobs that are in the run directory."""

    paths: tuple[str, ...]
    """Their job:// paths."""

    volume: str
    """The volume, as in `checkpoints`."""


class QueueStatus(Contract):
    """What the job's next admission by Kueue depends on."""

    excluded_nodes: tuple[str, ...] = ()
    """Assigned nodes that had a hardware fault."""

    had_nodes: bool = False
    """Whether all pods have had a node. If they then lack one, the job queues again instead of failing."""

    learner_follows_volume: bool = False
    """Whether the learner ignores assigned nodes, because one could not mount its volume."""

    abandoned_workload: str = ""
    """UID of a Workload that is being replaced."""

    spent_seconds: int = 0
    """Execution time of the replaced Workloads."""


ClaimRetention = Literal["Retain", "Delete", "RetainedByUpgrade"]


class JobStatus(Contract):
    """The state of the job, and the reason for it."""

    phase: Phase = "Pending"
    """Pending: waiting for a node or another job. Starting: loading the model, or restarting. Running: training.
    Suspended: stopped by spec.suspend, with no pods left. Succeeded: finished with a good model. Failed: ended by an
    error, or finished without a good model."""

    conditions: tuple[Condition, ...] = ()
    """Details with reasons, one entry per type."""

    observed_generation: int | None = None
    """metadata.generation of the job that this status describes. -1 until an operator has seen the job."""

    progress: JobProgress = JobProgress()
    """Training progress."""

    roles: tuple[RoleStatus, ...] = ()
    """Pods by role: rollout, allocator and learner."""

    replicas: int = 0
    """Number of existing rollout servers, ready or not. Used by `kubectl scale` and autoscalers."""

    selector: str = ""
    """Label selector for the rollout servers' pods. Used by autoscalers."""

    start_time: str | None = None
    """When the job first started."""

    completion_time: str | None = None
    """When the job finished, successfully or not."""

    restarts: int = 0
    """How often the learner has been restarted."""

    disruptions: int = 0
    """Restarts that do not count towards backoffLimit, because a pod was deleted or lost its node."""

    last_failure: LearnerFailure | None = UNSET
    """The learner's latest failure in a cluster."""

    failed_nodes: tuple[str, ...] = Field(default=(), exclude_if=lambda value: not value)
    """Nodes on which the learner or a server has failed, the latest last. New pods prefer other nodes."""

    startup: Startup | None = UNSET
    """In a cluster, the last progress of a learner that does not train yet."""

    resumes_from: Literal["Checkpoint", "Beginning"] | None = UNSET
    """Set while a job is suspended after a clean stop. `progress` then describes that point of the run."""

    copied_models: CopiedModels | None = UNSET
    """Set once the models of other jobs have been copied."""

    queue: QueueStatus | None = UNSET
    """Set if the operator uses Kueue."""

    converted_fields: tuple[str, ...] = Field(default=(), exclude_if=lambda value: not value)
    """Settings that an earlier release accepted or filled in, and that are converted."""

    spec_differs: bool = Field(default=False, exclude_if=lambda differs: not differs)
    """True while the job may run with other values than its spec states, because they are refused or converted. The
    API server then leaves it to the operator to judge edits."""

    lost_fields: tuple[str, ...] = Field(default=(), exclude_if=lambda value: not value)
    """Fields that the job has lost in a rollback of the operator."""

    allocator_image: str = ""
    """The allocator's container image, with which `gvm report` reads the volume after the job has ended."""

    learner_image: str = Field(default="", exclude_if=lambda value: not value)
    """The learner's container image, with which `gvm export` writes to a claim."""

    pull_secrets: tuple[str, ...] = ()
    """The operator's Secrets for pulling those container images."""

    checkpoints: str = ""
    """Where to find the checkpoints: the volume and the directory on it."""

    claim_retention: ClaimRetention | None = UNSET
    """What deleting the job does to its claim. RetainedByUpgrade: it stays, although the stored job says Delete."""

    message: str = ""
    """What the job is doing or waiting for, in one line."""

    _current = model_validator(mode="before")(staticmethod(current_status))

    @property
    def has_finished(self) -> bool:
        """Whether the run has reached its end. Without a good model, it has failed all the same."""
        lacks_model = any((each.type, each.reason) == ("Failed", NO_GOOD_MODEL) for each in self.conditions)
        return self.phase == "Succeeded" or (self.phase == "Failed" and lacks_model)

    @property
    def has_ended_without_model(self) -> bool:
        """Whether the run has reached its end, but has left no good model."""
        return self.has_finished and bool(self.progress.has_no_good_model)

    @property
    def heading(self) -> str:
        """The phase for people. A job that has collapsed only succeeds in that it has kept an earlier model."""
        has_collapsed = any(each.reason == COLLAPSED for each in self.conditions)
        return COLLAPSED if has_collapsed and self.phase == "Succeeded" else self.phase

    def role(self, name: str) -> RoleStatus:
        """Pods of one role; all counts are 0 if nothing has been reported yet."""
        return next((role for role in self.roles if role.name == name), RoleStatus(name=name))
