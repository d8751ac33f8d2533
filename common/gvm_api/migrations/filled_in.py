"""Up to release 0.13.0, the API server filled in the fixed defaults. Stored jobs and their exports still have them."""

import copy
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from pydantic import BaseModel

from gvm_api import limits
from gvm_api.migrations.retired import found_at
from gvm_api.paths import is_stated

MARKS = frozenset({"alpha", "beta", "discount", "gradNorm", "maxSamples", "parity", "prior"})
"""Fields of `allocation` that all those releases filled in, and that hardly anybody writes together."""
LEFT_TO_THE_RUN = {
    "spec.rollout.concurrency": 256,
    "spec.evaluation.everyIterations": 5,
    "spec.storage.checkpointEveryIterations": 5,
}
"""What they filled into the fields for which a run now finds the values itself."""
_DUAL_CLIP = 3.0
_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def is_filled_in(spec: Any) -> bool:
    """Whether a spec has its defaults written out, by such an API server or by a run."""
    allocation = found_at(spec, "allocation")
    return isinstance(allocation, dict) and allocation.keys() >= MARKS


def was_filled_in(spec: BaseModel) -> bool:
    """`is_filled_in` for a spec that has been read. What it states need not be its author's choice."""
    return all(is_stated(spec, f"allocation.{name}") for name in MARKS)


def unwritten_fields(job: dict[str, Any]) -> list[str]:
    """The fields of `LEFT_TO_THE_RUN` in a stored job that its author has provably not written."""
    if not is_filled_in(job.get("spec")):
        return []
    with_former_default = (field for field, value in LEFT_TO_THE_RUN.items() if found_at(job, field) == value)
    return [field for field in with_former_default if _is_unwritten(job["metadata"], field)]


def _is_unwritten(metadata: dict[str, Any], field: str) -> bool:
    """A client-side apply leaves its file in an annotation, and a server-side one only owns the fields of its file."""
    if applied := (metadata.get("annotations") or {}).get(_LAST_APPLIED):
        with suppress(ValueError):  # edited by hand, so it proves nothing
            return found_at(limits.parse_json(applied), field) is None
    managers = metadata.get("managedFields") or ()
    as_managed = ".".join(f"f:{name}" for name in field.split("."))
    is_owned = any(found_at(manager.get("fieldsV1"), as_managed) is not None for manager in managers)
    return any(manager.get("operation") == "Apply" for manager in managers) and not is_owned


def without_former_defaults(manifest: dict[str, Any], fields: Iterable[str]) -> dict[str, Any]:
    """The job without those of the fields that are in `LEFT_TO_THE_RUN`, and still have the value there."""
    for field in LEFT_TO_THE_RUN.keys() & set(fields):
        if found_at(manifest, field) == LEFT_TO_THE_RUN[field]:
            manifest = copy.deepcopy(manifest)
            section, _, name = field.rpartition(".")
            del found_at(manifest, section)[name]
    return manifest


def without_dual_clip(manifest: dict[str, Any]) -> dict[str, Any]:
    """The job without a `dualClip` that its author did not write, and that would choose the loss clip."""
    spec, annotations = manifest.get("spec"), found_at(manifest, "metadata.annotations")
    was_applied = isinstance(annotations, dict) and '"dualClip"' in str(annotations.get(_LAST_APPLIED))
    if not is_filled_in(spec) or found_at(spec, "algorithm.dualClip") != _DUAL_CLIP or was_applied:
        return manifest
    if "loss" in manifest["spec"]["algorithm"]:
        return manifest
    algorithm = {name: value for name, value in manifest["spec"]["algorithm"].items() if name != "dualClip"}
    return manifest | {"spec": manifest["spec"] | {"algorithm": algorithm}}
