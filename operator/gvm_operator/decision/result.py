"""What the operator has decided about a job."""

from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Self

from gvm_api.status import JobStatus
from gvm_operator.decision.actions import Action

SETTLE = timedelta(seconds=2)
"""Time until the next check of pods that are stopping."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ReconcileResult:
    """Actions in their order, the status after them, and when to check again if nothing happens before."""

    actions: tuple[Action, ...] = ()
    status: JobStatus = field(default_factory=JobStatus)
    requeue_at: datetime | None = None
    wants_to_run: bool = False
    """Whether the job runs, or only lacks its queue's admission. Any other job loses its Workload with its pods."""

    def due_by(self, moment: datetime | None) -> Self:
        """The same decision, to be checked again at that moment at the latest."""
        return replace(self, requeue_at=earliest(self.requeue_at, moment))


def earliest(*moments: datetime | None) -> datetime | None:
    """The first of the moments that are known."""
    return min(filter(None, moments), default=None)
