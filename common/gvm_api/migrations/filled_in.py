"""Up to release 0.13.0, the API server filled in the fixed defaults. Stored jobs and their exports still have them."""

from typing import Any

from pydantic import BaseModel

from gvm_api.migrations.retired import found_at
from gvm_api.paths import is_stated

MARKS = frozenset({"alpha", "beta", "discount", "gradNorm", "maxSamples", "parity", "prior"})
"""Fields of `allocation` that all those releases filled in, and that hardly anybody writes together."""
_DUAL_CLIP = 3.0
_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def is_filled_in(spec: Any) -> bool:
    """Whether a spec has its defaults written out, by such an API server or by a run."""
    allocation = found_at(spec, "allocation")
    return isinstance(allocation, dict) and allocation.keys() >= MARKS


def was_filled_in(spec: BaseModel) -> bool:
    """`is_filled_in` for a spec that has been read. What it states need not be its author's choice."""
    return all(is_stated(spec, f"allocation.{name}") for name in MARKS)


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
