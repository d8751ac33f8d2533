"""The settings with which a job runs, on a laptop and in a cluster alike. Pure.

Each field has the first of these values:

1. the one that the job states;
2. the one that its run recorded, if it continues a run;
3. the one that follows from the job's other fields, in `spec.defaults`;
4. the fixed default of its model.

Reading a job gives it 3 and 4, and remembers what it states. Nothing else may add a value that counts as stated.

No number can ask for the default of a field in `defaults.AUTOMATIC`, so there `null` counts as a stated value. The API
server drops a `null`, so in a cluster leaving such a field out means the same, whenever the field may change.
"""

import re
from typing import Any

from pydantic import BaseModel
from pydantic.alias_generators import to_snake

from gvm_api.errors import SpecError
from gvm_api.job_file.changes import ON_RESUME, Change, differences
from gvm_api.job_file.copies import is_hidden
from gvm_api.migrations import staleness
from gvm_api.migrations.first_release import filled_in_later
from gvm_api.paths import is_stated, section_at, value_at, with_default, with_value
from gvm_api.spec import GVMTrainingJob, JobSpec, defaults
from gvm_api.spec.affects import Affects, declared_effect

OF_THE_PODS = (
    *(f"model.{name}" for name in ("revision", "dtype", "trustRemoteCode", "processorKwargs")),
    *(f"model.lora.{name}" for name in ("rank", "serving")),
    *(f"rollout.{name}" for name in ("colocate", "temperature", "concurrency", "sharedMemory")),
    *(f"learner.{name}" for name in ("replicas", "processesPerNode", "sharedMemory")),
    *(f"weightSync.{name}" for name in ("backend", "medium", "paritySamples", "timeoutSeconds")),
    "code.path",
)
"""Servers and processes are started with these fields, before the learner has read the run's record."""
OF_THE_REQUESTS = (
    "rollout.maxResponseTokens",
    *(f"dataset.{name}" for name in ("maxPromptTokens", "imageField", "imageHosts", "maxImagePixels")),
)
"""These tell the servers how long a request may be, and whether it may have images."""

_DECIDED_BY_THE_DATA = re.compile(r"spec\.evaluation\.datasets\.[^.]+\.(holdOut|split)")
"""A job leaves these open, so a new run may well get the same values."""


def resolve(
    written: GVMTrainingJob, record: GVMTrainingJob | None, *, unset_is_null: Affects = Affects.NOTHING
) -> GVMTrainingJob:
    """The job as it runs.

    Args:
        written: the job as the user gave it.
        record: the job that its run recorded, or None for a new run.
        unset_is_null: for a job that has lost its nulls. An unset automatic field counts as null if it affects no more.
    """
    if record is None:
        return written
    before = record.spec
    spec = _keeping(written.spec, before, "", None)
    spec = _left_automatic(spec, written.spec, unset_is_null)
    batch_size = round(before.batch_size)
    if before.algorithm.samples_per_iteration is None and spec.algorithm.samples_per_iteration == batch_size:
        spec = with_value(spec, "algorithm.samplesPerIteration", None)  # the same batch in other words
    if not before.allocation.has_two_stages:  # without an effect, and gvm_auto has recorded another default
        spec = _taking(spec, before, "allocation.measureVariance")
    if spec.learner.resources.num_gpus != before.learner.resources.num_gpus:
        spec = _taking(spec, written.spec, "learner.processesPerNode")
    longest = spec.dataset.max_prompt_tokens + spec.rollout.max_response_tokens
    if spec.learner.micro_batch_tokens < longest and not is_stated(written.spec, "learner.microBatchTokens"):
        spec = with_default(spec, "learner.microBatchTokens", longest)  # it has to hold a new limit
    spec = _taking(spec, before, *filled_in_later(written.spec, before))
    return written.model_copy(update={"spec": spec})


