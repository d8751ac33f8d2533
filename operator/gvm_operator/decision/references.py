"""The objects that decisions about a job depend on, although they are not its children. Pure."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from gvm_api import names
from gvm_api.status import TERMINAL
from gvm_operator.children.defaults import JobDefaults
from gvm_operator.children.queue_labels import queue_of
from gvm_operator.decision import job_defaults
from gvm_operator.decision.acceptance import started_job
from gvm_operator.decision.observed import CLAIM, Manifest, Observed, Reference
from gvm_operator.decision.queueing import priority
from gvm_operator.decision.queueing.state import WorkloadState

_NAMES_CLAIM = ("claimName", "existingClaim")


def with_referenced(observed: Observed, objects: Mapping[Reference, Manifest | None]) -> Observed:
    """Add the objects that `references` names, of which those that do not exist are None."""
    shared = {reference: manifest for reference, manifest in objects.items() if manifest is not None}
    missing = {name for kind, name in objects.keys() - shared.keys() if kind == CLAIM}
    if not (observed.job["spec"].get("storage") or {}).get("existingClaim"):
        missing.discard(names.run_claim(observed.name))  # the operator creates it
    return replace(observed, shared=shared, missing_claims=tuple(sorted(missing)))


def references(observed: Observed, defaults: JobDefaults) -> list[Reference]:
    """The objects for `Observed.shared`: Kueue's, and the job's claims."""
    if observed.status.phase in TERMINAL:
        return []
    spec = observed.job.get("spec") or {}
    recorded = job_defaults.in_effect(observed, defaults, are_valid=False)
    sections = [*(spec.get(name) for name in (*names.ROLES, "storage", "code")), *defaults.volumes, *recorded.volumes]
    claim_names = sorted(set(_names_in(sections, _NAMES_CLAIM)))
    claims = [Reference(CLAIM, name) for name in claim_names if observed.claim(name) is None]
    return [*_for_queue(observed, [defaults, recorded]), *claims]


def must_be_current(observed: Observed, reference: Reference) -> bool:
    """Whether an earlier reading will not do, because the job's pods or its Workload are about to take it over."""
    if reference.kind == CLAIM:  # until pods use it, it may be created, or replaced by one with other access modes
        return observed.status.phase != "Running"
    existing = WorkloadState.of(observed)
    if reference in existing.flavors:
        return not observed.pod_controllers
    if reference.kind == priority.WORKLOAD_CLASS:
        return bool(existing.spec.get("priorityClassRef", {}).get("name") != reference.name)
    return not existing.exists


def _for_queue(observed: Observed, defaults: list[JobDefaults]) -> list[Reference]:
    """The job's flavours, and every priority class that may apply. After a refused edit, its earlier spec does."""
    if not queue_of(observed.job):
        return []
    sources = [source.model_dump(mode="json") for source in (*defaults, started_job(observed)) if source is not None]
    class_names = sorted(set(_names_in([observed.job.get("spec"), *sources], ("priorityClassName",))))
    classes = [Reference(priority.POD_CLASS, name) for name in class_names]
    if labelled := priority.labelled_class(observed.job):
        classes.append(labelled)
    return [*classes, *WorkloadState.of(observed).flavors]


def _names_in(value: Any, keys: tuple[str, ...], depth: int = 8) -> Iterator[str]:
    """A stored job may be invalid, and nested to any depth. Its deepest claim is in a volume of a podTemplate."""
    if depth and isinstance(value, dict | list):
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            if key in keys and isinstance(inner, str) and names.is_object_name(inner):
                yield inner
            yield from _names_in(inner, keys, depth - 1)
