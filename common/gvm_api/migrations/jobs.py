"""Reads the job that a run recorded with the meaning that it had, although a later release has other defaults. Pure.

A run records its job with all defaults written out. Release 0.1.0 only sampled in two stages, called that `policy:
gvm`, and had no fields for what was added since. Its records are read with the values that do what it did.
"""

import copy
from collections.abc import Mapping
from typing import Any

from gvm_api.migrations.new_jobs import without_retired
from gvm_api.migrations.retired import found_at
from gvm_api.paths import section_at, value_at, with_default, with_value
from gvm_api.spec import GVMTrainingJob, defaults
from gvm_api.spec.running import MAX_SECONDS

DERIVED_ANNOTATION = "gvm.rlhflow.dev/derived"
"""In a job file with all values written out: the fields whose values are derived defaults."""

UNRECORDED: Mapping[str, object] = {
    "algorithm.baseline": "group",
    "algorithm.maxStaleness": 0,
    "allocation.cost": "generated",
    "evaluation.metric": "accuracy",
    "learner.warmupSteps": 0,
    "learner.adamEpsilon": 1e-8,
    "learner.stopOnCollapse": False,
    "runPolicy.restartAfterSilenceSeconds": None,
}
"""Derived fields that the records of earlier releases may lack, with the values that those runs had."""

FIRST_DISCOUNT = 0.8
"""The default of `allocation.discount` in 0.1.0."""

_FIRST_FIELDS = frozenset(
    {
        "policy", "samplesPerPrompt", "pilotSamples", "revisitPilotSamples", "pilotReuse", "minSamples", "maxSamples",
        "alpha", "beta", "prior", "discount", "gradNorm", "measureVariance", "parity",
    }
)  # fmt: skip
"""The fields of `allocation` in 0.1.0. Later records have more, and a file written by hand has fewer."""

ADDED_AFTER_FIRST: Mapping[str, object] = {
    "allocation.schedule": "two_stage",
    "allocation.prior.source": "fixed",
    "allocation.discount_per": "visit",
    "algorithm.importance_cap": 0.0,
    "algorithm.replay.responses_per_iteration": 0,
}
"""Fields that 0.1.0 did not have, with the values that do what it did."""


DEADLINES = ("activeDeadlineSeconds", "startupDeadlineSeconds", "ttlSecondsAfterFinished")
"""Fields of `runPolicy` that had no maximum in 0.1.0."""


def upgraded_allocation(allocation: Any) -> Any:
    """An `allocation` in a database or a snapshot of any release, with today's fields."""
    return without_retired({"allocation": _in_two_stages(allocation)})["allocation"]


def upgraded_manifest(manifest: dict[str, Any]) -> dict[str, Any]:
    """A job that any release accepted, with today's fields and values. What it leaves unset stays so."""
    if not isinstance(manifest.get("spec"), dict):
        return manifest
    spec = without_retired(manifest["spec"])
    for name in DEADLINES:
        if isinstance(seconds := found_at(spec, f"runPolicy.{name}"), int):
            spec["runPolicy"][name] = min(seconds, MAX_SECONDS)
    modes = found_at(spec, "storage.accessModes")
    if isinstance(modes, list) and ("ReadWriteOncePod" in modes or len(modes) == 3):  # several pods mount the volume
        spec["storage"]["accessModes"] = list(dict.fromkeys(str(mode).removesuffix("Pod") for mode in modes))
    return {**manifest, "spec": spec}


def _in_two_stages(allocation: Any) -> Any:
    if not _has_first_fields(allocation):
        return allocation
    return {
        **allocation,
        "policy": "gvm_paper" if allocation["policy"] == "gvm" else allocation["policy"],
        "schedule": "two_stage",
        "prior": {"source": "fixed", **allocation["prior"]},
        "discountPer": "visit",
    }


def upgraded_job(manifest: dict[str, Any]) -> dict[str, Any]:
    """A job that any release recorded, with the values that make today's release do the same."""
    spec = copy.deepcopy(manifest.get("spec"))
    allocation = spec.get("allocation") if isinstance(spec, dict) else None
    if not isinstance(spec, dict) or not isinstance(allocation, dict) or not allocation.keys() >= _FIRST_FIELDS:
        return manifest  # its defaults are not written out
    earlier = dict(UNRECORDED)
    if _has_first_fields(allocation):
        spec["allocation"] = _in_two_stages(allocation)
        earlier |= {"algorithm.importanceCap": 0.0, "algorithm.replay": {"responsesPerIteration": 0}}
    for path, value in earlier.items():
        section, name = path.split(".")
        if isinstance(spec.get(section), dict):
            spec[section].setdefault(name, value)
    return {**manifest, "spec": spec}


def with_derived_unset(job: GVMTrainingJob) -> GVMTrainingJob:
    """A job from a file with all values, in which those that `DERIVED_ANNOTATION` names count as unset again."""
    extra = dict(job.metadata.model_extra or {})
    if not isinstance(annotations := extra.pop("annotations", None), dict) or DERIVED_ANNOTATION not in annotations:
        return job
    spec, derived = job.spec, str(annotations[DERIVED_ANNOTATION]).split()
    for path in defaults.DERIVED:
        if path in derived and section_at(spec, path) is not None:
            spec = with_default(spec, path, value_at(spec, path))
    if others := {key: text for key, text in annotations.items() if key != DERIVED_ANNOTATION}:
        extra["annotations"] = others
    metadata = job.metadata.model_dump(include={"name", "namespace"}, exclude_unset=True) | extra
    return job.model_copy(update={"spec": spec, "metadata": type(job.metadata).model_validate(metadata)})


def _has_first_fields(allocation: Any) -> bool:
    is_complete = isinstance(allocation, Mapping) and allocation.keys() == _FIRST_FIELDS
    return is_complete and isinstance(allocation["prior"], Mapping)


def is_of_first_release(job: GVMTrainingJob) -> bool:
    """Whether the job runs as release 0.1.0 ran it."""
    return all(value_at(job.spec, path) == value for path, value in ADDED_AFTER_FIRST.items())


def as_first_release(job: GVMTrainingJob) -> GVMTrainingJob:
    """The job with the meaning that it had in release 0.1.0, if all its defaults were written out."""
    policy = job.spec.allocation.policy
    return _with_values(job, {**ADDED_AFTER_FIRST, "allocation.policy": "gvm_paper" if policy == "gvm" else policy})


def _with_values(job: GVMTrainingJob, values: Mapping[str, object]) -> GVMTrainingJob:
    spec = job.spec
    for path, value in values.items():
        spec = with_value(spec, path, value)
    return job.model_copy(update={"spec": spec})
