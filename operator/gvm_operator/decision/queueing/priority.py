"""A Workload's priority: where it comes from, and when Kueue lets it change. Pure."""

from collections.abc import Sequence

from gvm_api import names
from gvm_api.errors import SpecProblem
from gvm_operator.children.queue_labels import PRIORITY_LABEL, label_of
from gvm_operator.decision.observed import Manifest, Observed, Reference
from gvm_operator.decision.queueing.state import WorkloadState

WORKLOAD_CLASS, POD_CLASS = "WorkloadPriorityClass", "PriorityClass"
_GROUPS = {WORKLOAD_CLASS: "kueue.x-k8s.io", POD_CLASS: "scheduling.k8s.io"}


def labelled_class(job: Manifest) -> Reference | None:
    """The class that the job's label names."""
    name = label_of(job, PRIORITY_LABEL)
    return Reference(WORKLOAD_CLASS, name) if name else None


def pod_classes(pod_sets: Sequence[Manifest]) -> list[Reference]:
    """The classes of the learner, the servers and the allocator, in this order, as far as they have one."""
    by_role = {pod_set["name"]: pod_set["template"]["spec"].get("priorityClassName") for pod_set in pod_sets}
    roles = (names.LEARNER, names.ROLLOUT, names.ALLOCATOR)
    return [Reference(POD_CLASS, str(by_role[role])) for role in roles if by_role.get(role)]


def fields(observed: Observed, named: Reference | None) -> Manifest | None:
    """The part of a Workload's spec that gives it this class. None if the class does not exist."""
    if named is None:
        return {}
    if named not in observed.shared:
        return None
    reference = {"group": _GROUPS[named.kind], "kind": named.kind, "name": named.name}
    return {"priorityClassRef": reference, "priority": observed.shared[named]["value"]}


def problem(named: Reference) -> SpecProblem:
    """What to do about a class that does not exist."""
    reason = f"there is no {named.kind} {named.name!r}"
    if named.kind == WORKLOAD_CLASS:
        return SpecProblem(f"label {PRIORITY_LABEL}", reason, "create it, or change the label")
    return SpecProblem("priorityClassName", reason, "create it, or name another")


def change(existing: WorkloadState, wanted: Manifest | None) -> Manifest:
    """The patch that gives a Workload's spec another class. Kueue and administrators may change the value alone."""
    if wanted is None or wanted.get("priorityClassRef") == existing.spec.get("priorityClassRef"):
        return {}
    return {"priorityClassRef": None, "priority": None, **wanted}


def is_blocked(existing: WorkloadState, wanted: Manifest | None) -> bool:
    """Whether Kueue would refuse the change. With reserved quota, only a WorkloadPriorityClass can replace another."""
    if wanted is None or not existing.has_quota or not change(existing, wanted):
        return False
    return any(spec.get("priorityClassRef", {}).get("kind") != WORKLOAD_CLASS for spec in (existing.spec, wanted))


def describe(wanted: Manifest | None) -> str:
    """The setting that asks for this priority, and its value."""
    if not wanted:
        return f"label {PRIORITY_LABEL}: its removal"
    reference = wanted["priorityClassRef"]
    setting = f"label {PRIORITY_LABEL}" if reference["kind"] == WORKLOAD_CLASS else "priorityClassName"
    return f"{setting}: {reference['name']!r}"
