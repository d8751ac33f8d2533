"""The stages of the loop, and the time that each one takes."""

from collections.abc import Sequence

from gvm_api.iteration import IterationRecord
from gvm_api.wording import finite

STAGES = ("pilot", "grad_norms", "plan", "main", "score", "train", "sync", "evaluate", "records", "checkpoint")
"""The stages that are timed, in the loop's order."""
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
    "records": "writing samples",
}
_SMALLEST_SHARE = 0.03
"""Stages with a smaller share of the time are not named."""
_SMALLEST_REST = 0.005


def stage_name(stage: str) -> str:
    """The display name of a stage of the loop, e.g. sampling for main."""
    return _STAGE_NAMES.get(stage, stage.replace("_", " "))


def other_seconds(line: IterationRecord) -> float:
    """An iteration's time outside its stages, or 0 if that is a negligible share."""
    total, *stages = (finite(line.stage_seconds(stage)) or 0.0 for stage in ("total", *STAGES))
    return rest if (rest := total - sum(stages)) > _SMALLEST_REST * total else 0.0


def largest_stages(lines: Sequence[IterationRecord]) -> dict[str, float]:
    """Seconds by `stage_name`, largest first, without the negligible stages."""
    spent: dict[str, float] = {}
    for stage, seconds in (timing for line in lines for timing in (line.seconds or {}).items()):
        spent[stage] = spent.get(stage, 0.0) + (finite(seconds) or 0.0)
    total = spent.pop("total", 0.0)
    ordered = sorted(spent, key=lambda stage: -spent[stage])
    return {stage_name(stage): spent[stage] for stage in ordered if total and spent[stage] > _SMALLEST_SHARE * total}
