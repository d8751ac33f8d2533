"""Reads a stored job with the meaning that it had, although a later release has other fields and defaults.

A run records its job with all defaults written out.
"""

import copy
from collections.abc import Mapping
from typing import Any

from gvm_api.migrations import first_release
from gvm_api.migrations.new_jobs import without_retired
from gvm_api.migrations.retired import found_at

UNRECORDED: Mapping[str, object] = {
    "algorithm.baseline": "group",
    "algorithm.loss": "clip",
    "algorithm.maxStaleness": 0,
    "evaluation.metric": "accuracy",
    "learner.warmupSteps": 0,
    "learner.adamEpsilon": 1e-8,
    "learner.stopOnCollapse": False,
    "runPolicy.restartAfterSilenceSeconds": None,
}
"""Derived fields that the records of earlier releases may lack, with the values that those runs had."""


def upgraded_allocation(allocation: Any) -> Any:
    """An `allocation` in a database or a snapshot of any release, with today's fields."""
    if first_release.has_recorded(allocation):
        allocation = first_release.as_it_sampled(allocation)
    return without_retired({"allocation": allocation})["allocation"]


def upgraded_manifest(manifest: dict[str, Any]) -> dict[str, Any]:
    """A job that any release accepted, with today's fields and values. What it leaves unset stays so."""
    if not isinstance(manifest.get("spec"), dict):
        return manifest
    spec = without_retired(manifest["spec"])
    first_release.limit_in_place(spec)
    return {**manifest, "spec": spec}


def upgraded_job(manifest: dict[str, Any]) -> dict[str, Any]:
    """A job that any release recorded, with the values that it had in the fields that were added since."""
    allocation = found_at(manifest, "spec.allocation")
    if not isinstance(allocation, dict) or not allocation.keys() >= first_release.ALLOCATION_FIELDS:
        return manifest  # its defaults are not written out
    manifest = first_release.as_it_ran(manifest) if first_release.has_recorded(allocation) else copy.deepcopy(manifest)
    for path, value in UNRECORDED.items():
        section, name = path.split(".")
        if isinstance(manifest["spec"].get(section), dict):
            manifest["spec"][section].setdefault(name, value)
    return manifest
