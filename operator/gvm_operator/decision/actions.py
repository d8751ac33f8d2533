"""Changes to the cluster, as values that `reconcile` returns and `execution` carries out."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from gvm_operator.children.manifests import WORKLOADS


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
