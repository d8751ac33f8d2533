"""Decides whether a job's spec is valid, and which spec to use.

A job keeps the spec with which it was started, except for what `gvm_api.job_file.changes` allows.

Pure. The CRD checks much of this on admission, but it cannot judge a field that an edit adds, because only the operator
knows the run's values. Also, the cluster may be too old for its rules, or the job may be older than the rules.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache

from gvm_api import names
from gvm_api.errors import SpecError, SpecProblem, joined, refusals
from gvm_api.job_file import changes, resolution
from gvm_api.job_file.proved_faults import proved_faults
from gvm_api.job_file.training_warnings import training_warnings
from gvm_api.load import InvalidJobError, job_warnings, one_line, parse_job, validate_job
from gvm_api.migrations.accepted import converted, converted_fields
from gvm_api.migrations.filled_in import was_filled_in
from gvm_api.paths import is_stated, with_value
from gvm_api.spec import OPERATOR, GVMTrainingJob
from gvm_api.spec.affects import Affects
from gvm_api.spec.defaults import DERIVED
from gvm_api.status import TERMINAL
from gvm_operator.children import model_copy, placement
from gvm_operator.children.defaults import JobDefaults, with_access_modes, with_default_access_modes
from gvm_operator.children.site import JOB_FILE_NAME
from gvm_operator.children.unknown_keys import unknown_keys
from gvm_operator.decision import conditions, dropped_keys, kept_claim, migrations
from gvm_operator.decision.observed import CLAIM, Manifest, Observed

VALID = "the spec is valid"
"""The message of a job that is accepted. Its warnings follow, if there are any."""
INVALID_SPEC = "InvalidSpec"
IMMUTABLE_FIELD = "ImmutableField"
INVALID_JOB_DEFAULTS = "InvalidJobDefaults"
INVALID_QUEUE = "InvalidQueue"
LOST_FIELDS = "LostFields"
OPERATOR_NAMESPACE = "OperatorNamespace"
_MAX_WARNINGS_LENGTH = 4000


@dataclass(frozen=True, kw_only=True, slots=True)
class Acceptance:
    """The spec to run, and the problems of the requested one."""

    job: GVMTrainingJob | None
    """The job that is to run. None if nothing can run."""
    reason: str = "Accepted"
    message: str = VALID
    warnings: tuple[SpecProblem, ...] = ()
    """What the message of an accepted job mentions."""
    lost_fields: tuple[str, ...] = ()
    """With the reason LostFields: their paths."""


def is_managed(job: Manifest) -> bool:
    """Whether this operator manages the job, and not another controller."""
    return ((job.get("spec") or {}).get("managedBy") or OPERATOR) == OPERATOR


def accept(observed: Observed, default_access_modes: tuple[str, ...] = ()) -> Acceptance:
    """Check the job's spec against the models, and against the one with which it was started."""
    started = started_job(observed)
    if started is None and (refusal := _standing_refusal(observed)):
        return refusal
    metadata = {key: value for key, value in observed.job["metadata"].items() if key != "managedFields"}
    manifest = {key: value for key, value in observed.job.items() if key != "status"} | {"metadata": metadata}
    try:
        wanted = _validated(converted(manifest, fields_to_convert(observed), started), started)
        model_copy.refuse_own_model(wanted)
    except InvalidJobError as error:
        if started is not None:  # the user must still be able to stop it
            started = with_value(started, "spec.suspend", _is_suspended(manifest["spec"]))
        return _invalid(started, error.errors)
    wanted = model_copy.with_copies(wanted)
    if refused := unknown_keys(wanted):
        if started is not None:
            started = started.model_copy(update={"spec": changes.with_live_changes(started.spec, wanted.spec)})
        return _invalid(started, (key.error.problem for key in refused))
    if started is None and not observed.status.start_time and (dropped := _dropped_in_lists(manifest)):
        return _invalid(None, dropped)
    if not _may_have_a_run(observed, wanted) and (faults := refusals(proved_faults(wanted.spec))):
        return _invalid(None, faults)
    if started is None:
        wanted = with_default_access_modes(wanted, kept_claim.access_modes(observed, wanted) or default_access_modes)
    elif wanted.spec.storage.access_modes == ("ReadWriteMany",):  # also filled in once jobDefaults no longer have any
        wanted = with_access_modes(wanted, started.spec.storage.access_modes)
    record = started or kept_claim.recorded_job(observed, wanted)
    changeable = changes.ON_RESUME if started is None else _changeable(observed, wanted)
    job = resolution.resolve(wanted, record, unset_is_null=changeable)
    # A claim is only deleted with a job that says so itself.
    if (retention := wanted.spec.storage.claim_retention_policy) != job.spec.storage.claim_retention_policy:
        job = with_value(job, "spec.storage.claimRetentionPolicy", retention)
    refusal = _misfit(job, wanted, None) if started is None else _refusal_of_changes(observed, job, started)
    return refusal or _accept_with_warnings(observed, job, manifest, written=wanted)


