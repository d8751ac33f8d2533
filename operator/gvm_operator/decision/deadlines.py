"""The deadlines of `runPolicy`: when they pass, and what renews the startup deadline. Pure."""

from datetime import datetime, timedelta
from typing import NamedTuple

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus, Startup
from gvm_operator.decision import conditions, nodes
from gvm_operator.decision.gang import Gang
from gvm_operator.decision.objects import is_leaving, stamp, time_of
from gvm_operator.decision.observed import Observed

_WAITING_FOR_NODE = "waiting for a lost node"
_LACKING_NODES = "waiting for free nodes"
_WITHOUT_DEADLINE = (_WAITING_FOR_NODE, _LACKING_NODES)
_STARTING = "starting"
_KUEUE_FIRST = timedelta(minutes=1)
"""Kueue's timeouts have the same default as the startup deadline, and its eviction is better: it backs off."""


class Deadline(NamedTuple):
    """When a job fails, with the reason and message of that failure."""

    at: datetime
    reason: str
    message: str


def startup(observed: Observed, learner: Gang) -> Startup | None:
    """The last sign of progress of a learner that does not train yet. None if there has been none."""
    recorded, progress = observed.status.startup, observed.report_of(learner.attempt)
    # A server is replaced as soon as its pod is being deleted. Learner and allocator wait until theirs is gone.
    awaits_server = not all(map(is_leaving, nodes.lost_pods(observed, names.ROLLOUT)))
    if awaits_server or nodes.lost_pods(observed, names.LEARNER, names.ALLOCATOR):
        stage = _WAITING_FOR_NODE
    elif nodes.lacks_nodes_in_queue(observed):
        stage = _LACKING_NODES
    elif progress is not None and progress.phase == "Starting" and progress.stage:
        fraction = progress.stage_fraction
        stage = progress.stage if fraction is None else f"{progress.stage}: {100 * fraction:.2f} %"
    elif recorded is not None and recorded.stage in _WITHOUT_DEADLINE:
        stage = _STARTING
    else:
        return recorded
    return recorded if recorded and recorded.stage == stage else Startup(stage=stage, since=stamp(observed.now))


def deadlines(observed: Observed, job: GVMTrainingJob, status: JobStatus, learner: Gang) -> list[Deadline]:
    """The deadlines that apply to a job with this status."""
    policy = job.spec.run_policy
    began = _earliest_of_run(status)
    # Right after a job is resumed, its status still counts from before the pause.
    if began is None or job.spec.suspend or conditions.is_true(status.conditions, conditions.SUSPENDED):
        return []
    is_training = conditions.is_true(status.conditions, conditions.LEARNER_RUNNING)
    created = conditions.find(observed.status.conditions, conditions.CREATED)
    cause = created.message if created is not None and created.status == "False" else status.message
    why = f": {cause}" if cause else ""
    applicable: list[Deadline] = []
    if (seconds := policy.active_deadline_seconds) is not None:
        message = f"the job ran longer than runPolicy.activeDeadlineSeconds ({seconds})"
        applicable.append(Deadline(began + timedelta(seconds=seconds), "DeadlineExceeded", message))
    if not is_training and (status.startup is None or status.startup.stage not in _WITHOUT_DEADLINE):
        renewals = (
            began,
            conditions.changed_at(status.conditions, conditions.LEARNER_RUNNING),
            _gang_starts(observed, learner),  # the delay before a restart does not count
            time_of(status.startup.since) if status.startup else None,
        )
        seconds = policy.startup_deadline_seconds
        at = max(renewal for renewal in renewals if renewal is not None) + timedelta(seconds=seconds)
        message = f"the job did not start training within runPolicy.startupDeadlineSeconds ({seconds}){why}"
        applicable.append(Deadline(at, "StartupDeadlineExceeded", message))
    return applicable


def readmission_at(job: GVMTrainingJob, status: JobStatus) -> datetime | None:
    """When a job that has lost its nodes returns to its queue, in place of failing at the startup deadline."""
    began = _earliest_of_run(status)
    if began is None or status.startup is None or status.startup.stage != _LACKING_NODES:
        return None
    since = max(began, datetime.fromisoformat(status.startup.since))
    return since + timedelta(seconds=job.spec.run_policy.startup_deadline_seconds) + _KUEUE_FIRST


def _gang_starts(observed: Observed, learner: Gang) -> datetime | None:
    """When the current attempt was or will be started. None if it is due but its start time is unknown."""
    if learner.state == "wait":
        return learner.retry_at
    current = observed.learner_jobs.get(learner.attempt)
    if current is None:
        return observed.now if learner.attempt > observed.status.restarts else None
    return time_of(current["metadata"].get("creationTimestamp"))


def _earliest_of_run(status: JobStatus) -> datetime | None:
    """When the job started, or was last resumed. None before its first start."""
    began = time_of(status.start_time)
    if began is None:
        return None
    resumed = conditions.changed_at(status.conditions, conditions.SUSPENDED)
    return max(began, resumed) if resumed else began
