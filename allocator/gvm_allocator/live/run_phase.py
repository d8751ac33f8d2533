"""Whether a run is really running. The allocator keeps a learner's last report, however long ago it has stopped."""

from typing import Literal

from gvm_api import names
from gvm_api.base import Contract
from gvm_api.progress import Progress
from gvm_api.status import COLLAPSED, JobStatus
from gvm_runs.verdicts.early_stop import good_model_text

_SILENT_SECONDS = 20
"""A learner reports every second."""


class RunPhase(Contract):
    """What has become of the run."""

    name: Literal[
        "Starting",
        "Restarting",
        "Running",
        "Not reporting",
        "Stopping",
        "Interrupted",
        "Succeeded",
        "Collapsed",
        "Failed",
    ]
    title: str = ""
    """Takes the place of the learner's stage."""

    message: str = ""


def is_starting(progress: Progress, status: JobStatus | None) -> bool:
    """Whether a learner is on its way. Until it has reported, the report is that of the former one."""
    if status is not None and status.phase in ("Starting", "Suspended", "Failed"):
        return status.phase == "Starting"
    return progress.phase == "Starting"


def run_phase(
    progress: Progress,
    age_seconds: float | None,
    status: JobStatus | None,
    *,
    iteration: int,
    checkpoint: int | None,
    run: str,
) -> RunPhase:
    """The phase by the status of `gvm run`, if there is one, and otherwise by the learner's report and its age.

    Args:
        iteration: the last one that is recorded.
        checkpoint: the iteration from which a learner that is starting continues.
        run: the arguments that name the run in a command.
    """
    message = status.message if status else ""
    if status is not None and status.phase == "Suspended":
        if status.role(names.LEARNER).ready:
            return RunPhase(name="Stopping", title="Stopping", message="The learner saves what it has finished.")
        title = f"Interrupted after iteration {iteration:,}" if iteration else "Interrupted"
        return RunPhase(name="Interrupted", title=title, message=f"This page goes on after: gvm resume {run}")
    if is_starting(progress, status):
        if not (iteration or checkpoint):
            return RunPhase(name="Starting", message=message)
        start = f"iteration {checkpoint:,}" if checkpoint else "the beginning"
        return RunPhase(name="Restarting", title=f"Restarting from {start}", message=message)
    if status is not None and status.phase == "Failed" and not status.has_finished:
        return RunPhase(name="Failed", title="Failed", message=message)
    if progress.phase == "Succeeded" or (status is not None and status.has_finished):
        return _outcome(progress, status)
    is_silent = age_seconds is None or age_seconds > _SILENT_SECONDS
    return RunPhase(name="Not reporting" if progress.phase == "Running" and is_silent else progress.phase)


def _outcome(progress: Progress, status: JobStatus | None) -> RunPhase:
    """The phase of a run that has reached its end."""
    has_collapsed = any(finding.reason == COLLAPSED for finding in progress.findings)
    title = "Stopped: the model collapsed" if has_collapsed else "Failed"
    if status is not None and status.has_ended_without_model:
        return RunPhase(name="Failed", title=title, message=status.message)
    if progress.has_no_good_model:
        why = f": {progress.message}" if progress.is_unchanged else ""
        return RunPhase(name="Failed", title=title, message=f"The run has no good model{why}.")
    if has_collapsed:
        model = good_model_text(progress.model, "it has collapsed")
        return RunPhase(name="Collapsed", title=title, message=f"The last model is not usable; {model}.")
    return RunPhase(name="Succeeded")
