"""Checkpoints before release 0.6.0 do not record their inputs, and those before 0.10.0 not a template's date."""

import json
import re
from collections.abc import Callable
from pathlib import Path, PurePosixPath

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import pins_of_run
from gvm_runs.pins import RunPins

UNRECORDED = SpecProblem(
    "",
    "the run has no record of its inputs, so whether its local models and evaluation sets have changed cannot be "
    "checked; they are recorded from now on",
)
_MODEL_NAME = re.compile(
    r"([^/]+/)?((checkpoints/)?(final|best|iteration-[0-9]+/model)|checkpoint-[0-9]+|global_step_[0-9]+/.+)$|[^/]*$"
)
"""The end of a path that names a model. All runs of gvm, TRL or verl name theirs alike, so the run's folder counts."""


def may_have_moved(before: str | None, now: str | None) -> bool:
    """For runs without fingerprints: whether two paths end alike, and are not both hub IDs."""
    if not (before and now):
        return False
    old, new = (_MODEL_NAME.search(str(PurePosixPath(path))) for path in (before, now))
    is_alike = old is not None and new is not None and old[0] == new[0]
    return is_alike and any(path.count("/") != 1 or path.startswith((".", "/")) for path in (before, now))


def date_warnings(pins: RunPins, run_dir: Path) -> list[SpecProblem]:
    """A warning if the chat template gets a date that the checkpoint to resume from has not recorded."""
    recorded, date = pins_of_run(RunDirectory(run_dir)), pins.template_date
    if recorded is None or date is None or recorded.template_date == date:
        return []
    reason = "the chat template contains the date, and the checkpoint has no record of the day on which the run began"
    return [SpecProblem("", reason, f"from now on its prompts have {date:%Y-%m-%d}")]


def unchecked_overlap(run: RunDirectory, spec: JobSpec, matches: Callable[[str], bool], *, has_model: bool) -> str:
    """What `gvm eval` cannot check. Such a run has only a checksum of its prompts, which depends on what it held out.

    `matches` says whether the training prompts still have that checksum.

    Raises:
        SpecError: the rows that the run held out for its model cannot be found again.
    """
    newest = max(run.find_checkpoints().values(), default=None)
    checksum = json.loads((newest / "loop.json").read_bytes()).get("dataChecksum") if newest else None
    unchecked = "its evaluation sets have changed"
    if not (checksum and matches(checksum)):
        holding_out = checksum and has_model and _sets_holding_out_rows(spec)
        if holding_out and holding_out == _sets_holding_out_rows(run.read_job().spec):
            raise SpecError(
                "spec.dataset.path",
                f"the prompts of {spec.dataset.paths!r} are not those of {run.path}, whose release did not record its "
                "held-out rows",
                "restore the data, or give other data with --dataset",
            )
        unchecked += ", or it trained on these prompts,"
    return f"{run.path} has no record of its inputs, so whether {unchecked} cannot be checked"


def _sets_holding_out_rows(spec: JobSpec) -> set[str]:
    return {data.name for data in spec.evaluation.datasets if data.hold_out is not None}