def _standing_refusal(observed: Observed) -> Acceptance | None:
    """A change stays refused if the job file is lost, with which it was compared. Only another edit lifts that."""
    accepted = conditions.find(observed.status.conditions, conditions.ACCEPTED)
    if accepted is None or accepted.reason != IMMUTABLE_FIELD or observed.status.phase in TERMINAL:
        return None
    if accepted.observed_generation != observed.job["metadata"].get("generation"):
        return None
    return Acceptance(job=None, reason=IMMUTABLE_FIELD, message=accepted.message)


def spec_differs(observed: Observed, acceptance: Acceptance) -> bool:
    """The job's `status.specDiffers`."""
    return acceptance.reason in (IMMUTABLE_FIELD, INVALID_SPEC) or bool(fields_to_convert(observed))


def _invalid(instead: GVMTrainingJob | None, problems: Iterable[SpecProblem]) -> Acceptance:
    return Acceptance(job=instead, reason=INVALID_SPEC, message=one_line(joined(problems), 1000))


def fields_to_convert(observed: Observed) -> tuple[str, ...]:
    """The job's `status.convertedFields`."""
    return converted_fields(observed.job, observed.status, has_job_file=observed.job_file is not None)


def _refusal_of_changes(observed: Observed, job: GVMTrainingJob, started: GVMTrainingJob) -> Acceptance | None:
    """Why a job that has started may not become this one. It then goes on with what may change at any time."""
    worst = max(changes.differences(started.spec, job.spec), key=lambda change: change.affects, default=None)
    if worst is None:
        return None
    effective = job.model_copy(update={"spec": changes.with_live_changes(started.spec, job.spec)})
    if worst.affects <= _changeable(observed, job):
        return _misfit(job, started, effective)
    refusal = changes.NEVER if worst.affects > changes.WHILE_SUSPENDED else changes.SUSPEND_FIRST
    message = f"{worst.field}: {refusal} (the run's value is {worst.values})"
    return Acceptance(job=effective, reason=IMMUTABLE_FIELD, message=one_line(message, 1000))


def _changeable(observed: Observed, job: GVMTrainingJob) -> Affects:
    """The most that a field of a job that has started may affect, if it is to change now."""
    is_at_rest = job.spec.suspend or not observed.pod_controllers
    return changes.WHILE_SUSPENDED if is_at_rest else Affects.NOTHING


def _misfit(job: GVMTrainingJob, valid: GVMTrainingJob, instead: GVMTrainingJob | None) -> Acceptance | None:
    """The refusal of a job whose own values do not go with those that it keeps."""
    try:
        resolution.check_fits(job.spec, valid.spec)
    except SpecError as error:
        return _invalid(instead, [error.problem])
    return None


def _validated(manifest: Manifest, started: GVMTrainingJob | None) -> GVMTrainingJob:
    """The job. One that goes on as it has started is not held to rules or defaults that have come since."""
    if started is not None:
        wanted = validate_job(manifest, is_recorded=True)
        continued = resolution.resolve(model_copy.with_copies(wanted), started)
        if all(change.affects is Affects.NOTHING for change in changes.differences(started.spec, continued.spec)):
            return wanted
    return validate_job(manifest)


