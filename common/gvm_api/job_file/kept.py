"""A job that continues a run keeps the recorded value of every field that it leaves unset. Pure."""

import re
from typing import Any

from pydantic import BaseModel

from gvm_api.errors import SpecError
from gvm_api.job_file.changes import Change, differences
from gvm_api.migrations.first_release import filled_in_later
from gvm_api.paths import value_at, with_value
from gvm_api.spec import GVMTrainingJob, JobSpec, defaults
from gvm_api.spec.affects import Affects, declared_effect

_DECIDED_BY_THE_DATA = re.compile(r"spec\.evaluation\.datasets\.[^.]+\.(holdOut|split)")
"""A job leaves these open, so a new run may well get the same values."""


def with_recorded_defaults(
    job: GVMTrainingJob, started: GVMTrainingJob, *, is_written_out: bool = False
) -> GVMTrainingJob:
    """`job` as it continues the run that recorded `started`: what it leaves to defaults stays as it was then.

    Args:
        job: the job as it is now.
        started: the job that the run recorded.
        is_written_out: whether `job` comes from a file with all defaults, which hides the fields that its author set.
    """
    spec = _keeping(job.spec, started.spec, "", None)
    batch = started.spec.algorithm.prompts_per_iteration * started.spec.allocation.samples_per_prompt
    if started.spec.algorithm.samples_per_iteration is None and spec.algorithm.samples_per_iteration == round(batch):
        spec = with_value(spec, "algorithm.samplesPerIteration", None)  # the same batch in other words
    if not started.spec.allocation.has_two_stages:  # without an effect, and gvm_auto has recorded another default
        spec = with_value(spec, "allocation.measureVariance", started.spec.allocation.measure_variance)
    for path in filled_in_later(job.spec, started.spec) if is_written_out else ():
        spec = with_value(spec, path, value_at(started.spec, path))
    return job.model_copy(update={"spec": spec})


def as_learner_continues(job: GVMTrainingJob, started: GVMTrainingJob) -> GVMTrainingJob:
    """`with_recorded_defaults` for a learner. Its servers have already loaded the model as the job file has it."""
    continued = with_recorded_defaults(job, started, is_written_out=True)
    return continued.model_copy(update={"spec": continued.spec.model_copy(update={"model": job.spec.model})})


def _keeping(part: Any, recorded: Any, path: str, inherited: Affects | None) -> Any:
    """A section, or a list of named ones, with the recorded value in each field that it leaves unset."""
    if isinstance(part, tuple) and isinstance(recorded, tuple) and all(hasattr(e, "name") for e in (*part, *recorded)):
        by_name = {entry.name: entry for entry in recorded}
        return tuple(_keeping(entry, by_name.get(entry.name), f"{path}[].", inherited) for entry in part)
    if not isinstance(part, BaseModel) or type(part) is not type(recorded):
        return part
    kept = {}
    for name, field in type(part).model_fields.items():
        now, before = getattr(part, name), getattr(recorded, name)
        if now == before:
            continue
        place, affects = f"{path}{field.alias}", inherited or declared_effect(field)
        if isinstance(now, BaseModel):
            kept[name] = _keeping(now, before, f"{place}.", affects)
        elif name in part.model_fields_set:
            kept[name] = _keeping(now, before, place, affects)
        elif place in defaults.DERIVED or not (place == "suspend" or _is_removed(now, before, affects)):
            kept[name] = before
    return part.model_copy(update=kept)


def _is_removed(now: object, before: object, affects: Affects | None) -> bool:
    """Whether a job says "none" by leaving something out: a section, or an entry such as a toleration or a mirror."""
    return now in (None, (), {}) and (isinstance(before, BaseModel) or affects is None or affects <= Affects.SETUP)


def kept_settings(job: GVMTrainingJob, continued: GVMTrainingJob) -> list[Change]:
    """Where the job, as it continues its run, has other values (`before`) than a new run would have (`now`)."""
    changes = (change for change in differences(continued.spec, job.spec) if change.before is not None)
    return [change for change in changes if not _DECIDED_BY_THE_DATA.fullmatch(change.field)]


def check_fits(continued: JobSpec, started: JobSpec) -> None:
    """Raise SpecError if a recorded value does not go with what the job has changed, as overlap with colocation."""
    tolerated = {error.problem.finding for error in defaults.conflicts(started)}
    for error in defaults.conflicts(continued):
        if error.problem.finding not in tolerated:
            reason = f"{error.reason} (unset fields keep the values that the run recorded)"
            raise SpecError(f"spec.{error.field}", reason, error.fix)
