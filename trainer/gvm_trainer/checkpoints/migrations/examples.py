"""Runs that began before release 0.10.0 read the rows of `sft` in another way, so their examples cannot be found."""

import json
from pathlib import Path

from gvm_api.errors import SpecProblem
from gvm_api.migrations.retired import found_at
from gvm_runs.inputs import ModelOrigin, RunInputs

ORIGIN = f"model/{ModelOrigin.FILE}"
SFT_AGAIN = SpecProblem(
    "spec.sft", "a release before 0.10.0 began this phase with other examples, so it starts again from the first step"
)


def names_examples(checkpoint: Path) -> bool:
    """Whether the checkpoint of a run with `sft` says which rows it uses."""
    return _former_checksum((checkpoint / ORIGIN).read_text()) is None


def comparable(inputs: RunInputs, origin: str) -> RunInputs:
    """The inputs to compare with a checkpoint's, given the text of its `ORIGIN`. Only edits make the two differ."""
    return inputs.model_copy(update={"sft": inputs.sft and (_former_checksum(origin) or inputs.sft)})


def _former_checksum(origin: str) -> str | None:
    try:
        record = json.loads(origin)
        return None if record.get("pins") or found_at(record, "conventions.believesMarks") else record.get("sft")
    except ValueError, AttributeError:  # there is none, or the checkpoint's checksums will show the damage
        return None
