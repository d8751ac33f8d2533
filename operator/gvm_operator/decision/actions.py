"""What the operator has decided about a job: values that `reconcile` returns, and `execution` carries out."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any, Self

from gvm_api.status import JobStatus
from gvm_operator.children.manifests import WORKLOADS

SETTLE = timedelta(seconds=2)
"""Time until the next check of pods that are stopping."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Create:
    """Create an object. An existing one is left unchanged."""

    manifest: dict[str, Any]


@dataclass(frozen=True, kw_only=True, slots=True)
class Patch:
    """Change some fields of an object with a JSON merge patch."""

    kind: str
    name: str
    change: dict[str, Any]
    subresource: str = ""
    """`status` to change the status."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Delete:
    """Delete an object and everything that it owns. `uid` protects a later object with the same name."""

    kind: str
    name: str
    uid: str = ""
    force: bool = False
    """For a pod: do not wait until its node confirms that it has stopped."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Adopt:
    """Make the job the owner of an object, unless that has changed since this resourceVersion."""

    kind: str
    name: str
    version: str


Action = Create | Patch | Adopt | Delete


def deletions(children: Sequence[dict[str, Any]]) -> list[Action]:
    """Delete those of the objects that are not being deleted yet."""
    return [
        Delete(kind=child["kind"], name=child["metadata"]["name"], uid=child["metadata"]["uid"])
        for child in children
        if "deletionTimestamp" not in child["metadata"]
    ]


def makes_pods(action: Action) -> bool:
    """Whether an action leads to pods from a new template."""
    if isinstance(action, Create):
        return action.manifest["kind"] in WORKLOADS
    return isinstance(action, Patch) and action.kind in WORKLOADS and "template" in action.change.get("spec", ())


def describe(action: Action) -> str:
    """The object of an action in words, e.g. Deployment arithmetic-rollout."""
    if isinstance(action, Create):
        return f"{action.manifest['kind']} {action.manifest['metadata']['name']}"
    return f"{action.kind} {action.name}"


@dataclass(frozen=True, kw_only=True, slots=True)
class Refusal:
    """An action that the API server has rejected."""

    action: Action
    cause: str

    @property
    def message(self) -> str:
        """The action's object, and the cause."""
        return f"{describe(self.action)}: {self.cause}"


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
