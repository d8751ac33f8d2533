"""Which of a job's settings are converted: those that an earlier release accepted, and never those of an edit. Pure."""

from gvm_api import names
from gvm_api.errors import InvalidJobError
from gvm_api.migrations.continuing import continuing, outdated
from gvm_api.spec import GVMTrainingJob
from gvm_operator.decision import conditions
from gvm_operator.decision.observed import Manifest, Observed


def converted_fields(observed: Observed) -> tuple[str, ...]:
    """The fields that a new job could not have, but this one may. The status remembers them through later edits."""
    fields = (error.field for error in outdated(observed.job.get("spec")))
    return tuple(field for field in fields if field in observed.status.converted_fields or _is_as_accepted(observed))


def converted(observed: Observed, manifest: Manifest, started: GVMTrainingJob | None) -> Manifest:
    """The job with the successors of its `converted_fields`.

    Raises:
        InvalidJobError: it has other such fields.
    """
    if refusals := [error for error in outdated(manifest.get("spec")) if error.field not in converted_fields(observed)]:
        raise InvalidJobError(refusals)
    return continuing(manifest, started)


def _is_as_accepted(observed: Observed) -> bool:
    metadata, status = observed.job["metadata"], observed.status
    if (accepted := conditions.find(status.conditions, conditions.ACCEPTED)) is None:  # as after a restore
        return bool(status.start_time or observed.child("ConfigMap", names.config(metadata["name"])))
    return accepted.status == "True" and (accepted.observed_generation or 1) == metadata.get("generation")