def with_placement_warnings(observed: Observed, acceptance: Acceptance, defaults: JobDefaults) -> Acceptance:
    """Say if claims tie several pods with GPUs to one node. Those of the operator's defaults count too."""
    if acceptance.job is None:
        return acceptance
    warnings = placement.one_node_warnings(defaults.applied_to(acceptance.job), observed.access_modes)
    return with_warnings(acceptance, list(warnings))


def with_warnings(acceptance: Acceptance, warnings: Sequence[SpecProblem]) -> Acceptance:
    """Put more warnings first in the message of a job that is accepted."""
    if acceptance.job is None or acceptance.reason != "Accepted" or not warnings:
        return acceptance
    return _accepted(acceptance.job, [*warnings, *acceptance.warnings])


def _may_have_a_run(observed: Observed, job: GVMTrainingJob) -> bool:
    """Whether the job has started, or has storage with which it may continue the run of an earlier job."""
    storage, children = job.spec.storage, (observed.job_file, observed.child(CLAIM, names.run_claim(observed.name)))
    return any((observed.status.start_time, *children, storage.existing_claim, storage.volume, storage.mirror))


def _dropped_in_lists(manifest: Manifest) -> list[SpecProblem]:
    """Dropped keys such as reward.parts[0].url. Before the start, nothing else shows that a rollback has lost one.

    Other dropped keys only get a warning, because a stored job may have them and must still run.
    """
    keys = [key for key in dropped_keys.dropped_keys(manifest) if key.location[0] == "spec"]
    return [dropped_keys.problem(key) for key in keys if any(isinstance(step, int) for step in key.location)]


def _is_suspended(spec: Manifest) -> bool:
    return any(isinstance(part, dict) and part.get("suspend") is True for part in (spec, spec.get("runPolicy")))


def _accept_with_warnings(
    observed: Observed, job: GVMTrainingJob, manifest: Manifest, *, written: GVMTrainingJob
) -> Acceptance:
    warnings = migrations.conversion_warnings(manifest, job)
    warnings += migrations.former_default_warnings(manifest, job)
    warnings += [dropped_keys.problem(key) for key in dropped_keys.dropped_keys(manifest)]
    warnings += _kept_warnings(written, job)
    warnings += kept_claim.unapplied_settings(observed, job)
    warnings += job_warnings(job, manifest, written=dropped_keys.last_applied(manifest).get("spec"))
    return _accepted(job, [*proved_faults(job.spec), *warnings, *training_warnings(job.spec)])


def _kept_warnings(written: GVMTrainingJob, job: GVMTrainingJob) -> Iterator[SpecProblem]:
    """Whoever removes a field may expect its default. A derived one that was never stated may differ for any reason."""
    for change in resolution.kept_settings(written, job):
        path = change.field.removeprefix("spec.")
        is_derived = any(f"{path}.".startswith(f"{derived}.") for derived in DERIVED)
        was_stated = path in DERIVED and is_stated(job.spec, path) and not was_filled_in(job.spec)
        if was_stated or not is_derived:
            yield SpecProblem(change.field, f"is unset, so it keeps the run's value ({change.values})")


def _accepted(job: GVMTrainingJob, warnings: list[SpecProblem]) -> Acceptance:
    text = ". ".join(map(str, warnings)).replace("?. ", "? ")  # a warning may end with "did you mean ...?"
    message = one_line(f"{VALID}, but {text}", _MAX_WARNINGS_LENGTH) if warnings else VALID
    return Acceptance(job=job, message=message, warnings=tuple(warnings))


def started_job(observed: Observed) -> GVMTrainingJob | None:
    """The job as its pods read it. None before its first start."""
    return job_in(observed.job_file or {})


def job_in(config: Manifest) -> GVMTrainingJob | None:
    """The job in a ConfigMap, with the meaning of the release that wrote it. None if it cannot be read."""
    text = (config.get("data") or {}).get(JOB_FILE_NAME)
    return _parse_recorded_job(text) if text is not None else None


@lru_cache(maxsize=1024)  # called whenever a job is reconciled, and YAML is slow
def _parse_recorded_job(text: str) -> GVMTrainingJob | None:
    try:
        return parse_job(text, source="the job's ConfigMap", is_recorded=True)
    except InvalidJobError:
        return None  # from a version with other fields, or edited; the object itself is used
