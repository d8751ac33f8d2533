"""Until 0.12.0, a maxStaleness above 1 skipped syncs. It now needs servers that can load weights in mid-response.

This is not a rule of the CRD, because the API server would then refuse any change to a stored job.
"""

from typing import Any

from gvm_api.errors import SpecError
from gvm_api.migrations.retired import found_at

_FIELD = "algorithm.maxStaleness"


def refusals(spec: Any) -> list[SpecError]:
    """An error if the job's servers cannot do that."""
    if not _is_above_one(staleness := found_at(spec, _FIELD)):
        return []
    if found_at(spec, "weightSync.backend") == "nccl":
        obstacle, fix = "weightSync.backend nccl", "backend: http"
    elif _is_above_one(found_at(spec, "rollout.engineArgs.data-parallel-size")):
        obstacle, fix = "data-parallel-size in rollout.engineArgs", "more rollout.replicas instead"
    else:
        return []
    reason = f"{staleness} syncs weights in mid-response, which is not supported with {obstacle}"
    return [SpecError(f"spec.{_FIELD}", reason, f"set maxStaleness: 1, or {fix}")]


def limit_in_place(spec: Any) -> None:
    """Let such a stored job sample one iteration ahead."""
    if refusals(spec):
        spec["algorithm"]["maxStaleness"] = 1


def _is_above_one(value: Any) -> bool:
    return str(value).isdecimal() and int(value) > 1
