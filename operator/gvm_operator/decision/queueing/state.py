"""Reads a job's Workload. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Self

from gvm_api import names
from gvm_operator.children.queue_labels import label_of
from gvm_operator.children.workload import KUEUE_WORKLOAD
from gvm_operator.decision.objects import any_condition, time_of
from gvm_operator.decision.observed import Manifest, Observed, Reference


@dataclass(frozen=True, slots=True)
class WorkloadState:
    """A job's Workload as it was observed. All its parts are empty if there is none."""

    metadata: Manifest
    spec: Manifest
    status: Manifest

    @classmethod
    def of(cls, observed: Observed) -> Self:
        """The Workload of the observed job."""
        stored = observed.child(KUEUE_WORKLOAD, names.workload(observed.name)) or {}
        return cls(stored.get("metadata") or {}, stored.get("spec") or {}, stored.get("status") or {})

    @property
    def exists(self) -> bool:
        """Whether the job has a Workload."""
        return bool(self.metadata)

    @property
    def has_quota(self) -> bool:
        """Whether quota is reserved, also before all admission checks have passed and during an eviction."""
        return bool(self.status.get("admission"))

    @property
    def is_evicted(self) -> bool:
        """Whether Kueue is waiting to get the quota back."""
        return self.has_quota and self.holds("Evicted")

    @property
    def is_admitted(self) -> bool:
        """Whether Kueue lets the job have pods."""
        return self.holds("Admitted") and not self.holds("Evicted")

    @property
    def assignments(self) -> dict[str, Manifest]:
        """What Kueue has reserved for each role."""
        reserved = self.status.get("admission") or {}
        return {assignment["name"]: assignment for assignment in reserved.get("podSetAssignments") or ()}

    @property
    def flavors(self) -> list[Reference]:
        """The ResourceFlavors of the reservation."""
        chosen = {name for assignment in self.assignments.values() for name in assignment.get("flavors", {}).values()}
        return [Reference("ResourceFlavor", name) for name in sorted(chosen)]

    @property
    def admitted_at(self) -> datetime | None:
        """When the current admission began."""
        return time_of(self.condition("Admitted").get("lastTransitionTime")) if self.holds("Admitted") else None

    def execution_seconds(self, now: datetime) -> int:
        """For how long the Workload has been admitted in total."""
        current = now - (self.admitted_at or now)
        return int(self.status.get("accumulatedPastExecutionTimeSeconds", 0) + max(0, current.total_seconds()))

    def topology_levels(self, role: str) -> Sequence[str]:
        """The node labels by which Kueue places a role's pods. Empty if it leaves that to the scheduler."""
        assignment = self.assignments.get(role, {}).get("topologyAssignment") or {}
        return assignment.get("levels") or ()

    def label(self, name: str) -> str:
        """The value of a label, or an empty string."""
        return label_of({"metadata": self.metadata}, name)

    def condition(self, kind: str) -> Manifest:
        """A condition with any status, or an empty dictionary."""
        return any_condition({"status": self.status}, kind)

    def holds(self, kind: str) -> bool:
        """Whether a condition is true."""
        return self.condition(kind).get("status") == "True"
