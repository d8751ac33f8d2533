"""Which settings of a job in a cluster are converted: those that an earlier release accepted, and never an edit's."""

from typing import Any

from gvm_api.base import Manifest
from gvm_api.errors import InvalidJobError, SpecError
from gvm_api.migrations import filled_in, first_release, new_jobs
from gvm_api.migrations.continuing import continuing
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus


def converted_fields(job: Manifest, status: JobStatus, *, has_job_file: bool) -> tuple[str, ...]:
    """The fields that a new job could not have, or would not have been given, but this stored one may.

    The status has to remember them. Nothing else tells a suspended job that is resumed from one that is given such a
    field by an edit. After the start, it also remembers those that an edit has removed, so that this can be undone.
    """
    fields = (error.field for error in _outdated(job.get("spec")))
    is_as_accepted = _is_as_accepted(job, status, has_job_file=has_job_file)
    outdated = [field for field in fields if is_as_accepted or field in status.converted_fields]
    if status.start_time:
        return tuple(dict.fromkeys([*status.converted_fields, *outdated]))
    return (*outdated, *filled_in.unwritten_fields(job))


def converted(manifest: Manifest, fields: tuple[str, ...], started: GVMTrainingJob | None) -> Manifest:
    """The job with the successors of its `converted_fields`.

    Raises:
        InvalidJobError: it has other such fields.
    """
    if refusals := [error.problem for error in _outdated(manifest.get("spec")) if error.field not in fields]:
        raise InvalidJobError(refusals)
    return continuing(filled_in.without_former_defaults(manifest, fields), started)


def _outdated(spec: Any) -> list[SpecError]:
    """The error that a new job gets for each setting that `continuing` would convert."""
    return [*new_jobs.refusals(spec), *first_release.refusals(spec)]


def _is_as_accepted(job: Manifest, status: JobStatus, *, has_job_file: bool) -> bool:
    accepted = next((condition for condition in status.conditions if condition.type == "Accepted"), None)
    if accepted is None:  # as after a restore
        return bool(status.start_time) or has_job_file
    return accepted.status == "True" and (accepted.observed_generation or 1) == job["metadata"].get("generation")
