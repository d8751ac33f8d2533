"""The pins of a checkpoint. Before release 0.13.0, they follow from what it recorded instead."""

from typing import Any

from gvm_api.migrations.retired import found_at
from gvm_api.migrations.table import RETIRED_POLICIES


def current_pins(loop_state: dict[str, Any], origin: dict[str, Any]) -> dict[str, Any]:
    """The fields of the pins, given loop.json and gvm_checkpoint.json, which is empty before release 0.6.0."""
    recorded = origin.get("pins") or _unrecorded_pins(loop_state, origin)
    return {"omitsMarkers": False, **recorded}  # a run that began before 0.14.0 keeps its rows


def _unrecorded_pins(loop_state: dict[str, Any], origin: dict[str, Any]) -> dict[str, Any]:
    conventions = origin.get("conventions") or {}
    policy = found_at(loop_state, "allocator.allocation.policy")
    return {
        "templateDate": conventions.get("templateDate"),
        "leftOut": (),  # only rows from holdOut were kept out of training
        "hasOwnTokenizer": origin.get("isEarlierRun", True) or None,  # the run began before 0.8.0
        "hasPlainScale": policy in RETIRED_POLICIES or None,
        "earlierExamples": None if conventions.get("believesMarks") else origin.get("sft"),  # it began before 0.10.0
    }
