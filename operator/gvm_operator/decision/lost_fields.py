"""Finds settings that the API server hides, because its definition is of an earlier release than the job. Pure.

That happens after `helm rollback`. The job itself then looks valid, but two records still name the fields: its
managedFields, and the job file of its pods. Both only have fields that an API server has accepted.
"""

from collections.abc import Iterator
from functools import lru_cache
from typing import Any

from gvm_api import yaml_format
from gvm_api.limits import MAX_JOB_VALUES
from gvm_api.load import one_line
from gvm_operator.children.site import JOB_FILE_NAME
from gvm_operator.decision.acceptance import LOST_FIELDS, Acceptance
from gvm_operator.decision.dropped_keys import unknown_locations
from gvm_operator.decision.observed import Manifest, Observed


def refusal(observed: Observed) -> Acceptance | None:
    """Why a job may not run, if it has lost settings."""
    spec = observed.job["spec"]
    managed, lost = _managed_specs(observed.job), hidden_in(observed.job)
    if config := observed.job_file:
        lost |= _unknown_in_job_file((config.get("data") or {}).get(JOB_FILE_NAME, ""))
    # After the next upgrade the fields are known again, but a write in between has removed them for good.
    lost |= {path for path in observed.status.lost_fields if any(_has(fields, path) for fields in managed)}
    if not (lost := {path for path in lost if not _has(spec, path)}):
        return None
    message = (
        f"{one_line(', '.join(sorted(lost)), 600)}: lost, because the operator was rolled back to a release "
        "without them; upgrade it again and apply the job's file, or create the job anew without them"
    )
    return Acceptance(job=None, reason=LOST_FIELDS, message=message, lost_fields=tuple(sorted(lost)))


def hidden_in(job: Manifest) -> set[str]:
    """The fields that somebody has set in a stored job, that it lacks now, and that this release does not know."""
    return {path for fields in _managed_specs(job) for path in _unknown(fields) if not _has(job["spec"], path)}


def _managed_specs(job: Manifest) -> list[Any]:
    entries = job["metadata"].get("managedFields") or ()
    return [_as_object(entry.get("fieldsV1", {}).get("f:spec")) for entry in entries]


def _as_object(fields: Any, depth: int = 8) -> Any:
    """A tree of managedFields in the shape of the object, without its values, and only as deep as the models go."""
    if not depth or not isinstance(fields, dict):
        return None
    if entries := [_as_object(inner, depth - 1) for key, inner in fields.items() if key.startswith("k:")]:
        return entries
    return {
        key.removeprefix("f:"): _as_object(inner, depth - 1) for key, inner in fields.items() if key.startswith("f:")
    }


def _unknown(spec: Any) -> Iterator[str]:
    """The fields that this release lacks, such as spec.reward.parts[].url."""
    for location in unknown_locations({"spec": spec}):
        yield "".join("[]" if isinstance(step, int) else f".{step}" for step in location).removeprefix(".")


@lru_cache(maxsize=1024)  # called whenever a job is reconciled, and YAML is slow
def _unknown_in_job_file(text: str) -> frozenset[str]:
    try:
        documents = yaml_format.load_all(text, max_values=2 * MAX_JOB_VALUES)
    except ValueError:  # edited by hand; the operator writes it again
        return frozenset()
    return frozenset(path for job in documents if isinstance(job, dict) for path in _unknown(job.get("spec")))


def _has(spec: Any, path: str) -> bool:
    """Whether a spec has a field such as spec.reward.parts[].url, in any entry of a list."""
    values = [spec]
    for name in path.split(".")[1:]:
        key = name.removesuffix("[]")
        values = [value[key] for value in values if isinstance(value, dict) and key in value]
        if name != key:
            values = [entry for value in values if isinstance(value, list) for entry in value]
    return bool(values)
