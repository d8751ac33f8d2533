"""The stages of the loop, and the time that each one takes."""

from collections.abc import Mapping

from gvm_api.iteration import IterationRecord
from gvm_api.wording import finite

STAGES = ("pilot", "grad_norms", "plan", "main", "score", "train", "sync", "evaluate", "records", "checkpoint")
"""The stages that are timed, in the loop's order."""
REEVALUATION = "reevaluate"
"""The stage in which a resumed run evaluates its models under changed settings."""
_STAGE_NAMES = {
    "pilot": "pilot sampling",
    "grad_norms": "gradient norms",
    "plan": "allocation",
    "main": "sampling",
    "score": "scoring",
    "train": "training",
    "sync": "weight sync",
    "first sync": "weight sync",
    "evaluate": "evaluation",
    REEVALUATION: "evaluating the kept models under the new settings",
    "records": "writing samples",
}
_SMALLEST_REST = 0.005


def stage_name(stage: str) -> str:
    """The display name of a stage of the loop, e.g. sampling for main."""
    return _STAGE_NAMES.get(stage, stage.replace("_", " "))


def seconds_of(line: IterationRecord, stage: str) -> float:
    """The time of a stage, or 0 if none was recorded."""
    return finite(line.stage_seconds(stage)) or 0.0


def other_seconds(line: IterationRecord) -> float:
    """An iteration's time outside its stages, or 0 if that is a negligible share."""
    total, *stages = (seconds_of(line, stage) for stage in ("total", *STAGES))
    return rest if (rest := total - sum(stages)) > _SMALLEST_REST * total else 0.0


def stage_fractions(seconds: Mapping[str, float]) -> dict[str, float]:
    """Each stage's share of the `total` seconds, and the rest as `other`."""
    fractions = {stage: seconds[stage] / max(seconds["total"], 1e-9) for stage in STAGES}
    return fractions | {"other": max(1.0 - sum(fractions.values()), 0.0)}