def as_learner_continues(job: GVMTrainingJob, record: GVMTrainingJob) -> GVMTrainingJob:
    """The resolved job, except where its pods have been started otherwise. If that affects learning, it is refused."""
    started = job.spec
    spec = resolve(job, record, unset_is_null=ON_RESUME).spec  # a learner's file has no nulls
    spec = _taking(spec, started, *OF_THE_PODS)
    if spec.longest_sequence > started.longest_sequence or spec.has_images != started.has_images:
        spec = _taking(spec, started, *OF_THE_REQUESTS)
    return job.model_copy(update={"spec": spec})


def _left_automatic(spec: JobSpec, written: JobSpec, unset_is_null: Affects) -> JobSpec:
    """The spec without the recorded numbers of the automatic fields that the job sets to null."""
    for path in defaults.AUTOMATIC:
        if value_at(written, path) is not None:
            continue
        if is_stated(written, path):  # it stays stated, because the result may be resolved again
            spec = with_value(spec, path, None)
        elif _effect_of(spec, path) <= unset_is_null:
            spec = with_default(spec, path, None)
    return spec


def _effect_of(spec: JobSpec, path: str) -> Affects:
    fields = type(section_at(spec, path)).model_fields
    effect = declared_effect(fields[to_snake(path.rpartition(".")[2])])
    assert effect is not None, path
    return effect


def _taking(spec: JobSpec, other: JobSpec, *paths: str) -> JobSpec:
    """The spec with the other one's values in these fields."""
    for path in paths:
        if section_at(spec, path) is not None and value_at(spec, path) != value_at(other, path):
            spec = with_value(spec, path, value_at(other, path))
    return spec


def _keeping(part: Any, recorded: Any, path: str, inherited: Affects | None) -> Any:
    """A section, or a list of named ones, with the recorded value in each field that it leaves unset.

    Such a value counts as stated only if it did in the record.
    """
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
        elif name in part.model_fields_set and now is not None:
            kept[name] = _keeping(now, before, place, affects)
        elif is_hidden(before):  # the record is a copy, so the job has to state the value
            continue
        elif place in defaults.DERIVED or not (place == "suspend" or _is_removed(now, before, affects)):
            kept[name] = before
    copy = part.model_copy(update=kept)
    copy.model_fields_set.intersection_update(part.model_fields_set | recorded.model_fields_set)
    return copy


def _is_removed(now: object, before: object, affects: Affects | None) -> bool:
    """Whether a job says "none" by leaving something out: a section, or an entry such as a toleration or a mirror."""
    return now in (None, (), {}) and (isinstance(before, BaseModel) or affects is None or affects <= Affects.SETUP)


def kept_settings(job: GVMTrainingJob, continued: GVMTrainingJob) -> list[Change]:
    """Where the job, as it continues its run, has other values (`before`) than a new run would have (`now`)."""
    changes = (change for change in differences(continued.spec, job.spec) if change.before is not None)
    return [change for change in changes if not _DECIDED_BY_THE_DATA.fullmatch(change.field)]


def check_server_length(continued: JobSpec, started: JobSpec) -> None:
    """Raise SpecError if the job raises its limit of tokens beyond the length that it gives its servers."""
    limit, length = continued.rollout.max_response_tokens, str(continued.rollout.engine_args.get("max-model-len"))
    if limit > started.rollout.max_response_tokens and length.isdecimal() and int(length) <= limit:
        reason = f"is {length}, so no response could reach the new rollout.maxResponseTokens, {limit}"
        fix = f"raise it to {continued.longest_sequence}"
        raise SpecError("spec.rollout.engineArgs.max-model-len", reason, fix)


def check_fits(continued: JobSpec, started: JobSpec) -> None:
    """Raise SpecError if a recorded value does not go with what the job has changed, as overlap with gvm_paper."""
    check_server_length(continued, started)
    tolerated = {error.problem.finding for error in defaults.conflicts(started)}
    of_sync = (
        error.at(error.field.removeprefix("spec.")) for error in staleness.refusals(continued.model_dump(mode="json"))
    )
    for error in (*defaults.conflicts(continued), *of_sync):
        if error.problem.finding not in tolerated:
            reason = f"{error.reason} (unset fields keep the values that the run recorded)"
            raise SpecError(f"spec.{error.field}", reason, error.fix)
