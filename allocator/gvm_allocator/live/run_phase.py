"""Whether a run is really running. The allocator keeps a learner's last report, however long ago it has stopped."""

from collections.abc import Callable
from typing import Literal

from gvm_api import names
from gvm_api.base import Contract
from gvm_api.progress import Progress
from gvm_api.status import JobStatus

_SILENT_SECONDS = 20
"""A learner reports every second."""


class RunPhase(Contract):
    """What has become of the run."""

    name: Literal[
        "Starting", "Restarting", "Running", "Not reporting", "Stopping", "Interrupted", "Succeeded", "Failed"
    ]
    title: str = ""
    """Takes the place of the learner's stage."""

    message: str = ""


def run_phase(
    progress: Progress,
    age_seconds: float | None,
    status: JobStatus | None,
    *,
    iteration: int,
    find_checkpoint: Callable[[], int | None],
    run: str,
) -> RunPhase:
    """The phase by the status of `gvm run`, if there is one, and otherwise by the learner's report and its age.

    Args:
        iteration: the last one that is recorded.
        find_checkpoint: returns the iteration from which a learner would continue.
        run: the arguments that name the run in a command.
    """
    if status is not None and status.phase == "Suspended":
        if status.role(names.LEARNER).ready:
            return RunPhase(name="Stopping", title="Stopping", message="The learner saves what it has finished.")
        title = f"Interrupted after iteration {iteration:,}" if iteration else "Interrupted"
        message = f"This page goes on after: gvm resume {run}"
        return RunPhase(name="Interrupted", title=title, message=message)
    if status is not None and status.phase == "Failed":
        return RunPhase(name="Failed", title="Failed", message=status.message)
    message = status.message if status else ""
    if progress.phase == "Starting" or (status is not None and status.phase == "Starting"):
        checkpoint = find_checkpoint()
        if not (iteration or checkpoint):
            return RunPhase(name="Starting", message=message)
        start = f"iteration {checkpoint:,}" if checkpoint else "the beginning"
        return RunPhase(name="Restarting", title=f"Restarting from {start}", message=message)
    if status is not None and status.phase == "Succeeded":
        return RunPhase(name="Succeeded")
    is_silent = age_seconds is None or age_seconds > _SILENT_SECONDS
    return RunPhase(name="Not reporting" if progress.phase == "Running" and is_silent else progress.phase)
