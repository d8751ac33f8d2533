"""The file that a run's processes read has all values written out. Two annotations say which were left unset. Pure."""

from collections.abc import Iterator

from pydantic import BaseModel

from gvm_api.paths import section_at, value_at, with_default
from gvm_api.spec import GVMTrainingJob, JobSpec, defaults

DERIVED = "gvm.rlhflow.dev/derived"
"""The fields whose values are derived defaults."""
CHOSEN = "gvm.rlhflow.dev/chosen"
"""The fields that have their fixed default because the job says so. The others that have it are unset."""


def annotations_for(spec: JobSpec) -> dict[str, str]:
    """The annotations for the file of this spec."""
    chosen = (path for path, part, name in _at_fixed_defaults(spec) if name in part.model_fields_set)
    return {DERIVED: " ".join(defaults.unset(spec)), CHOSEN: " ".join(chosen)}


def as_it_was_written(job: GVMTrainingJob) -> GVMTrainingJob:
    """A job that was just read from such a file, without the annotations, and with those fields unset again."""
    extra = dict(job.metadata.model_extra or {})
    if not isinstance(annotations := extra.pop("annotations", None), dict) or DERIVED not in annotations:
        return job
    spec, derived = job.spec, str(annotations[DERIVED]).split()
    for path in defaults.DERIVED:
        if path in derived and section_at(spec, path) is not None:
            spec = with_default(spec, path, value_at(spec, path))
    chosen = str(annotations.get(CHOSEN)).split()
    for path, part, name in _at_fixed_defaults(spec) if CHOSEN in annotations else ():
        if path not in chosen:
            part.model_fields_set.discard(name)
    if others := {key: text for key, text in annotations.items() if key not in (DERIVED, CHOSEN)}:
        extra["annotations"] = others
    metadata = job.metadata.model_dump(include={"name", "namespace"}, exclude_unset=True) | extra
    return job.model_copy(update={"spec": spec, "metadata": type(job.metadata).model_validate(metadata)})


def _at_fixed_defaults(part: BaseModel, prefix: str = "") -> Iterator[tuple[str, BaseModel, str]]:
    """Path, section and attribute of each field that has its fixed default. One that is None is not written out."""
    for name, field in type(part).model_fields.items():
        path, value = f"{prefix}{field.alias}", getattr(part, name)
        if isinstance(value, BaseModel):
            yield from _at_fixed_defaults(value, f"{path}.")
        elif isinstance(value, tuple) and value and isinstance(value[0], BaseModel):
            for index, entry in enumerate(value):
                yield from _at_fixed_defaults(entry, f"{path}[{index}].")
        elif value is not None and value == field.default and path not in defaults.DERIVED:
            yield path, part, name
